use std::str::FromStr;

use url::Url;

/// The origin at which browsers reach the console through a reverse proxy.
#[derive(Clone, Debug)]
pub struct PublicUrl(Url);

#[derive(Clone, Debug, thiserror::Error)]
#[error("console.public-url must be a URL without a path, such as https://esker.example.com; it is {0:?}")]
pub struct InvalidPublicUrl(String);

impl FromStr for PublicUrl {
    type Err = InvalidPublicUrl;

    fn from_str(text: &str) -> Result<Self, InvalidPublicUrl> {
        let is_origin = |url: &Url| {
            matches!(url.scheme(), "http" | "https")
                && url.as_str() == format!("{}/", url.origin().ascii_serialization())
        };
        Url::parse(text).ok().filter(is_origin).map(Self).ok_or_else(|| InvalidPublicUrl(text.to_owned()))
    }
}

impl PublicUrl {
    pub(crate) fn is_https(&self) -> bool {
        self.0.scheme() == "https"
    }

    pub(crate) fn is_origin(&self, origin: &str) -> bool {
        Url::parse(origin).is_ok_and(|url| url.origin() == self.0.origin())
    }

    /// `host` has no port, because proxies add or drop it.
    pub(crate) fn is_host(&self, host: &str) -> bool {
        self.0.host_str().is_some_and(|ours| ours.trim_matches(['[', ']']).eq_ignore_ascii_case(host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_origin_is_a_public_url() {
        let url: PublicUrl = "https://Esker.example:443/".parse().expect("valid");
        assert!(url.is_origin("https://esker.example") && url.is_host("esker.example"));
        for other in ["http://esker.example", "https://esker.example:8443", "https://esker.example.org", "null"] {
            assert!(!url.is_origin(other), "{other}");
        }
        for invalid in ["esker.example", "ftp://a", "https://a/console", "https://a/?b", "https://user@a"] {
            assert!(invalid.parse::<PublicUrl>().is_err(), "{invalid}");
        }
    }
}
