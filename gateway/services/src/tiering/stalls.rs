//! Reports the partitions whose offload or compaction keeps failing.

use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::State;
use esker_metadata_core::conditions::Failures;
use esker_types::PartitionId;

/// Replaces what `job` has reported before.
pub(super) fn report(gateway: &Gateway, job: &'static str, failures: &Failures<PartitionId>) {
    let named = |id: &PartitionId| gateway.cluster.view.read(|state| name(state, *id));
    let (timeout, node) = (gateway.config.stall_timeout.0, &gateway.config.node_name);
    gateway.telemetry.board.look(job, failures.findings(gateway.clock.now(), timeout, node, named));
}

/// `orders/3`
pub(super) fn name(state: &State, partition: PartitionId) -> String {
    let named = state.partition(partition).and_then(|record| Some((state.topic(record.topic)?, record.index)));
    named.map_or_else(|| format!("partition {partition}"), |(topic, index)| format!("{}/{index}", topic.name))
}
