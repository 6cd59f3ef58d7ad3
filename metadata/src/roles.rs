//! Which commands each node role may propose.

use esker_metadata_core::{Command, NodeRef, State};
use esker_types::error::ErrorInfo;
use esker_types::{BookieId, ErrorCode, Role};

/// `name` is the peer's node name, which its certificate confirms.
pub fn authorize(state: &State, (role, name): (Role, &str), command: &Command) -> Result<(), ErrorInfo> {
    let allowed = match role {
        Role::Admin | Role::Metadata => true,
        // Gateways relay the requests of cluster admins. `esker recover` connects to the quorum directly.
        Role::Gateway => !matches!(command, Command::Restore(_)),
        Role::Bookie => is_bookies_own(state, name, command),
        Role::Client => false,
    };
    if allowed {
        return Ok(());
    }
    let reason = format!("{} {name:?} is not authorized to propose this {} command", role.as_str(), command.name());
    Err(ErrorInfo::new(ErrorCode::NotAuthorized, reason))
}

/// A bookie registers itself, reports on itself and records the replicas that it has copied.
fn is_bookies_own(state: &State, name: &str, command: &Command) -> bool {
    // Apply rejects an unknown id; a new leader may not have applied the registration yet.
    let is_own = |id: BookieId| state.bookie(id).is_none_or(|bookie| bookie.name == name);
    match command {
        Command::RegisterBookie(c) => c.name == name,
        Command::ReportBookie(c) => is_own(c.bookie),
        Command::OpenSession(c) => matches!(c.node, NodeRef::Bookie(id) if is_own(id)),
        Command::PutIntent(c) => is_own(c.member.bookie),
        Command::AddCopy(c) => is_own(c.member.bookie),
        Command::ReplaceMember(c) => is_own(c.new.bookie),
        _ => false,
    }
}
