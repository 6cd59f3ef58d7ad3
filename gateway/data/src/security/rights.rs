//! Tells connections that wait when users or rules change: what was allowed may not be any more.

use std::sync::Arc;

use esker_metadata_core::State;
use esker_net::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::Security;

pub fn watch(security: Arc<Security>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let seen = security.view.revision();
            let now = security.view.read(State::rights_hash);
            security.rights.send_if_modified(|known| std::mem::replace(known, now) != now);
            if cancel.run_until_cancelled(security.view.changed(seen)).await.is_none() {
                return;
            }
        }
    })
}
