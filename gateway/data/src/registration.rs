//! The identity under which this gateway is registered in the metadata.

use esker_types::{GatewayId, SessionId};

/// Who we are in metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registration {
    pub gateway: GatewayId,
    /// None: the session has ended and there is no new one yet.
    pub session: Option<SessionId>,
}
