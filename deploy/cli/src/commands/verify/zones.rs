//! Checks that the cluster can survive the loss of a zone.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use esker_client::native::{BookieStatus, SegmentInfo};

use super::report::Outcome;

const ZONES_MIN: usize = 3;

fn zones(bookies: &[BookieStatus]) -> BTreeSet<&str> {
    bookies.iter().filter(|bookie| bookie.state == "live").map(|bookie| bookie.zone.as_str()).collect()
}

pub fn of_bookies(bookies: &[BookieStatus]) -> Outcome {
    let zones = zones(bookies);
    let names = Vec::from_iter(zones.iter().copied()).join(", ");
    if zones.contains("") {
        let unset = bookies.iter().filter(|bookie| bookie.zone.is_empty()).map(|bookie| bookie.name.as_str());
        Outcome::Warning(format!("bookie.zone is not set on {}", Vec::from_iter(unset).join(", ")))
    } else if zones.len() < ZONES_MIN {
        Outcome::Warning(format!(
            "live bookies are only in [{names}]: surviving the loss of a zone requires {ZONES_MIN} zones"
        ))
    } else {
        Outcome::Passed(names)
    }
}

/// Fails if one zone holds an ack quorum of a segment although there are enough zones.
pub fn of_segments(bookies: &[BookieStatus], segments: &[SegmentInfo]) -> Result<Outcome> {
    let zones = zones(bookies);
    if zones.len() < ZONES_MIN || zones.contains("") {
        return Ok(Outcome::Skipped(format!("requires {ZONES_MIN} zones, and a zone on every bookie")));
    }
    for segment in segments {
        let replicas = |zone: &str| {
            bookies.iter().filter(|bookie| bookie.zone == zone && segment.bookies.contains(&bookie.name)).count()
        };
        if let Some(zone) = zones.iter().find(|zone| replicas(zone) >= segment.ack_quorum.max(1) as usize) {
            let (members, quorum) = (segment.bookies.join(", "), segment.ack_quorum);
            bail!("zone {zone} alone can acknowledge a record: a segment is on {members}, with ack quorum {quorum}");
        }
    }
    Ok(Outcome::Passed("every acknowledgement requires two zones".to_owned()))
}
