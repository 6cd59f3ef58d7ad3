use std::time::Instant;

use esker_types::about::{About, AskAbout};
use esker_types::opcode::client as op;
use esker_wire::native::{EventInfo, GetAboutNode, GetEvents, GetMetadata, ListedEvents, Metadata};

use crate::admin::Admin;
use crate::call::{self, Call};
use crate::error::Error;

impl Admin {
    /// Sends one request to the gateway at `address` (`host:port`), and fails if it does not respond. No other gateway is tried.
    pub async fn ping(&self, address: &str) -> Result<(), Error> {
        let cluster = &self.client.cluster;
        // No topic has this name, so the response is small.
        let request = GetMetadata { topics: vec!["__".to_owned()], ..GetMetadata::default() };
        let deadline = Instant::now() + cluster.pool.config.call_timeout;
        call::one::<Metadata>(cluster, address, &Call::new("ping", op::CALL_METADATA, &request), deadline)
            .await
            .map(drop)
    }

    /// Returns recent cluster events, newest first. An older gateway responds with `UnknownOpcode`.
    pub async fn events(&self) -> Result<Vec<EventInfo>, Error> {
        let listed: ListedEvents = self.any(Call::new("events", op::CALL_EVENTS, &GetEvents {})).await?;
        Ok(listed.events)
    }

    /// Returns a node's effective configuration, and its metrics and warnings if requested. `role` is needed only if
    /// the name is ambiguous. An older gateway responds with `UnknownOpcode`; for an older node, the error is
    /// `UnsupportedVersion`.
    pub async fn about_node(&self, role: Option<&str>, name: &str, ask: AskAbout) -> Result<About, Error> {
        let role = role.unwrap_or_default().to_owned();
        let request = GetAboutNode { name: name.to_owned(), role, ask };
        self.any(Call::new("describe a node", op::CALL_ABOUT_NODE, &request)).await
    }
}
