//! Why an operation of the mirror failed.

use crate::source::SourceError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid. The message names the file and the key.
    #[error("{0}")]
    Config(String),
    #[error("source: {0}")]
    Source(#[from] SourceError),
    #[error("target: {0}")]
    Target(#[from] esker_client::Error),
    #[error("target: {0}")]
    Read(#[from] esker_client::ReadError),
    /// A precondition does not hold. The message says what the operator has to do.
    #[error("{0}")]
    Rejected(String),
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Whether a user of the mirror lacks a permission.
    pub(crate) fn is_denied(&self) -> bool {
        match self {
            Self::Source(error) => error.is_denied(),
            Self::Target(error) => error.code() == Some(esker_client::ErrorCode::NotAuthorized),
            _ => false,
        }
    }

    /// Whether the operation can succeed later without operator action.
    pub fn retriable(&self) -> bool {
        match self {
            Self::Config(_) | Self::Rejected(_) => false,
            Self::Source(error) => error.retriable(),
            Self::Target(error) => error.retryable(),
            Self::Read(error) => error.retryable(),
        }
    }
}

pub fn lacks(permission: &str) -> Error {
    Error::Rejected(format!(
        "at the source, the mirror's user lacks {permission}; `esker mirror check` prints the ACLs to add"
    ))
}
