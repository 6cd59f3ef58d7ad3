//! What the drain of a bookie would do.

use esker_types::{AllRules, BookieId, Quorum};

use crate::command::DrainBookie;
use crate::repair::Duty;
use crate::reply::Reject;
use crate::state::State;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainEffect {
    pub duty: Duty,
    /// Topics that accept writes now, and would not afterwards.
    pub blocked_topics: u64,
}

impl State {
    /// # Errors
    /// Those of the command.
    pub fn plan_drain(&self, bookie: BookieId) -> Result<DrainEffect, Reject> {
        let mut after = self.clone();
        for result in after.apply::<AllRules>(self.wall().0, &[DrainBookie { bookie, draining: true }.into()]).results {
            result?;
        }
        let (was_writable, is_writable) = (self.accepts_writes(), after.accepts_writes());
        let quorums = self.topics().map(|topic| topic.settings.quorum);
        let blocked_topics = quorums.filter(|quorum| was_writable(*quorum) && !is_writable(*quorum)).count() as u64;
        Ok(DrainEffect { duty: after.duty(bookie), blocked_topics })
    }

    fn accepts_writes(&self) -> impl Fn(Quorum) -> bool {
        let zones = self.zones();
        move |quorum| zones.capacity(quorum, self.takers().map(|bookie| bookie.id)) >= usize::from(quorum.ack)
    }
}
