//! Why there is no answer, in words for a person, and as a status for programs.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use esker_client::{Error, ErrorCode, ReadError, ResetError, SendError};

pub const ENDED: &str = "Your session has expired. Log in again.";

/// Becomes a page or JSON, whatever was asked for: [`crate::Console::answer`] does that.
#[derive(Clone, Debug)]
pub struct Trouble {
    pub status: StatusCode,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Trouble {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn login(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, message)
    }

    /// In a few words.
    pub fn title(&self) -> &'static str {
        match self.status {
            StatusCode::UNAUTHORIZED => "Log in first",
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT => "The cluster does not respond",
            StatusCode::SERVICE_UNAVAILABLE => "Not now",
            _ => "The request failed",
        }
    }
}

impl IntoResponse for Trouble {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        let status = match (&error, error.code()) {
            (_, Some(ErrorCode::NotAuthorized)) => StatusCode::FORBIDDEN,
            (
                _,
                Some(
                    ErrorCode::UnknownTopic
                    | ErrorCode::UnknownPartition
                    | ErrorCode::UnknownGroup
                    | ErrorCode::TopicDeleted,
                ),
            ) => StatusCode::NOT_FOUND,
            // It has come to want a login.
            (Error::Config(_), _) => StatusCode::UNAUTHORIZED,
            (_, Some(ErrorCode::UnknownOpcode)) => StatusCode::NOT_IMPLEMENTED,
            (Error::Refused(remote), _) if remote.class == esker_client::ErrorClass::Fatal => StatusCode::CONFLICT,
            (Error::Refused(_), _) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_GATEWAY,
        };
        Self::new(status, error.to_string())
    }
}

impl From<ReadError> for Trouble {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            ReadError::Refused(remote) => Error::Refused(remote).into(),
            other => Self::new(StatusCode::CONFLICT, other.to_string()),
        }
    }
}

impl From<SendError> for Trouble {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Client(error) => error.into(),
            SendError::Refused(remote) => Error::Refused(remote).into(),
            SendError::UnknownPartition(_) | SendError::TooLarge { .. } => Self::bad(error.to_string()),
            other => Self::new(StatusCode::BAD_GATEWAY, other.to_string()),
        }
    }
}

impl From<askama::Error> for Trouble {
    fn from(error: askama::Error) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }
}

impl From<ResetError> for Trouble {
    fn from(error: ResetError) -> Self {
        match error {
            ResetError::Client(error) => error.into(),
            other => Self::new(StatusCode::CONFLICT, other.to_string()),
        }
    }
}
