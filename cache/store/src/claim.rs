//! Claiming a bucket for a cluster, and seeing whose it is.

use bytes::Bytes;
use esker_cache_core::claim::{CLAIM_MAX, CLAIMS, Claim, Standing, StoredClaim, claimed};

use crate::{Class, Error, Kind, Store};

/// There are 256 incarnations at most.
const CLAIMS_MAX: usize = 256;
/// A claim is never deleted: the second look shows the one that the first try made or met.
const TRIES: usize = 3;
const CLASS: Class = Class::Background;

impl Store {
    /// The claim with the highest incarnation; none in a bucket that nobody uses.
    ///
    /// # Errors
    /// Those of a store; `Damaged` if the claim does not parse.
    pub async fn newest_claim(&self) -> Result<Option<Claim>, Error> {
        Ok(self.current_claim(None).await?.map(|stored| stored.claim))
    }

    /// The newest claim. With `known`, an earlier result, this costs one request unless there is a newer one.
    ///
    /// # Errors
    /// As [`Store::newest_claim`].
    pub async fn current_claim(&self, known: Option<StoredClaim>) -> Result<Option<StoredClaim>, Error> {
        if let Some(StoredClaim { claim, .. }) = known {
            let Some(incarnation) = claim.incarnation.checked_add(1) else { return Ok(known) };
            // Not `size`, which needs a second request to confirm that an object is missing.
            match self.read_whole(&Claim { incarnation, ..claim }.key(), CLAIM_MAX, CLASS).await {
                Err(error) if error.kind == Kind::NotFound => return Ok(known),
                Err(error) if error.kind != Kind::Damaged => return Err(error),
                _ => {}
            }
        }
        match self.claim_numbers().await?.pop() {
            Some(number) => self.read_claim(number).await.map(Some),
            None => Ok(None),
        }
    }

    /// Ascending.
    async fn claim_numbers(&self) -> Result<Vec<u8>, Error> {
        let listed = self.list(CLAIMS, None, CLAIMS_MAX, CLASS).await?;
        let mut numbers: Vec<u8> = listed.iter().filter_map(|object| claimed(&object.key)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    async fn read_claim(&self, number: u8) -> Result<StoredClaim, Error> {
        let key = format!("{CLAIMS}/{number}");
        let text = self.read_whole(&key, CLAIM_MAX, CLASS).await?;
        let damaged = |why: &str| Error::new(Kind::Damaged, "read", &key, why);
        let text = std::str::from_utf8(&text).map_err(|_| damaged("it is not UTF-8"))?;
        let stored: StoredClaim = text.parse().map_err(|e: esker_cache_core::FormatError| damaged(&e.to_string()))?;
        if stored.claim.incarnation == number { Ok(stored) } else { Err(damaged("it belongs to another holder")) }
    }

    /// Takes the bucket back for a superseded cluster. Returns the incarnation that held it, or None if `mine` already did.
    ///
    /// # Errors
    /// As [`Store::newest_claim`]; `Invalid` if it is another cluster's bucket; `Exists` if another claim came first.
    pub async fn reclaim(&self, mine: &Claim) -> Result<Option<u8>, Error> {
        let invalid = |why: String| Error::new(Kind::Invalid, "reclaim", self.location().describe(), why);
        let Some(newest) = self.current_claim(None).await? else { return Ok(None) };
        match newest.standing(mine.cluster, mine.incarnation) {
            Standing::Ours | Standing::Unclaimed => Ok(None),
            Standing::Foreign(other) => Err(invalid(format!("it belongs to another cluster, {other}"))),
            Standing::Superseded(holder) => {
                let number = newest.claim.incarnation.checked_add(1);
                let incarnation = number.ok_or_else(|| invalid("all 256 claim numbers are used".to_owned()))?;
                let stored = StoredClaim { claim: Claim { incarnation, ..*mine }, holder: mine.incarnation };
                self.create(&stored.claim.key(), Bytes::from(stored.to_string()), CLASS).await?;
                Ok(Some(holder))
            }
        }
    }

    /// The incarnations that a reclaim has abandoned. What they wrote is not part of the cluster's history.
    ///
    /// # Errors
    /// Those of a store.
    pub async fn abandoned_incarnations(&self) -> Result<Vec<u8>, Error> {
        let mut abandoned = Vec::new();
        // Claim 0 has no earlier holder.
        for number in self.claim_numbers().await?.into_iter().rev().filter(|number| *number > 0) {
            if abandoned.contains(&number) {
                continue;
            }
            match self.read_claim(number).await {
                Ok(stored) => abandoned.extend((stored.holder..number).map(|below| below + 1)),
                // A damaged claim must not prevent a restore.
                Err(error) if error.kind.is_loss() => tracing::warn!(%error, "ignoring an unreadable claim"),
                Err(error) => return Err(error),
            }
        }
        Ok(abandoned)
    }

    /// Makes sure that the bucket is `mine`, claiming it if nobody has. Another process of the same incarnation is as
    /// good as ourselves. `Ours` is the only answer with which one may write.
    ///
    /// # Errors
    /// As [`Store::newest_claim`].
    pub async fn claim(&self, mine: &Claim) -> Result<Standing, Error> {
        Ok(self.find_claim(mine, true).await?.0)
    }

    /// Where `mine` stands, and the newest claim. A missing one is created only if `may_create` (R79).
    ///
    /// # Errors
    /// As [`Store::newest_claim`].
    pub async fn find_claim(&self, mine: &Claim, may_create: bool) -> Result<(Standing, Option<Claim>), Error> {
        for _ in 0..TRIES {
            let newest = self.current_claim(None).await?;
            let found = newest.map_or(Standing::Unclaimed, |newest| newest.standing(mine.cluster, mine.incarnation));
            if found != Standing::Unclaimed || !may_create {
                return Ok((found, newest.map(|stored| stored.claim)));
            }
            match self.create(&mine.key(), Bytes::from(mine.to_string()), CLASS).await {
                // Ours, or that of who was first: look again.
                Ok(()) => {}
                Err(error) if error.kind == Kind::Exists => {}
                Err(error) => return Err(error),
            }
        }
        Err(Error::new(Kind::BadAnswer, "claim", mine.key(), "it was created, but is not listed"))
    }
}
