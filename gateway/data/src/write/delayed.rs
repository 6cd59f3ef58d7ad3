//! Appends that wait for the spool, and all later ones of their partition (Z7).

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::shard::{Append, Shards};
use super::spool::Staging;
use crate::storage::partition::Handle;

type Queue = VecDeque<(Append, Option<Staging>)>;

/// By the address of the handle, which the queue's task keeps alive.
#[derive(Default)]
pub struct Delayed(Mutex<HashMap<usize, Queue>>);

impl Delayed {
    /// Returns the append if it need not wait.
    pub(super) fn push(self: &Arc<Self>, shards: &Shards, append: Append, staging: Option<Staging>) -> Option<Append> {
        if staging.is_none() && !append.handle.is_delayed.load(Ordering::Acquire) {
            return Some(append);
        }
        let mut queues = self.0.lock();
        if !append.handle.is_delayed.swap(true, Ordering::AcqRel) {
            tokio::spawn(self.clone().drain(shards.clone(), append.handle.clone()));
        }
        queues.entry(Arc::as_ptr(&append.handle).addr()).or_default().push_back((append, staging));
        None
    }

    fn pop(&self, handle: &Arc<Handle>) -> Option<(Append, Option<Staging>)> {
        let (mut queues, key) = (self.0.lock(), Arc::as_ptr(handle).addr());
        let next = queues.get_mut(&key)?.pop_front();
        if next.is_none() {
            queues.remove(&key);
            handle.is_delayed.store(false, Ordering::Release);
        }
        next
    }

    async fn drain(self: Arc<Self>, shards: Shards, handle: Arc<Handle>) {
        while let Some((mut append, staging)) = self.pop(&handle) {
            if let Some(staging) = staging {
                append.staged = staging.await.ok();
            }
            shards.append(append).await;
        }
    }
}
