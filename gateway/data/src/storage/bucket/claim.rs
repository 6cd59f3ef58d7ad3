//! A gateway changes a bucket only if it holds the cluster's claim (R79) and is not ahead of the metadata (R78).

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_cache_core::claim::{Claim, Standing};
use esker_metadata_client::{MetadataStore, View};
use esker_metadata_core::bucket::{NoteBucketAhead, StoreClaim, ahead_message};
use esker_metadata_core::{Answer, ClusterRecord, Command, PartitionQuery, Query, State};
use esker_types::{BootId, PartitionId};
use parking_lot::Mutex;

use super::Bucket;

/// How long [`Bucket::was_just_ours`] relies on a check.
const CHECK_VALID: Duration = Duration::from_secs(1);

/// Compares the bucket with the metadata.
pub struct Guard {
    store: Arc<dyn MetadataStore>,
    view: View,
    found: Mutex<Found>,
}

#[derive(Debug, Default)]
struct Found {
    /// The cluster record when the backups were last compared. A rollback changes the leader.
    compared: Option<Arc<ClusterRecord>>,
    /// The backup that is ahead, if the cluster's version cannot store that.
    ahead: Option<String>,
    /// Of the last check that reached the bucket.
    standing: Option<Standing>,
    /// When the last successful check of [`Bucket::was_just_ours`] began.
    confirmed: Option<Instant>,
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.found.fmt(f)
    }
}

impl Guard {
    pub fn new(store: Arc<dyn MetadataStore>, view: View) -> Self {
        Self { store, view, found: Mutex::default() }
    }

    /// The backup that the metadata does not descend from.
    pub fn ahead(&self) -> Option<String> {
        self.view.read(|state| state.bucket_ahead().map(str::to_owned)).or_else(|| self.found.lock().ahead.clone())
    }

    pub fn lacks_claim(&self) -> bool {
        matches!(self.found.lock().standing, Some(Standing::Unclaimed | Standing::Foreign(_)))
    }

    /// The result of the last [`Bucket::ours`] that reached the bucket.
    pub fn may_write(&self) -> bool {
        let is_ahead = self.ahead().is_some();
        let found = self.found.lock();
        !is_ahead && found.standing == Some(Standing::Ours) && found.compared.is_some()
    }

    /// At return the view shows everything that was committed before the call.
    pub async fn catch_up(&self) -> Result<(), String> {
        let answer = self.store.read(Query::Partition(PartitionQuery { partition: PartitionId(0) })).await;
        let Answer::Partition(answer) = answer.map_err(|error| error.to_string())? else {
            return Err("unexpected response from the metadata quorum".to_owned());
        };
        self.view.reached(answer.revision).await;
        Ok(())
    }

    fn cluster(&self) -> Result<Arc<ClusterRecord>, String> {
        self.view.read(|state| state.cluster().cloned()).ok_or_else(|| "the metadata is not loaded".to_owned())
    }

    async fn propose(&self, command: Command) -> Result<(), String> {
        let proposed = self.store.propose(vec![command]).await.map_err(|error| error.to_string())?;
        self.view.reached(proposed.revision).await;
        proposed.single().map(drop).map_err(|reject| reject.reason)
    }
}

impl Bucket {
    /// Whether the cluster may write and delete there, now, at this incarnation of it.
    ///
    /// # Errors
    /// In words: it lacks the claim, is ahead of the metadata, or does not respond.
    pub async fn ours(&self, incarnation: u8, by: BootId) -> Result<(), String> {
        let place = self.store.location().describe();
        if self.store.is_read_only() {
            return Err(format!("this cluster was restored with --read-only and cannot change {place}"));
        }
        let standing = self.standing(&Claim { cluster: self.cluster, incarnation, by }).await?;
        self.guard.found.lock().standing = Some(standing);
        match standing {
            Standing::Ours => self.compare().await,
            Standing::Foreign(other) => {
                Err(format!("{place} belongs to cluster {other}: set objects.url to a prefix of this cluster's own"))
            }
            Standing::Superseded(newer) => Err(format!(
                "incarnation {newer} of this cluster has claimed {place}: stop this one, which is incarnation \
                 {incarnation}, or run `esker cluster reclaim-bucket`"
            )),
            Standing::Unclaimed => Err(format!(
                "{place} lacks this cluster's claim: check objects.url, or run `esker cluster reclaim-bucket`"
            )),
        }
    }

    /// [`Bucket::ours`] for thousands of small requests in a row, which share one check per second. Not for deleting records.
    pub async fn was_just_ours(&self, incarnation: u8, by: BootId) -> Result<(), String> {
        let (now, confirmed) = (Instant::now(), self.guard.found.lock().confirmed);
        if confirmed.is_some_and(|at| now - at < CHECK_VALID) && self.guard.may_write() {
            return self.compare().await;
        }
        self.ours(incarnation, by).await.inspect(|()| self.guard.found.lock().confirmed = Some(now))
    }

    /// Makes this the cluster's bucket, unless it is another cluster's or ahead. Returns the incarnation that held it.
    pub async fn reclaim(&self, mine: &Claim) -> Result<Option<u8>, String> {
        let failed = |error: esker_cache::Error| error.to_string();
        let is_foreign = matches!(self.store.find_claim(mine, false).await.map_err(failed)?.0, Standing::Foreign(_));
        if !is_foreign && let Some(backup) = self.backup_ahead().await? {
            return Err(ahead_message(&backup));
        }
        let previous = self.store.reclaim(mine).await.map_err(failed)?;
        if let (Standing::Ours, Some(claim)) = self.store.find_claim(mine, true).await.map_err(failed)?
            && self.guard.cluster()?.tracks_bucket()
        {
            self.guard.propose(StoreClaim { by: claim.by, reclaim: true }.into()).await?;
        }
        self.ours(mine.incarnation, mine.by).await.map(|()| previous)
    }

    /// The first claim that a gateway finds or creates is stored. After that no other one counts.
    async fn standing(&self, mine: &Claim) -> Result<Standing, String> {
        let cluster = self.guard.cluster()?;
        let found = self.store.find_claim(mine, cluster.claim.is_none()).await.map_err(|error| error.to_string())?;
        let (Standing::Ours, Some(Claim { by, .. })) = found else { return Ok(found.0) };
        if cluster.claim.is_none() && cluster.tracks_bucket() {
            self.guard.propose(StoreClaim { by, reclaim: false }.into()).await?;
        }
        let is_stored = self.guard.cluster()?.claim.is_none_or(|stored| stored == by);
        Ok(if is_stored { Standing::Ours } else { Standing::Unclaimed })
    }

    /// The metadata leader compares too, but a gateway can reach the bucket first.
    async fn compare(&self) -> Result<(), String> {
        let cluster = self.guard.cluster()?;
        let is_due = self.guard.found.lock().compared.as_ref().is_none_or(|then| then.leader() != cluster.leader());
        if is_due && self.guard.ahead().is_none() {
            match self.backup_ahead().await? {
                None => self.guard.found.lock().compared = Some(cluster),
                Some(backup) if cluster.tracks_bucket() => {
                    self.guard.propose(NoteBucketAhead { backup }.into()).await?
                }
                Some(backup) => self.guard.found.lock().ahead = Some(backup),
            }
        }
        self.guard.ahead().map_or(Ok(()), |backup| Err(ahead_message(&backup)))
    }

    async fn backup_ahead(&self) -> Result<Option<String>, String> {
        let listed = self.store.backups().await.map_err(|error| error.to_string())?;
        self.guard.catch_up().await?;
        let ancestry = self.guard.view.read(State::ancestry).ok_or("the metadata is not loaded")?;
        let ahead = self.store.backup_ahead(&listed, &ancestry, None).await.map_err(|error| error.to_string())?;
        Ok(ahead.map(|name| name.to_string()))
    }
}
