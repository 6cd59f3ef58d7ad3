//! What can go wrong with an object store, in terms of what the caller does about it.

use std::error::Error as _;
use std::fmt;
use std::time::Duration;

use object_store::client::{HttpError, HttpErrorKind};

use super::answer::Answer;
use super::credentials::NoCredentials;

/// Why an operation failed. One line for an operator; [`Kind`] for code. Cheap enough to share among waiters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub kind: Kind,
    /// What was tried, as a verb: `read`, `write`, …
    pub operation: &'static str,
    /// Key of the object below the store's prefix, or the store itself.
    pub subject: String,
    /// What the store said, at most a few hundred characters, without secrets.
    pub detail: String,
}

/// The variants say what to do; `retryable` says whether trying again as it is can help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The store itself says that there is no such object.
    NotFound,
    /// There is no such bucket, container or folder.
    NoBucket,
    /// The credentials are good but may not do this.
    Denied,
    /// Credentials are missing, wrong or expired.
    Credentials,
    /// The bucket lives in another region than configured.
    Region,
    /// Nobody answers at that address.
    Unreachable,
    /// No answer in time. A write may have been applied.
    Timeout,
    /// The store is overloaded or broken for now (429, 500, 503).
    Unavailable,
    /// Two requests met at one key (409). Nothing is known about the outcome.
    Conflict,
    /// The key is taken by somebody else's object.
    Exists,
    /// The answer is cut short or is not what the protocol allows.
    BadAnswer,
    /// The bytes are not those that were written: checksum or format are wrong.
    Damaged,
    /// The store refuses for a reason of its own, which it names: a disabled key, an archived object. Of what was asked for
    /// this says nothing.
    Refused,
    /// The request itself can't work: a malformed URL or key.
    Invalid,
    /// The local disk failed or is full.
    Disk,
    /// This process is stopping.
    Shutdown,
}

impl Kind {
    /// Whether the same request can succeed later without anybody changing something.
    pub fn retryable(self) -> bool {
        matches!(self, Self::Unreachable | Self::Timeout | Self::Unavailable | Self::Conflict | Self::BadAnswer)
    }

    /// Whether a write that ended so may have happened nevertheless.
    pub fn may_have_applied(self) -> bool {
        matches!(self, Self::Timeout | Self::Unavailable | Self::Conflict | Self::BadAnswer | Self::Unreachable)
    }

    /// Whether this proves that an object is gone or damaged. All else says nothing of it: who judges what is lost goes by
    /// nothing else.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::NotFound | Self::Damaged)
    }

    /// A word for metrics.
    pub fn word(self) -> &'static str {
        match self {
            Self::NotFound => "not_found",
            Self::NoBucket => "no_bucket",
            Self::Denied => "denied",
            Self::Credentials => "credentials",
            Self::Region => "region",
            Self::Unreachable => "unreachable",
            Self::Timeout => "timeout",
            Self::Unavailable => "unavailable",
            Self::Conflict => "conflict",
            Self::Exists => "exists",
            Self::BadAnswer => "bad_answer",
            Self::Damaged => "damaged",
            Self::Refused => "refused",
            Self::Invalid => "invalid",
            Self::Disk => "disk",
            Self::Shutdown => "shutdown",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::NotFound => "no such object",
            Self::NoBucket => "no such bucket: create it, or run `esker bucket setup URL`",
            Self::Denied => "no permission: allow read, write, list and delete below the prefix",
            Self::Credentials => "credentials are missing, wrong or expired: set them in the environment",
            Self::Region => "the bucket is in another region: put region=... into the URL",
            Self::Unreachable => "can't reach the store: check the endpoint and the network",
            Self::Timeout => "timed out",
            Self::Unavailable => "the store is overloaded or down",
            Self::Conflict => "another request for this key is in flight",
            Self::Exists => "the key is taken by another object",
            Self::BadAnswer => "the store's response is truncated or malformed",
            Self::Damaged => "the object is damaged",
            Self::Refused => "the store rejected the request",
            Self::Invalid => "the request is invalid",
            Self::Disk => "the disk failed or is full",
            Self::Shutdown => "stopping",
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "object store: can't {} {}: {}", self.operation, self.subject, self.kind.advice())?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, " ({})", self.detail) }
    }
}

impl std::error::Error for Error {}

impl Error {
    pub fn new(kind: Kind, operation: &'static str, subject: impl Into<String>, detail: impl AsRef<str>) -> Self {
        Self { kind, operation, subject: subject.into(), detail: one_line(detail.as_ref()) }
    }

    pub(crate) fn timeout(operation: &'static str, subject: &str, after: Duration) -> Self {
        Self::new(Kind::Timeout, operation, subject, format!("gave up after {:.1} s", after.as_secs_f64()))
    }

    pub fn retryable(&self) -> bool {
        self.kind.retryable()
    }

    pub(crate) fn from_store(operation: &'static str, subject: &str, error: object_store::Error) -> Self {
        let (kind, detail) = classify(&error);
        Self::new(kind, operation, subject, detail)
    }
}

/// Longest part of a store's answer that is kept. Error pages can be large, and lines in logs should not be.
const DETAIL_MAX: usize = 400;

pub(super) fn one_line(text: &str) -> String {
    let mut line: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some((cut, _)) = line.char_indices().nth(DETAIL_MAX) {
        line.truncate(cut);
        line.push('…');
    }
    line
}

/// What went wrong, without where and how often.
pub(super) fn classify(error: &object_store::Error) -> (Kind, String) {
    use object_store::Error as E;
    if let Some(none) = chain(error).find_map(|e| e.downcast_ref::<NoCredentials>()) {
        return (Kind::Credentials, none.to_string());
    }
    let text = innermost_answer(error);
    if let Some(answer) = Answer::parse(&text) {
        return (answer.kind(), answer.detail());
    }
    if text.contains(BARE_REDIRECT) {
        return (Kind::Region, "301 without a place to go to".to_owned());
    }
    if let Some(kind) = transport(error) {
        return (kind, root(error));
    }
    if root(error).contains(TOO_SHORT) {
        return (Kind::Damaged, root(error));
    }
    let kind = match error {
        E::NotFound { .. } => Kind::NotFound,
        E::AlreadyExists { .. } => Kind::Exists,
        E::Precondition { .. } | E::NotModified { .. } => Kind::Conflict,
        E::PermissionDenied { .. } => Kind::Denied,
        E::Unauthenticated { .. } => Kind::Credentials,
        E::InvalidPath { .. }
        | E::NotSupported { .. }
        | E::NotImplemented { .. }
        | E::UnknownConfigurationKey { .. } => Kind::Invalid,
        E::JoinError { .. } => Kind::Shutdown,
        _ => generic(error),
    };
    (kind, root(error))
}

/// A failure without an HTTP status: of the local disk, of credentials, or an answer that can't be understood.
fn generic(error: &object_store::Error) -> Kind {
    if let object_store::Error::Generic { store: "LocalFileSystem", .. } = error {
        return match io_kind(error) {
            Some(std::io::ErrorKind::PermissionDenied) => Kind::Denied,
            Some(std::io::ErrorKind::NotFound) => Kind::NotFound,
            _ => Kind::Disk,
        };
    }
    let text = root(error).to_ascii_lowercase();
    if text.contains("credential") || text.contains("token") || text.contains("metadata endpoint") {
        return Kind::Credentials;
    }
    Kind::BadAnswer
}

fn io_kind(error: &object_store::Error) -> Option<std::io::ErrorKind> {
    chain(error).find_map(|e| e.downcast_ref::<std::io::Error>().map(std::io::Error::kind))
}

/// What lies below `error`, from the outside in.
fn chain(error: &object_store::Error) -> impl DoubleEndedIterator<Item = &(dyn std::error::Error + 'static)> {
    let mut below = Vec::new();
    let mut next = error.source();
    while let Some(inner) = next {
        below.push(inner);
        next = inner.source();
    }
    below.into_iter()
}

fn transport(error: &object_store::Error) -> Option<Kind> {
    let http = chain(error).find_map(|e| e.downcast_ref::<HttpError>())?;
    Some(match http.kind() {
        HttpErrorKind::Connect => Kind::Unreachable,
        HttpErrorKind::Timeout => Kind::Timeout,
        // The connection broke in the middle: whether the request was carried out is not known.
        HttpErrorKind::Request | HttpErrorKind::Interrupted => Kind::Unavailable,
        _ => Kind::BadAnswer,
    })
}

/// The deepest message: the outer ones repeat it.
fn root(error: &object_store::Error) -> String {
    chain(error).next_back().map_or_else(|| error.to_string(), ToString::to_string)
}

/// What the library makes of a redirect by which S3 tells of another region.
const BARE_REDIRECT: &str = "redirect without LOCATION";
/// And of an object that is shorter than what is asked for.
const TOO_SHORT: &str = "but object was only";

/// The text that carries the HTTP status and body; the library keeps the type to itself.
fn innermost_answer(error: &object_store::Error) -> String {
    chain(error)
        .map(ToString::to_string)
        .rfind(|text| Answer::is_in(text) || text.contains(BARE_REDIRECT))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_answer_becomes_a_short_line() {
        let error = Error::new(Kind::Invalid, "read", "k", "é\n".repeat(5_000));
        assert!(error.to_string().lines().count() == 1 && error.detail.chars().count() <= DETAIL_MAX + 1);
    }
}
