//! Proposals on behalf of a client, and their audit records.

use esker_metadata_core::{COMMANDS_MAX, Command, Reply};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::Caller;
use super::changes::{self, Change};

/// The metadata revision that shows the change, and the state machine's reply.
pub type Outcome = Result<(u64, Reply), ErrorInfo>;

impl Caller<'_> {
    /// Proposes one command that the caller is authorized for.
    pub(super) async fn propose(&self, command: impl Into<Command>) -> Outcome {
        self.propose_each(vec![Ok(command.into())]).await.pop().unwrap_or_else(no_result)
    }

    /// Proposes the items that are commands, in as few raft entries as possible. The other items keep their error.
    pub(super) async fn propose_each(&self, items: Vec<Result<Command, ErrorInfo>>) -> Vec<Outcome> {
        let commands: Vec<Command> = items.iter().flatten().cloned().collect();
        let mut outcomes = Vec::with_capacity(commands.len());
        for chunk in commands.chunks(COMMANDS_MAX) {
            // Before the proposal: afterwards a deleted topic or node has no name.
            let changes: Vec<Option<Change>> = self
                .gateway
                .cluster
                .view
                .read(|state| chunk.iter().map(|command| changes::describe(state, command)).collect());
            let proposed = self.gateway.cluster.propose(chunk.to_vec()).await;
            let mut results = proposed.map(|(revision, results)| (revision, results.into_iter()));
            for (command, change) in chunk.iter().zip(changes) {
                let outcome = match &mut results {
                    Ok((revision, results)) => match results.next() {
                        Some(Ok(reply)) => Ok((*revision, reply)),
                        Some(Err(reject)) => Err(ErrorInfo::new(reject.code, reject.reason)),
                        None => no_result(),
                    },
                    Err(error) => Err(error.clone()),
                };
                if let Some(change) = change {
                    if let (Change::Operation(what), true) =
                        (&change, outcome.is_ok() && changes::affects_retention(command))
                    {
                        self.note_event(what);
                    }
                    self.audit(change, outcome.as_ref().err());
                }
                outcomes.push(outcome);
            }
        }
        let mut outcomes = outcomes.into_iter();
        items.into_iter().map(|item| item.and_then(|_| outcomes.next().unwrap_or_else(no_result))).collect()
    }

    /// Records an operation that is not a metadata command of this gateway, if it took effect or may have.
    pub fn audit_outcome<T>(&self, what: String, outcome: &Result<T, ErrorInfo>) {
        self.audit(Change::Operation(what), outcome.as_ref().err());
    }

    pub(super) fn audit_operation(&self, what: String) {
        self.audit(Change::Operation(what), None);
    }

    /// Adds a change to `esker cluster events`.
    pub(super) fn note_event(&self, what: &str) {
        let from = self.principal.host().to_canonical();
        self.gateway.telemetry.board.note(format!("{what}, requested by {} from {from}", self.principal.name));
    }

    fn audit(&self, change: Change, error: Option<&ErrorInfo>) {
        let (audit, who, host) = (&self.gateway.security.audit, &*self.principal.name, self.principal.host());
        let (Change::Security(what) | Change::Operation(what)) = &change;
        let what = match error.map(ErrorInfo::error_code) {
            None => what.clone(),
            Some(Some(ErrorCode::TimedOutUnknown)) => format!("{what} (outcome unknown)"),
            Some(Some(ErrorCode::NotAuthorized)) => return audit.refused(who, host, what),
            Some(_) => return,
        };
        let from = host.to_canonical().to_string();
        match change {
            Change::Security(_) => audit.changed(who, &from, what),
            Change::Operation(_) if self.gateway.config.has_access_control() => audit.operation(who, &from, &what),
            Change::Operation(_) => {}
        }
    }
}

fn no_result() -> Outcome {
    Err(ErrorInfo::new(ErrorCode::Internal, "the metadata quorum returned no result for the command"))
}
