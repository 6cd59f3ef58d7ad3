//! Bytes that this gateway sends into each zone: copies to bookies, and records to readers that name theirs (`client.rack`).

use std::collections::BTreeMap;
use std::fmt;

use esker_metadata_core::State;
use esker_types::PartitionId;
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

    pub fn sent_to_reader(&self, zone: &str, bytes: u64) {
        self.to_readers.add(zone, bytes);
    }

    /// `bytes` went to each bookie of the partition's newest segment. Gives how many left this zone.
    pub(super) fn copied(&self, state: &State, partition: PartitionId, bytes: u64) -> u64 {
        let open = state.partition(partition).and_then(|record| Some(&record.open.as_ref()?.members));
        let members = open.or_else(|| Some(&state.chain(partition).next_back()?.members));
        let mut afar = 0;
        for bookie in members.into_iter().flatten().filter_map(|member| state.bookie(member.bookie)) {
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
