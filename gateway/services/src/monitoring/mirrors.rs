//! The conditions of the mirror topics that this gateway leads.

use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::conditions::{Code, Finding};
use esker_metadata_core::mirror::MirrorState;

/// A mirror that runs sends a request at least this often.
const SILENT_AFTER: Duration = Duration::from_secs(30);

pub fn findings(gateway: &Gateway) -> Vec<Finding> {
    let (now, node) = (gateway.clock.now(), &gateway.config.node_name);
    let (mut silent, mut stopped, mut promoting) = (Vec::new(), Vec::new(), Vec::new());
    gateway.cluster.view.read(|state| {
        for record in state.mirrored_partitions() {
            let Some(handle) = gateway.storage.handles.get(record.id) else { continue };
            let Some(mirror) = record.mirror_state().filter(|mirror| mirror.accepts_mirror()) else { continue };
            let Some(topic) = state.live_topic(record.topic) else { continue };
            let name = || format!("{}/{}", topic.name, record.index);
            if mirror == MirrorState::Promoting {
                promoting.push(name());
            }
            match handle.mirror_report.lock().as_deref().filter(|report| now.since(report.heard) < SILENT_AFTER) {
                None => silent.push(name()),
                Some(report) if report.stopped.is_empty() => {}
                Some(report) => stopped.push(format!("{} ({})", name(), report.stopped)),
            }
        }
    });
    let all = [
        (Code::PromotionStuck, promoting, "the promotion has not finished for"),
        (Code::MirrorStopped, stopped, "the mirror has stopped copying"),
        (Code::MirrorSilent, silent, "no mirror is connected to"),
    ];
    let finding = |(code, partitions, what): (Code, Vec<String>, &str)| {
        let first = partitions.iter().min()?;
        let more = if partitions.len() > 1 { format!(" and {} more", partitions.len() - 1) } else { String::new() };
        Some(Finding::new(code, node, format!("{what} {first}{more} on {node}")))
    };
    all.into_iter().filter_map(finding).collect()
}
