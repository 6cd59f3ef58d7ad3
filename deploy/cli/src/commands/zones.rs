//! Zones in the tables of nodes. A cluster without zones has no such column.

use std::collections::BTreeMap;

use esker_client::native::BookieStatus;
use esker_types::{BookieId, Zones};

use super::table;

/// Prints a table with `zones` as its last column, one for each row, if any node has a zone.
pub fn print_table<'a>(head: &[&str], mut rows: Vec<Vec<String>>, zones: impl IntoIterator<Item = &'a str>) {
    let (mut head, zones) = (head.to_vec(), Vec::from_iter(zones));
    if zones.iter().any(|zone| !zone.is_empty()) {
        head.push("ZONE");
        for (row, zone) in rows.iter_mut().zip(zones) {
            row.push(if zone.is_empty() { "-" } else { zone }.to_owned());
        }
    }
    table::print(&head, &rows);
}

/// The line of `cluster status` that says whether acks span zones. None: no bookie has a zone.
pub fn summary(bookies: &[BookieStatus]) -> Option<String> {
    let staying = || bookies.iter().filter(|bookie| bookie.state != "draining");
    let mut live: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for bookie in staying() {
        let (live, all) = live.entry(&bookie.zone).or_default();
        (*live, *all) = (*live + usize::from(bookie.state == "live"), *all + 1);
    }
    live.keys().find(|zone| !zone.is_empty())?;
    let name = |zone: &str| if zone.is_empty() { "no zone".to_owned() } else { zone.to_owned() };
    let parts: Vec<String> = live.iter().map(|(zone, (live, all))| format!("{} {live}/{all}", name(zone))).collect();
    let effect = match Zones::new(staying().map(|b| (BookieId(b.id), b.zone.as_str(), true))).is_enforced() {
        true => "acks span two zones",
        false => "surviving the loss of a zone requires bookies in three",
    };
    Some(format!("live bookies by zone: {}; {effect}", parts.join(", ")))
}
