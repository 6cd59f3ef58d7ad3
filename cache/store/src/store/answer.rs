//! What a store's refusal means, by its status and code.
//!
//! Only two things say that an object is gone: 404 with the store's own word for it, and 404 without any word. All else may pass,
//! or be mended, and the object is there as before.

use super::error::Kind;

const STATUS: &str = "status code: ";
const RESPONSE: &str = "Server returned error response: ";

/// Status, code and message of an answer.
pub(super) struct Answer {
    status: u16,
    code: String,
    message: String,
    /// Answers to HEAD have no body, and say no more than their status.
    mute: bool,
}

impl Answer {
    /// Whether a message of the library's carries an answer; it keeps the type to itself.
    pub fn is_in(text: &str) -> bool {
        text.contains(STATUS) || text.contains(RESPONSE)
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (status, body) = if let Some((_, rest)) = text.split_once(STATUS) {
            (rest.get(..3)?.parse().ok()?, rest.split_once(": ").map_or("", |(_, body)| body))
        } else {
            // A success whose body is an error: S3 does that for requests that take long.
            (500, text.split_once(RESPONSE)?.1)
        };
        let (code, message) = (element(body, "Code"), element(body, "Message"));
        Some(Self { status, code, message, mute: body.trim().is_empty() })
    }

    pub fn kind(&self) -> Kind {
        match (self.status, self.code.as_str()) {
            (_, "NoSuchBucket" | "ContainerNotFound") => Kind::NoBucket,
            (_, "AuthorizationHeaderMalformed" | "PermanentRedirect" | "IllegalLocationConstraintException") => {
                Kind::Region
            }
            (
                _,
                "InvalidAccessKeyId"
                | "SignatureDoesNotMatch"
                | "ExpiredToken"
                | "InvalidToken"
                | "TokenRefreshRequired"
                | "RequestTimeTooSkewed"
                | "AuthenticationFailed",
            )
            | (401, _) => Kind::Credentials,
            (
                _,
                "SlowDown"
                | "InternalError"
                | "ServiceUnavailable"
                | "RequestTimeout"
                | "BadDigest"
                | "IncompleteBody"
                | "XAmzContentSHA256Mismatch"
                | "RequestLimitExceeded",
            ) => Kind::Unavailable,
            (_, code) if code.contains("Throttling") => Kind::Unavailable,
            (_, code) if hint(code).is_some() => Kind::Refused,
            (_, "AccessDenied" | "AllAccessDisabled") => Kind::Denied,
            (_, "NotImplemented" | "MethodNotAllowed") => Kind::Refused,
            (301 | 307 | 308, _) => Kind::Region,
            (403, _) => Kind::Denied,
            (404, "NoSuchKey" | "NoSuchVersion" | "NoSuchUpload" | "BlobNotFound") => Kind::NotFound,
            (404, "") if self.mute => Kind::NotFound,
            // A page of something that stands between us and the store.
            (404, "") => Kind::BadAnswer,
            (409, _) => Kind::Conflict,
            (412 | 304, _) => Kind::Exists,
            // The object ends before what was asked for begins.
            (416, _) => Kind::Damaged,
            (408 | 425 | 429 | 500..=599, _) => Kind::Unavailable,
            _ => Kind::Refused,
        }
    }

    pub fn detail(&self) -> String {
        let Self { status, code, message, mute } = self;
        match hint(code) {
            Some(hint) => format!("{status} {code}: {hint}; {message}"),
            None if code.is_empty() && !mute => {
                format!(
                    "{status} with a body that is not from an object store: check the endpoint and any proxy in \
                     front of it"
                )
            }
            None if *status == 416 => format!("{status} {code}: it is shorter than it should be"),
            None => format!("{status} {code} {message}"),
        }
    }
}

/// What to do about refusals that stand until somebody does something.
fn hint(code: &str) -> Option<&'static str> {
    Some(match code {
        "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated" => {
            "the object is archived: restore it, and let no lifecycle rule archive what is below the prefix"
        }
        "RequestTimeTooSkewed" => "the clock of this machine is wrong: set it",
        code if code.starts_with("KMS") => {
            "the key that encrypts the objects can't be used: enable it, and allow these credentials to decrypt with it"
        }
        _ => return None,
    })
}

/// Text of the first XML element of that name; empty without one.
fn element(body: &str, name: &str) -> String {
    let open = format!("<{name}>");
    body.split_once(&open)
        .and_then(|(_, rest)| rest.split_once('<'))
        .map(|(text, _)| text.to_owned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: &str, body: &str) -> Answer {
        Answer::parse(&format!("Server returned non-2xx status code: {status}: {body}")).expect("an answer")
    }

    fn kind(status: &str, code: &str) -> Kind {
        answer(status, &format!("<Error><Code>{code}</Code><Message>m</Message></Error>")).kind()
    }

    #[test]
    fn answers_are_told_apart_by_status_and_code() {
        assert_eq!(kind("404 Not Found", "NoSuchBucket"), Kind::NoBucket);
        assert_eq!(kind("403 Forbidden", "AccessDenied"), Kind::Denied);
        assert_eq!(kind("403 Forbidden", "InvalidAccessKeyId"), Kind::Credentials);
        assert_eq!(kind("400 Bad Request", "ExpiredToken"), Kind::Credentials);
        assert_eq!(kind("400 Bad Request", "AuthorizationHeaderMalformed"), Kind::Region);
        assert_eq!(kind("503 Slow Down", "SlowDown"), Kind::Unavailable);
        assert_eq!(kind("400 Bad Request", "ThrottlingException"), Kind::Unavailable);
        assert_eq!(kind("409 Conflict", "ConditionalRequestConflict"), Kind::Conflict);
        let inside = Answer::parse("Server returned error response: <Error><Code>InternalError</Code>");
        assert_eq!(inside.map(|answer| answer.kind()), Some(Kind::Unavailable));
        assert!(Answer::parse("no status here").is_none());
    }

    #[test]
    fn only_the_stores_own_404_says_that_an_object_is_gone() {
        assert_eq!(kind("404 Not Found", "NoSuchKey"), Kind::NotFound);
        assert_eq!(answer("404 Not Found", "").kind(), Kind::NotFound);
        assert_eq!(answer("404 Not Found", "<html>default backend</html>").kind(), Kind::BadAnswer);
        let others = [
            ("400 Bad Request", "KMS.DisabledException"),
            ("403 Forbidden", "InvalidObjectState"),
            ("404 Not Found", "NoSuchAccessPoint"),
            ("405 Method Not Allowed", "MethodNotAllowed"),
            ("410 Gone", "Gone"),
            ("418 I'm a teapot", ""),
            ("501 Not Implemented", "NotImplemented"),
        ];
        for (status, code) in others {
            assert_eq!(kind(status, code), Kind::Refused, "{status} {code}");
        }
    }

    #[test]
    fn a_refusal_says_what_to_do_before_what_the_store_says_at_length() {
        let disabled =
            answer("400 Bad Request", "<Code>KMS.DisabledException</Code><Message>arn:1 is disabled</Message>");
        let detail = disabled.detail();
        let (hint, message) = (detail.find("enable it"), detail.find("arn:1 is disabled"));
        assert!(detail.starts_with("400 KMS.DisabledException") && hint.is_some() && hint < message, "{detail}");
    }
}
