//! `esker_topic_stored_bytes`: what topics take up, by tier. Each gateway tells it of the partitions that it owns, so that the sum over
//! all gateways is that of the cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use esker_metadata_client::View;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;

use crate::storage::partition::Handles;
use crate::telemetry::usage::{Family, largest};

const STORED: Family = Family {
    name: "topic_stored_bytes",
    help: "Size of the partitions that this gateway leads: one replica on bookies, and the bucket before compression",
    labels: ["topic", "tier"],
};
const TIERS: [&str; 2] = ["bookies", "bucket"];

struct Sizes {
    view: View,
    handles: Arc<Handles>,
}

/// They are added up whenever metrics are read.
pub fn register(view: View, handles: Arc<Handles>, registry: &mut Registry) {
    registry.sub_registry_with_prefix("esker").register_collector(Box::new(Sizes { view, handles }));
}

impl fmt::Debug for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sizes")
    }
}

impl Collector for Sizes {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut topics = BTreeMap::new();
        for handle in self.handles.all() {
            // One look each: updates of the metadata need not wait for all of them.
            let sizes = self.view.read(|state| {
                let stored = state.stored(state.partition(handle.id)?);
                Some([stored.on_bookies.saturating_add(handle.open_bytes()), stored.in_objects])
            });
            let [bookies, objects] = topics.entry(handle.topic).or_insert([0u64; 2]);
            for (sum, size) in [bookies, objects].into_iter().zip(sizes.into_iter().flatten()) {
                *sum = sum.saturating_add(size);
            }
        }
        let named = self.view.read(|state| {
            let named = topics.into_iter().filter_map(|(id, sizes)| Some((state.live_topic(id)?.name.clone(), sizes)));
            named.collect::<Vec<_>>()
        });
        let sizes = named.into_iter().flat_map(|(name, sizes)| {
            let of_tier = move |(tier, size)| ((name.clone(), tier), size);
            TIERS.into_iter().zip(sizes).filter(|(_, size)| *size > 0).map(of_tier)
        });
        STORED.encode_sizes(&mut encoder, largest(sizes.collect()))
    }
}
