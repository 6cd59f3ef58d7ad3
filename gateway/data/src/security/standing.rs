use std::sync::Arc;

use esker_metadata_core::rights::Operation;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use tokio::sync::watch;

use super::Security;
use crate::security::auth::{Principal, Resource};

/// A right to a topic on which something goes on: it may be taken back meanwhile.
pub struct Standing {
    security: Arc<Security>,
    principal: Principal,
    operation: Operation,
    topic: String,
    rights: watch::Receiver<u64>,
}

impl Standing {
    pub fn new(security: &Arc<Security>, principal: &Principal, operation: Operation, topic: &str) -> Self {
        let (security, rights) = (security.clone(), security.rights.subscribe());
        Self { security, principal: principal.clone(), operation, topic: topic.to_owned(), rights }
    }

    /// Refuses from the moment on at which this gateway knows that the right is gone.
    pub fn check(&mut self) -> Result<(), ErrorInfo> {
        if !self.rights.has_changed().unwrap_or(false) {
            return Ok(());
        }
        self.rights.mark_unchanged();
        self.judge()
    }

    pub fn judge(&self) -> Result<(), ErrorInfo> {
        match self.security.admits(&self.principal, self.operation, Resource::Topic(&self.topic)) {
            true => Ok(()),
            false => Err(ErrorInfo::new(ErrorCode::NotAuthorized, format!("not allowed on topic {:?}", self.topic))),
        }
    }

    /// Waits until the right is gone. Cancel-safe.
    pub async fn lost(&mut self) -> ErrorInfo {
        loop {
            if self.rights.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            if let Err(error) = self.judge() {
                return error;
            }
        }
    }
}
