//! `esker cluster events`: what has happened lately, the newest last, as in a log.

use anyhow::Result;
use esker_display::events::{Event, list};
use serde_json::json;

use super::{connect, table, top};
use crate::args::Connect;

pub async fn run(connect: &Connect, json: bool) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let events = top::of_newer(list(&admin).await, "does not report events")?;
    match json {
        true => events.iter().rev().for_each(|event| println!("{}", json!(event))),
        false => print!("{}", lines(&events)),
    }
    Ok(())
}

pub fn lines(events: &[Event]) -> String {
    let row = |event: &Event| vec![table::moment(event.at_ms / 1_000 * 1_000), event.kind.clone(), event.what.clone()];
    table::lines(&["TIME", "KIND", "WHAT"], &events.iter().rev().map(row).collect::<Vec<_>>())
}
