//! The traffic of this gateway with other zones.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use esker_bookie_client::Directory;
use esker_metadata_client::View;
use esker_metadata_core::State;
use esker_net::Address;
use esker_types::{BookieId, PartitionId};
use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;

use super::series::{Family, OTHER};

const SENT: Family = Family {
    name: "zone_sent_bytes",
    help: "Bytes of record batches that this gateway sent to the bookies or consumers of a zone",
    labels: ["zone", "to"],
};
/// Clients may name any: more and longer ones are told together.
const ZONES_MAX: usize = 256;
const NAME_MAX: usize = 128;

#[derive(Default)]
pub struct Zones {
    /// Empty: none.
    own: String,
    to_bookies: Sent,
    to_readers: Sent,
    /// Bytes that crossed zones since the last count, apart from replication and clients.
    crossed: Mutex<HashMap<PartitionId, u64>>,
    /// Staged bytes that are not yet deducted from replication.
    omitted: Mutex<HashMap<(PartitionId, BookieId), u64>>,
}

/// Counts the reads from bookies of other zones.
pub struct CountingDirectory(pub View, pub Arc<Zones>);

impl Directory for CountingDirectory {
    fn address(&self, bookie: BookieId) -> Option<Address> {
        self.0.address(bookie)
    }

    fn on_read(&self, bookie: BookieId, partition: PartitionId, bytes: usize) {
        if self.0.read(|state| state.bookie(bookie).is_some_and(|bookie| self.1.is_afar(&bookie.zone))) {
            self.1.crossed(partition, bytes);
        }
    }
}

#[derive(Default)]
struct Sent(Mutex<BTreeMap<String, u64>>);

impl Zones {
    pub fn new(own: &str) -> Self {
        Self { own: own.to_owned(), ..Self::default() }
    }

    /// Where either end names no zone, no border is known to be crossed.
    pub fn is_afar(&self, zone: &str) -> bool {
        !zone.is_empty() && !self.own.is_empty() && zone != self.own
    }

    /// Empty: none.
    pub fn own(&self) -> &str {
        &self.own
    }

    pub fn crossed(&self, partition: PartitionId, bytes: usize) {
        *self.crossed.lock().entry(partition).or_default() += bytes as u64;
    }

    pub fn omitted(&self, partition: PartitionId, bookie: BookieId, bytes: u64) {
        *self.omitted.lock().entry((partition, bookie)).or_default() += bytes;
    }

    /// Drops the remainders of batches that were never acknowledged.
    pub(super) fn forget_omitted(&self, state: &State) {
        self.omitted.lock().retain(|(partition, _), bytes| *bytes > 0 && state.partition(*partition).is_some());
    }

    pub(super) fn take_crossed(&self) -> HashMap<PartitionId, u64> {
        std::mem::take(&mut self.crossed.lock())
    }

    /// The part of the clients that are in another zone, if they are spread evenly over the zones of the gateways.
    pub(super) fn remote_clients(&self, state: &State) -> f64 {
        let zones = state.gateways().filter(|gateway| gateway.session.is_some()).map(|gateway| &gateway.zone);
        let others = zones.filter(|zone| self.is_afar(zone)).collect::<BTreeSet<_>>().len() as f64;
        others / (others + 1.0)
    }

    pub fn sent_to_reader(&self, zone: &str, bytes: u64) {
        self.to_readers.add(zone, bytes);
    }

    /// `bytes` went to each bookie of the partition's newest segment. Gives how many left this zone.
    pub(super) fn copied(&self, state: &State, partition: PartitionId, bytes: u64) -> u64 {
        let mut afar = 0;
        for bookie in state.newest_bookies(partition) {
            let mut bytes = bytes;
            if let Some(omitted) = self.omitted.lock().get_mut(&(partition, bookie.id)) {
                (bytes, *omitted) = (bytes.saturating_sub(*omitted), omitted.saturating_sub(bytes));
            }
            self.to_bookies.add(&bookie.zone, bytes);
            afar += if self.is_afar(&bookie.zone) { bytes } else { 0 };
        }
        afar
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut totals = Vec::new();
        for (to, sent) in [("bookies", &self.to_bookies), ("readers", &self.to_readers)] {
            totals.extend(sent.0.lock().iter().map(|(zone, bytes)| ((zone.clone(), to), *bytes)));
        }
        SENT.encode_totals(encoder, totals)
    }
}

impl Sent {
    fn add(&self, zone: &str, bytes: u64) {
        if zone.is_empty() || bytes == 0 {
            return;
        }
        let mut zones = self.0.lock();
        if let Some(total) = zones.get_mut(zone) {
            *total += bytes;
            return;
        }
        let has_room = zones.len() < ZONES_MAX && zone.len() <= NAME_MAX;
        *zones.entry(if has_room { zone } else { OTHER }.to_owned()).or_default() += bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_can_not_make_series_without_end() {
        let zones = Zones::new("a");
        (0..10_000).for_each(|n| zones.sent_to_reader(&format!("rack-{n}"), 1));
        let sent = zones.to_readers.0.lock();
        assert_eq!((sent.len(), sent.values().sum()), (ZONES_MAX + 1, 10_000));
        assert_eq!(["a", "b", ""].map(|zone| zones.is_afar(zone)), [false, true, false]);
        assert!(!Zones::new("").is_afar("b"));
    }
}
