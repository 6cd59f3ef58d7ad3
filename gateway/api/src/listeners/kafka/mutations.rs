use super::session::Call;
use crate::admin::{Mutations, OverQuota};

/// `rejects_from`: the first version of the request whose clients handle THROTTLING_QUOTA_EXCEEDED (KIP-599).
pub fn mutations(call: &Call, rejects_from: i16) -> Mutations<'_> {
    Mutations::new(&call.client_id, if call.version >= rejects_from { OverQuota::Reject } else { OverQuota::Throttle })
}
