//! Who may ask: pages of other sites may not, whatever name they have our address under.

use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderValue, Method, header};

use crate::public_url::PublicUrl;
use crate::trouble::Trouble;

/// Programs show by this header that no page of another site sent them: a browser asks us first, and we never agree.
pub const REQUESTED: &str = "x-esker-request";

/// The page may load our own script and style and ask us, and nothing else.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// A name that leads here although we listen on loopback alone was made to do so by another site.
pub fn host(headers: &HeaderMap, is_local: bool, public: Option<&PublicUrl>) -> Result<(), Trouble> {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    if is_local && !is_loopback(host_of(host)) && !public.is_some_and(|url| url.is_host(host_of(host))) {
        let message = "unknown Host: use 127.0.0.1 or localhost, or set gateway.console.public-url if there is a proxy";
        return Err(Trouble::new(axum::http::StatusCode::MISDIRECTED_REQUEST, message));
    }
    Ok(())
}

/// A change must come from a page of ours, or from a program that says so.
pub fn origin(headers: &HeaderMap, method: &Method, is_api: bool, public: Option<&PublicUrl>) -> Result<(), Trouble> {
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    let refuse = |message: &str| Err(Trouble::new(axum::http::StatusCode::FORBIDDEN, message));
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = text(header::HOST).unwrap_or_default();
    let ours = |origin: &str| origin.split_once("://").is_some_and(|(_, from)| from.eq_ignore_ascii_case(host));
    match text(header::ORIGIN) {
        Some(origin) if !ours(origin) && !public.is_some_and(|url| url.is_origin(origin)) => {
            return refuse("cross-origin request rejected: set gateway.console.public-url if there is a proxy");
        }
        None if !is_api => return refuse("the request has no Origin header"),
        _ => {}
    }
    if is_api && !headers.contains_key(REQUESTED) {
        return refuse("changes need the header X-Esker-Request, with any value");
    }
    Ok(())
}

/// On every answer.
pub fn dress(headers: &mut HeaderMap) {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        // Not `no-referrer`: forms would come without their origin.
        (header::REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

/// Without its port.
fn host_of(host: &str) -> &str {
    match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, _)) => address,
        None => host.rsplit_once(':').map_or(host, |(name, _)| name),
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// The port that the browser has in its address bar. Cookies know no ports, so that their names have to.
pub fn port(headers: &HeaderMap) -> u16 {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    host.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(of: &[(&'static str, &'static str)]) -> HeaderMap {
        of.iter().map(|(name, value)| (name.parse().expect("a name"), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn only_names_of_this_machine_lead_to_loopback() {
        for good in ["127.0.0.1:8080", "localhost", "LocalHost:1", "[::1]:8080", "127.9.9.9", "[::ffff:127.0.0.1]:1"] {
            assert!(host(&headers(&[("host", good)]), true, None).is_ok(), "{good}");
        }
        for bad in
            ["", "evil.example:8080", "localhost.evil.example", "10.0.0.1:8080", "127.0.0.1.evil.example", "[::2]"]
        {
            assert!(host(&headers(&[("host", bad)]), true, None).is_err(), "{bad}");
            assert!(host(&headers(&[("host", bad)]), false, None).is_ok(), "{bad}: the certificate decides there");
        }
    }

    #[test]
    fn changes_come_from_our_pages_or_from_programs() {
        let (ours, others) = ([("host", "h:1"), ("origin", "http://h:1")], [("host", "h:1"), ("origin", "http://h:2")]);
        let post =
            |of: &[(&'static str, &'static str)], is_api| origin(&headers(of), &Method::POST, is_api, None).is_ok();
        assert!(post(&ours, false) && !post(&others, false) && !post(&[("host", "h:1")], false));
        assert!(!post(&ours, true) && !post(&[("host", "h:1")], true), "a form can't send headers");
        assert!(post(&[("host", "h:1"), ("x-esker-request", "1")], true));
        assert!(!post(&[others[0], others[1], ("x-esker-request", "1")], true));
        assert!(!post(&[("host", "h:1"), ("origin", "null")], false));
        assert!(origin(&headers(&others), &Method::GET, false, None).is_ok());
    }
}
