use std::time::Duration;

use esker_metadata_client::ProposeError;
use esker_metadata_core::{Command, CommandResult, Reply};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use tokio::time::Instant;

use super::Cluster;

/// How long metadata is tried to be reached.
const PATIENCE: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(50);

impl Cluster {
    /// Proposes commands that may safely be applied twice, until metadata says what became of them. At return our own copy
    /// shows them, or a second has passed. Nothing is audited here: a client's request goes through `admin`.
    pub async fn propose(&self, commands: Vec<Command>) -> Result<(u64, Vec<CommandResult>), ErrorInfo> {
        let until = Instant::now() + PATIENCE;
        loop {
            let error = match self.store.propose(commands.clone()).await {
                Ok(proposed) => {
                    // Late is fine: whoever asks for the revision waits for it.
                    let _ = tokio::time::timeout(Duration::from_secs(1), self.view.reached(proposed.revision)).await;
                    return Ok((proposed.revision, proposed.results));
                }
                Err(ProposeError::NotApplied(reason)) => ErrorInfo::new(ErrorCode::MetadataUnavailable, reason),
                Err(ProposeError::Unknown(reason)) => ErrorInfo::new(ErrorCode::TimedOutUnknown, reason),
            };
            if Instant::now() >= until {
                return Err(error);
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// The same for one command.
    pub async fn propose_one(&self, command: Command) -> Result<(u64, Reply), ErrorInfo> {
        let (revision, mut results) = self.propose(vec![command]).await?;
        match results.pop() {
            Some(Ok(reply)) => Ok((revision, reply)),
            Some(Err(reject)) => Err(ErrorInfo::new(reject.code, reject.reason)),
            None => Err(ErrorInfo::new(ErrorCode::Internal, "the metadata quorum returned no result")),
        }
    }
}
