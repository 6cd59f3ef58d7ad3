//! What many ask for and one fetches.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Younger than this it is as good as new.
const NEW: Duration = Duration::from_millis(1_500);
/// Younger than this it is shown while a new one is fetched. Older news is no news: then everybody waits.
const OLD: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub struct Fresh<T> {
    last: Mutex<Option<(Instant, Arc<T>)>>,
    /// Held by whoever fetches.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

impl<T> Default for Fresh<T> {
    fn default() -> Self {
        Self { last: Mutex::default(), fetching: Arc::default() }
    }
}

impl<T: Send + Sync + 'static> Fresh<T> {
    /// The value, fetched if the last one is not young enough.
    pub async fn get<E, F>(self: &Arc<Self>, fetch: F) -> Result<Arc<T>, E>
    where
        E: Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        if let Some(value) = self.younger(NEW) {
            return Ok(value);
        }
        if let Some(value) = self.younger(OLD) {
            if let Ok(turn) = self.fetching.clone().try_lock_owned() {
                let this = self.clone();
                tokio::spawn(async move {
                    // If it fails, whoever finds the value too old will hear why.
                    let _ = this.store(fetch).await;
                    drop(turn);
                });
            }
            return Ok(value);
        }
        let _turn = self.fetching.lock().await;
        match self.younger(NEW) {
            Some(value) => Ok(value),
            None => self.store(fetch).await,
        }
    }

    /// Lets go of what nobody has asked for lately.
    pub fn forget_old(&self) {
        self.last.lock().take_if(|(at, _)| at.elapsed() > OLD);
    }

    /// Makes the next caller fetch, after a change.
    pub fn clear(&self) {
        *self.last.lock() = None;
    }

    async fn store<E>(&self, fetch: impl Future<Output = Result<T, E>>) -> Result<Arc<T>, E> {
        let value = Arc::new(fetch.await?);
        *self.last.lock() = Some((Instant::now(), value.clone()));
        Ok(value)
    }

    fn younger(&self, than: Duration) -> Option<Arc<T>> {
        self.last.lock().as_ref().filter(|(at, _)| at.elapsed() < than).map(|(_, value)| value.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn one_fetches_for_all_and_a_failure_is_not_kept() {
        let (fresh, fetched) = (Arc::new(Fresh::<u32>::default()), Arc::new(AtomicU32::new(0)));
        assert_eq!(fresh.get(async { Err::<u32, _>("down") }).await, Err("down"));
        let ask = || {
            let fetched = fetched.clone();
            fresh.get(async move { Ok::<_, &str>(fetched.fetch_add(1, Ordering::Relaxed) + 7) })
        };
        let all = futures_util::future::join_all((0..50).map(|_| ask())).await;
        assert!(all.into_iter().all(|value| value.is_ok_and(|value| *value == 7)));
        assert_eq!(fetched.load(Ordering::Relaxed), 1);
    }
}
