//! Makes a metadata change visible on all gateways before a test continues. On a loaded machine one gateway's view can lag for
//! longer than a request takes. A test of stale views cancels [`Running::news`](crate::world::Running::news) instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_metadata_client::{
    MemoryStore, MetadataStore, ProposeError, Proposed, ReadError, RenewError, Renewed, View, Watch,
};
use esker_metadata_core::{Answer, Command, Query};
use esker_types::{BootId, SessionId};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// By gateway name. A view follows the metadata until its token is cancelled.
#[derive(Clone, Default)]
pub struct Views(Arc<Mutex<BTreeMap<String, (View, CancellationToken)>>>);

impl Views {
    /// Returns the gateway's view, and its store.
    pub fn follow(&self, name: &str, store: &MemoryStore, news: &CancellationToken) -> (View, Arc<dyn MetadataStore>) {
        let view = View::follow(store, news.clone());
        self.0.lock().insert(name.to_owned(), (view.clone(), news.clone()));
        (view, Arc::new(Store { inner: store.clone(), views: self.clone(), gateway: name.to_owned() }))
    }

    pub async fn reached(&self, revision: u64, except: Option<&str>) {
        let views = self.0.lock().clone();
        for (name, (view, news)) in views {
            if except != Some(name.as_str()) {
                news.run_until_cancelled(view.reached(revision)).await;
            }
        }
    }
}

/// A proposal returns when the other gateways see it. The proposer's own view can still lag, as in production.
struct Store {
    inner: MemoryStore,
    views: Views,
    gateway: String,
}

impl MetadataStore for Store {
    fn propose(&self, commands: Vec<Command>) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        let proposing = self.inner.propose(commands);
        Box::pin(async move {
            let proposed = proposing.await?;
            self.views.reached(proposed.revision, Some(&self.gateway)).await;
            Ok(proposed)
        })
    }

    fn read(&self, query: Query) -> BoxFuture<'_, Result<Answer, ReadError>> {
        self.inner.read(query)
    }

    fn watch(&self) -> Watch {
        self.inner.watch()
    }

    fn renew(&self, session: SessionId, boot: BootId) -> BoxFuture<'_, Result<Renewed, RenewError>> {
        self.inner.renew(session, boot)
    }
}
