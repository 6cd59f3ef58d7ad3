use esker_types::about::{About, AskAbout};
use esker_types::opcode::client as op;
use esker_wire::native::{EventInfo, GetAboutNode, GetEvents, ListedEvents};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

impl Admin {
    /// What has happened lately, the newest first. A gateway of an older version answers `UnknownOpcode`.
    pub async fn events(&self) -> Result<Vec<EventInfo>, Error> {
        let listed: ListedEvents = self.any(Call::new("events", op::CALL_EVENTS, &GetEvents {})).await?;
        Ok(listed.events)
    }

    /// What a node tells of itself: its settings in force, and what else is asked for. `role` is needed only where nodes of several
    /// roles have the same name. A gateway of an older version answers `UnknownOpcode`, one that finds a node of an older version
    /// `UnsupportedVersion`.
    pub async fn about_node(&self, role: Option<&str>, name: &str, ask: AskAbout) -> Result<About, Error> {
        let role = role.unwrap_or_default().to_owned();
        let request = GetAboutNode { name: name.to_owned(), role, ask };
        self.any(Call::new("ask about a node", op::CALL_ABOUT_NODE, &request)).await
    }
}
