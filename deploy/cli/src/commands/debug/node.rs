//! The files about one node.

use std::collections::BTreeMap;
use std::io::Read;

use esker_types::Role;
use esker_types::about::{About, LoggedEvent};
use flate2::read::GzDecoder;

use super::pack::Pack;
use crate::commands::table;

/// Nodes asked at once.
pub const AT_ONCE: usize = 16;
/// Of one node.
const METRICS_MAX: u64 = 16 << 20;

/// A node with what it told, or why it told nothing.
pub struct Node {
    pub role: Role,
    pub name: String,
    pub about: Result<About, String>,
}

pub fn add(pack: &mut Pack, nodes: Vec<Node>) {
    let mut processes: BTreeMap<Vec<u8>, String> = BTreeMap::new();
    for Node { role, name, about } in nodes {
        let folder = format!("nodes/{}/{name}", role.as_str());
        let about = match about {
            Ok(about) => about,
            Err(why) => {
                pack.miss(&folder, &why);
                continue;
            }
        };
        let shares = processes.get(&about.process).cloned();
        pack.add(&format!("{folder}/about.txt"), &described(&about, shares.as_deref()));
        pack.add(&format!("{folder}/settings.txt"), &table::settings(about.settings.iter()));
        if shares.is_some() {
            continue;
        }
        pack.add(&format!("{folder}/events.txt"), &events(&about.events));
        match unpacked(&about.metrics) {
            Ok(text) => pack.add(&format!("{folder}/metrics.txt"), &text),
            Err(why) => pack.miss(&format!("{folder}/metrics.txt"), &why),
        }
        processes.insert(about.process, folder);
    }
}

fn described(about: &About, shares: Option<&str>) -> String {
    let mut text = format!("esker: {}\n", about.build);
    if let Some(other) = shares {
        text += &format!("process: that of {other}, which has its events and metrics\n");
    }
    about.machine.iter().fold(text, |text, fact| format!("{text}{}: {}\n", fact.name, fact.value))
}

fn events(events: &[LoggedEvent]) -> String {
    if events.is_empty() {
        return "none since its start\n".to_owned();
    }
    let line = |event: &LoggedEvent| format!("{} {} {}\n", table::moment(event.at_ms), event.level, event.text);
    events.iter().map(line).collect()
}

fn unpacked(metrics: &[u8]) -> Result<String, String> {
    if metrics.is_empty() {
        return Err("the node has too many metrics to send".to_owned());
    }
    let mut text = String::new();
    let read = GzDecoder::new(metrics).take(METRICS_MAX + 1).read_to_string(&mut text);
    match read {
        Ok(bytes) if bytes as u64 <= METRICS_MAX => Ok(text),
        Ok(_) => Err("the node has too many metrics for a bundle".to_owned()),
        Err(error) => Err(format!("they can't be read: {error}")),
    }
}
