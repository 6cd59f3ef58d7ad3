//! The endpoint of an S3 bucket whose URL names none, in the AWS CLI's order of precedence.

use super::credentials::profile_setting;
use super::error::Error;
use super::location::{S3, parse_endpoint};

/// The last one is not the AWS CLI's, but released versions read it.
pub(super) const VARIABLES: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

pub(super) fn resolve(s3: &mut S3, env: &dyn Fn(&str) -> Option<String>) -> Result<(), Error> {
    let is_ignored = env("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if s3.endpoint.is_some() || is_ignored {
        return Ok(());
    }
    let configured = VARIABLES.into_iter().find_map(|name| Some((name, env(name)?)));
    let of_profile = || Some(("endpoint_url of AWS_PROFILE", profile_setting("endpoint_url", env)?));
    let Some((source, text)) = configured.or_else(of_profile) else { return Ok(()) };
    let endpoint = parse_endpoint(source, &text)?;
    // With released versions, a variable worked without `path_style` only if its host name started with the bucket.
    let service = endpoint.strip_prefix(&format!("https://{}.", s3.bucket)).map(|host| format!("https://{host}"));
    let service = service.filter(|_| !s3.in_path() && VARIABLES.contains(&source));
    if service.is_some() {
        tracing::warn!("{source} is used as the bucket's own host name; if it names the service, add path_style=true");
    }
    s3.path_style = service.is_none();
    s3.endpoint = service.or(Some(endpoint));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Location;

    fn resolved(url: &str, variables: &[(&str, &str)]) -> (String, bool) {
        let Ok(Location::S3(mut s3)) = Location::parse(url) else { panic!("{url}") };
        let env = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        resolve(&mut s3, &env).expect("valid");
        (s3.endpoint.clone().unwrap_or_default(), s3.in_path())
    }

    #[test]
    fn the_bucket_is_named_exactly_once() {
        let (service, bucket) = (("AWS_ENDPOINT_URL", "https://s3.test/\n"), ("AWS_ENDPOINT", "https://b.s3.test"));
        assert_eq!(resolved("s3://b", &[service]), ("https://s3.test".to_owned(), true));
        assert_eq!(resolved("s3://b", &[bucket]), ("https://s3.test".to_owned(), false));
        assert_eq!(resolved("s3://b?path_style=true", &[bucket]), ("https://b.s3.test".to_owned(), true));
        assert_eq!(
            resolved("s3://b", &[service, ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")]),
            (String::new(), false)
        );
    }
}
