//! Appends that wait for the spool, and all later ones of their partition (Z7).

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::shard::{Append, Shards};
use super::spool::Staging;
use crate::storage::partition::Handle;

type Queue = VecDeque<(Append, Option<Staging>)>;

/// None: nothing waits, and no task runs.
#[derive(Default)]
pub struct Delayed(Mutex<Option<Queue>>);

impl Delayed {
    /// Returns the append if it need not wait.
    pub(super) fn push(&self, shards: &Shards, append: Append, staging: Option<Staging>) -> Option<Append> {
        let mut queue = self.0.lock();
        match (&*queue, &staging) {
            (None, None) => return Some(append),
            (None, Some(_)) => drop(tokio::spawn(drain(shards.clone(), append.handle.clone()))),
            (Some(_), _) => {}
        }
        queue.get_or_insert_default().push_back((append, staging));
        None
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_none()
    }

    fn pop(&self) -> Option<(Append, Option<Staging>)> {
        let mut queue = self.0.lock();
        queue.take_if(|queue| queue.is_empty());
        queue.as_mut()?.pop_front()
    }
}

async fn drain(shards: Shards, handle: Arc<Handle>) {
    while let Some((mut append, staging)) = handle.delayed.pop() {
        if let Some(staging) = staging {
            append.staged = staging.await.ok();
        }
        shards.append(append).await;
    }
}
