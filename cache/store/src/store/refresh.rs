//! Keeps using the last credentials while their refresh fails, and retries it in the background.

use std::any::Any;
use std::fmt::{self, Debug};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::{CredentialProvider, Result};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::credentials::none;
use super::error::{classify, one_line};

/// The library does not expose the expiry, but refreshes credentials at most this long before it. If they expire sooner, the
/// store rejects them.
const REMAINING_MAX: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// For a request that can fall back to the last credentials.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
const LONG_TIMEOUT: Duration = Duration::from_secs(30);

type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;

/// Shared by all clients of a store, so that an idle one can use the credentials of a busy one.
#[derive(Clone, Default)]
pub(super) struct Refresh(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Each cloud has its own type.
    last: Option<Arc<dyn Any + Send + Sync>>,
    /// The time of the first failure since the last success, and the latest error.
    failure: Option<(Instant, String)>,
}

impl Debug for Refresh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Refresh(..)")
    }
}

impl Refresh {
    pub fn wrap<C: Debug + Send + Sync + 'static>(&self, service: Provider<C>) -> Provider<C> {
        Arc::new(Refreshing { service, shared: self.clone(), retry: Mutex::default() })
    }

    pub fn failure(&self) -> Option<String> {
        self.0.lock().failure.as_ref().map(|(_, cause)| cause.clone())
    }

    /// The last credentials, unless they have certainly expired.
    fn fallback<C: Send + Sync + 'static>(&self) -> Option<Arc<C>> {
        let state = self.0.lock();
        let may_be_valid = state.failure.as_ref().is_none_or(|(since, _)| since.elapsed() < REMAINING_MAX);
        state.last.clone().filter(|_| may_be_valid)?.downcast().ok()
    }

    async fn fetch<C: Send + Sync + 'static>(&self, service: &Provider<C>, limit: Duration) -> Result<Arc<C>> {
        let result = timeout(limit, service.get_credential()).await;
        let result = result.unwrap_or_else(|_| Err(none("the credential service does not respond".to_owned())));
        let mut state = self.0.lock();
        match &result {
            Ok(found) => *state = State { last: Some(found.clone()), failure: None },
            Err(error) => {
                let since = state.failure.take().map_or_else(Instant::now, |(since, _)| since);
                state.failure = Some((since, one_line(&classify(error).1)));
            }
        }
        result
    }

    /// Ends at the first success, or when the store is dropped.
    async fn retry<C: Send + Sync + 'static>(self, service: Weak<dyn CredentialProvider<Credential = C>>) {
        loop {
            sleep(RETRY_INTERVAL).await;
            let Some(service) = service.upgrade() else { return };
            if self.fetch(&service, LONG_TIMEOUT).await.is_ok() {
                return;
            }
        }
    }
}

#[derive(Debug)]
struct Refreshing<C> {
    service: Provider<C>,
    shared: Refresh,
    retry: Mutex<Option<JoinHandle<()>>>,
}

impl<C: Send + Sync + 'static> Refreshing<C> {
    async fn get(&self) -> Result<Arc<C>> {
        let is_retrying = self.retry.lock().as_ref().is_some_and(|task| !task.is_finished());
        let limit = match self.shared.fallback() {
            Some(last) if is_retrying => return Ok(last),
            Some(_) => SHORT_TIMEOUT,
            None => LONG_TIMEOUT,
        };
        self.shared.fetch(&self.service, limit).await.or_else(|error| {
            let mut retry = self.retry.lock();
            if retry.as_ref().is_none_or(JoinHandle::is_finished) {
                *retry = Some(tokio::spawn(self.shared.clone().retry(Arc::downgrade(&self.service))));
            }
            self.shared.fallback().ok_or(error)
        })
    }
}

impl<C: Debug + Send + Sync + 'static> CredentialProvider for Refreshing<C> {
    type Credential = C;

    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, Result<Arc<C>>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.get())
    }
}
