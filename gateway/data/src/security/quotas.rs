//! Holds clients to their quotas: who has used up more than the rate allows waits until it is even again.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_metadata_core::rights::{Quota, USER};
use esker_metadata_core::{QuotaFor, QuotaKind, State};
use parking_lot::Mutex;
use tokio::time::Instant;

/// By their names in Kafka.
pub const KINDS: [(&str, QuotaKind); 5] = [
    ("producer_byte_rate", QuotaKind::ProduceBytes),
    ("consumer_byte_rate", QuotaKind::FetchBytes),
    ("connection_creation_rate", QuotaKind::Connections),
    ("request_percentage", QuotaKind::RequestTime),
    ("controller_mutation_rate", QuotaKind::Mutations),
];
/// What may come at once after a silence: so many seconds' worth.
const BURST: Duration = Duration::from_secs(1);
/// The same for changes to topics: Kafka's eleven windows.
const BURST_OF_CHANGES: Duration = Duration::from_secs(11);
/// Nobody waits longer at a time: clients have time-outs. What is still owed is asked for the next time.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The same for producers, whose requests the gateway cannot shrink.
const PRODUCE_WAIT_MAX: Duration = Duration::from_secs(300);
/// Debts kept before those that are paid are forgotten.
const DEBTS: usize = 1_024;

/// What was used up, by who shares the quota.
#[derive(Debug, Default)]
pub struct Quotas {
    debts: Mutex<BTreeMap<(QuotaKind, QuotaFor), Debt>>,
}

#[derive(Debug)]
struct Debt {
    /// When it is paid off at `rate`.
    until: Instant,
    rate: f64,
}

impl Debt {
    /// A raised quota pays the remainder off sooner. A lowered one does not extend it.
    fn remaining(&mut self, rate: f64, now: Instant) -> Duration {
        if rate > self.rate && self.until > now {
            self.until = now + (self.until - now).mul_f64(self.rate / rate);
        }
        self.rate = rate;
        self.until.saturating_duration_since(now)
    }
}

/// A client as quotas know it.
#[derive(Clone, Copy, Debug)]
pub struct User<'a> {
    /// As rules name it.
    pub principal: &'a str,
    pub client: &'a str,
}

impl Quotas {
    /// Counts so much of what the quota bounds in a second. Gives how long the client must be left alone.
    pub fn used(&self, state: &State, kind: QuotaKind, user: User<'_>, amount: f64) -> Duration {
        let now = Instant::now();
        // An empty fetch response must report the debt too, or the client would fetch again at once.
        let counts = amount > 0.0 || kind == QuotaKind::FetchBytes;
        let quotas = of(state, kind, user).into_iter().flatten().filter(|_| counts);
        quotas.map(|quota| self.charge(kind, quota, amount, now)).max().unwrap_or_default()
    }

    /// Counts the amount, and returns how long it takes to pay off what was counted before it.
    pub fn reserve(&self, state: &State, kind: QuotaKind, user: User<'_>, amount: f64) -> Duration {
        let (now, quotas) = (Instant::now(), of(state, kind, user));
        let ahead = self.debt(kind, &quotas, now);
        quotas.into_iter().flatten().for_each(|quota| _ = self.charge(kind, quota, amount, now));
        ahead
    }

    /// Reverts [`Quotas::reserve`].
    pub fn refund(&self, state: &State, kind: QuotaKind, user: User<'_>, amount: f64) {
        for quota in of(state, kind, user).into_iter().flatten() {
            let cost = cost(amount, &quota);
            if let Some(debt) = self.debts.lock().get_mut(&(kind, quota.shared_by)) {
                debt.until = debt.until.checked_sub(cost).unwrap_or(debt.until);
            }
        }
    }

    /// How long it takes to pay off everything that was counted.
    pub fn owed(&self, state: &State, kind: QuotaKind, user: User<'_>) -> Duration {
        self.debt(kind, &of(state, kind, user), Instant::now())
    }

    /// The size limit of one response to a consumer: one second of its quota. The first batch can exceed it.
    pub fn response_bytes_max(state: &State, user: User<'_>) -> usize {
        let quotas = of(state, QuotaKind::FetchBytes, user).into_iter().flatten();
        quotas.map(|quota| (quota.rate.get() * BURST.as_secs_f64()).ceil() as usize).min().unwrap_or(usize::MAX)
    }

    /// The same for a Kafka fetch. None: the debt outlasts one throttle time, so the response must carry no records.
    pub fn fetch_bytes_max(&self, state: &State, user: User<'_>) -> Option<usize> {
        (self.owed(state, QuotaKind::FetchBytes, user) < WAIT_MAX).then(|| Self::response_bytes_max(state, user))
    }

    fn debt(&self, kind: QuotaKind, quotas: &[Option<Quota>], now: Instant) -> Duration {
        let remaining = |quota: &Quota| {
            Some(self.debts.lock().get_mut(&(kind, quota.shared_by.clone()))?.remaining(quota.rate.get(), now))
        };
        quotas.iter().flatten().filter_map(remaining).max().unwrap_or_default()
    }

    /// Counts it only for a client that owes nothing. Else gives how long that lasts.
    pub fn take(&self, state: &State, kind: QuotaKind, user: User<'_>, amount: f64) -> Result<(), Duration> {
        let (now, quotas) = (Instant::now(), of(state, kind, user));
        let owed = self.debt(kind, &quotas, now);
        if !owed.is_zero() {
            return Err(owed.min(WAIT_MAX));
        }
        quotas.into_iter().flatten().for_each(|quota| _ = self.charge(kind, quota, amount, now));
        Ok(())
    }

    /// Counts a connection from an address.
    pub fn connected(&self, state: &State, address: &str) -> Duration {
        let Some(rate) = state.connection_quota(address) else { return Duration::ZERO };
        let shared_by = QuotaFor { address: Some(address.to_owned()), ..QuotaFor::NOBODY };
        self.charge(QuotaKind::Connections, Quota { rate, shared_by }, 1.0, Instant::now())
    }

    fn charge(&self, kind: QuotaKind, quota: Quota, used: f64, now: Instant) -> Duration {
        let (cost, rate) = (cost(used, &quota), quota.rate.get());
        let (burst, saved) = match kind {
            QuotaKind::Mutations => (BURST_OF_CHANGES, BURST_OF_CHANGES),
            _ => (BURST, Duration::ZERO),
        };
        let ago = |time: Duration| now.checked_sub(time).unwrap_or(now);
        let mut debts = self.debts.lock();
        if debts.len() > DEBTS {
            debts.retain(|_, debt| debt.until + BURST_OF_CHANGES > now);
        }
        let debt = debts.entry((kind, quota.shared_by)).or_insert_with(|| Debt { until: ago(saved), rate });
        debt.remaining(rate, now);
        // A silence saves up no more than the burst.
        debt.until = debt.until.max(ago(burst)) + cost;
        debt.remaining(rate, now).min(if kind == QuotaKind::ProduceBytes { PRODUCE_WAIT_MAX } else { WAIT_MAX })
    }
}

fn cost(amount: f64, quota: &Quota) -> Duration {
    let cost = Duration::try_from_secs_f64(amount / quota.rate.get()).unwrap_or(Duration::MAX);
    cost.min(Duration::from_secs(3_600))
}

/// The user's own quota, and that of its tenant.
fn of(state: &State, kind: QuotaKind, user: User<'_>) -> [Option<Quota>; 2] {
    let name = user.principal.strip_prefix(USER).unwrap_or(user.principal);
    [state.quota(kind, name, user.client), state.tenant_quota(kind, name)]
}

/// What `work` gives, and for how long it kept a core.
pub async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let (mut work, mut spent) = (std::pin::pin!(work), Duration::ZERO);
    let done = std::future::poll_fn(|context| {
        let began = std::time::Instant::now();
        let polled = work.as_mut().poll(context);
        spent += began.elapsed();
        polled
    });
    let done = done.await;
    (done, spent)
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::Rate;

    use super::*;

    #[test]
    fn a_rate_holds_over_time_and_a_silence_saves_up_a_second() {
        let (quotas, began) = (Quotas::default(), Instant::now() + Duration::from_secs(60));
        let shared_by = QuotaFor { user: Some("ann".to_owned()), ..QuotaFor::NOBODY };
        let quota = Quota { rate: Rate::new(1_000.0).expect("a rate"), shared_by };
        let used = |bytes: u32, at| {
            quotas.charge(QuotaKind::ProduceBytes, quota.clone(), bytes.into(), began + Duration::from_millis(at))
        };
        assert_eq!(used(500, 0), Duration::from_millis(500), "nothing was saved up before the first");
        assert_eq!(used(500, 500), Duration::from_millis(500));
        assert_eq!(used(1_000, 60_000), Duration::ZERO, "a second's worth at once");
        assert_eq!(used(1_000, 60_000), Duration::from_secs(1));
        assert_eq!(used(99_000, 60_000), Duration::from_secs(100), "a producer waits for its whole debt");
        assert_eq!(used(1_000_000, 60_000), PRODUCE_WAIT_MAX);
        let raised = Quota { rate: Rate::new(1_024_000.0).expect("a rate"), ..quota.clone() };
        let remaining = quotas.debt(QuotaKind::ProduceBytes, &[Some(raised)], began + Duration::from_secs(60));
        assert_eq!(remaining, Duration::from_secs(1_100) / 1_024);
    }
}
