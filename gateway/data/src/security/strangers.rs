//! Connections of whom nobody knows yet who they are. However many there are, they may not keep others from logging in: where too many
//! wait, those go that have waited longest.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// At once in a gateway, and from one address.
const ALL: usize = 1_024;
const BY_ADDRESS: usize = 64;
/// So long everybody may take: all clients of a network may come back at once, and many can share an address.
const GRACE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub struct Strangers {
    waiting: Arc<Mutex<Waiting>>,
}

#[derive(Debug, Default)]
struct Waiting {
    by_address: BTreeMap<IpAddr, VecDeque<Place>>,
    count: usize,
    next: u64,
}

#[derive(Clone, Debug)]
struct Place {
    number: u64,
    since: Instant,
    gone: CancellationToken,
}

/// One of them, until it is dropped.
#[derive(Debug)]
pub struct Stranger {
    all: Strangers,
    address: IpAddr,
    number: u64,
    gone: CancellationToken,
}

impl Strangers {
    pub fn enter(&self, address: IpAddr) -> Stranger {
        self.enter_at(address, Instant::now())
    }

    fn enter_at(&self, address: IpAddr, now: Instant) -> Stranger {
        let (address, gone) = (address.to_canonical(), CancellationToken::new());
        let mut waiting = self.waiting.lock();
        waiting.next += 1;
        waiting.count += 1;
        let number = waiting.next;
        let place = Place { number, since: now, gone: gone.clone() };
        waiting.by_address.entry(address).or_default().push_back(place);
        waiting.relieve(address, now);
        Stranger { all: self.clone(), address, number, gone }
    }

    /// There was no room for somebody from this address.
    pub fn relieve(&self, address: IpAddr) {
        self.waiting.lock().relieve(address.to_canonical(), Instant::now());
    }
}

impl Waiting {
    fn relieve(&mut self, address: IpAddr, now: Instant) {
        while self.by_address.get(&address).is_some_and(|here| here.len() > BY_ADDRESS) && self.displace(address, now) {
        }
        while self.count > ALL {
            let most = self.by_address.iter().max_by_key(|(_, here)| here.len()).map(|(address, _)| *address);
            if !most.is_some_and(|most| self.displace(most, now)) {
                return;
            }
        }
    }

    /// False: whoever waits there came just now.
    fn displace(&mut self, address: IpAddr, now: Instant) -> bool {
        let first = self.by_address.get(&address).and_then(|here| here.front());
        let Some(place) = first.filter(|place| now.saturating_duration_since(place.since) >= GRACE).cloned() else {
            return false;
        };
        place.gone.cancel();
        self.forget(address, place.number);
        true
    }

    fn forget(&mut self, address: IpAddr, number: u64) {
        let Some(here) = self.by_address.get_mut(&address) else { return };
        // They leave about in the order in which they came.
        if let Some(at) = here.iter().position(|place| place.number == number) {
            here.remove(at);
            self.count -= 1;
        }
        if here.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

impl Stranger {
    /// Resolves when its place is needed.
    pub async fn displaced(&self) {
        self.gone.cancelled().await;
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        self.all.waiting.lock().forget(self.address, self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(n: u32) -> IpAddr {
        IpAddr::V4(std::net::Ipv4Addr::from_bits(n))
    }

    fn gone(strangers: &[Stranger]) -> usize {
        strangers.iter().filter(|stranger| stranger.gone.is_cancelled()).count()
    }

    #[test]
    fn whoever_waits_longest_where_most_wait_makes_room() {
        let (all, began) = (Strangers::default(), Instant::now());
        let many: Vec<Stranger> = (0..1_000).map(|_| all.enter_at(address(1), began)).collect();
        assert_eq!(gone(&many), 0, "they may all be honest");
        let next = all.enter_at(address(1), began + GRACE);
        assert_eq!((gone(&many), gone(&[next])), (1_000 + 1 - BY_ADDRESS, 0));

        let few: Vec<Stranger> = (0..20).map(|_| all.enter_at(address(2), began)).collect();
        let spread: Vec<Stranger> = (0..2 * ALL as u32).map(|n| all.enter_at(address(3 + n / 50), began)).collect();
        all.enter_at(address(9_999), began + GRACE);
        assert_eq!(gone(&few), 0, "the many go before the few");
        assert!(all.waiting.lock().count <= ALL && gone(&spread) > 0);
        drop((many, few, spread));
        let waiting = all.waiting.lock();
        assert_eq!((waiting.count, waiting.by_address.len()), (0, 0));
    }
}
