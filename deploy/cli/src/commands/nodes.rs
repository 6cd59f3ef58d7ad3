//! `esker bookie`, `esker gateway` and `esker node`: looking after the nodes of a running cluster.

use anyhow::{Result, anyhow};
use esker_client::native::{BookieStatus, GatewayStatus};
use serde_json::{Value, json};

use super::{connect, drain, force_close, table, top, zones};
use crate::args::{BookieAdmin, GatewayAdmin, NodeAdmin};

pub async fn bookie(command: BookieAdmin) -> Result<()> {
    match command {
        BookieAdmin::List { connect, output } => {
            let status = connect::connect(&connect).await?.admin().cluster_status().await?;
            let mut rows = Vec::new();
            for b in &status.bookies {
                if output.json {
                    println!("{}", bookie_document(b));
                }
                rows.push(vec![
                    b.id.to_string(),
                    b.name.clone(),
                    b.address.clone(),
                    b.state.clone(),
                    b.segments.to_string(),
                    told(b.disk_total).map_or_else(dash, |total| table::bytes(total.saturating_sub(b.disk_used))),
                    told(b.version.into()).map_or_else(dash, |version| version.to_string()),
                    b.full_in_seconds.map_or_else(dash, esker_display::text::spoken),
                ]);
            }
            if !output.json {
                let head = ["ID", "NAME", "ADDRESS", "STATE", "SEGMENTS", "FREE", "VERSION", "FULL-IN"];
                zones::print_table(&head, rows, status.bookies.iter().map(|b| b.zone.as_str()));
            }
        }
        BookieAdmin::Drain { id, undo, wait, dry_run, force, connect, output } => {
            let admin = connect::connect(&connect).await?.admin();
            let status = admin.cluster_status().await?;
            // By number or by name.
            let known = status.bookies.iter().find(|b| b.name == id || b.id.to_string() == id);
            let name = &known.ok_or_else(|| anyhow!("no bookie {id}; `esker bookie list` shows them"))?.name;
            if dry_run {
                return drain::preview(&admin, name, force, &output).await;
            }
            if !undo {
                drain::plan(&admin, name, force).await?;
            }
            let drained = admin.drain_bookie(name, undo).await?;
            match (undo, drained.remaining) {
                _ if wait => drain::wait(&admin, name, drained, &output).await?,
                _ if output.json => println!("{}", json!({ "bookie": name, "remaining": drained.remaining })),
                (true, _) => eprintln!("{name} accepts new segments again"),
                (false, 0) => eprintln!("{name} is drained and can be stopped"),
                (false, left) => eprintln!(
                    "{name} is draining; {left} segments are still to be re-replicated: `esker bookie drain {name} --wait` \
                     ends when it can be stopped"
                ),
            }
        }
        BookieAdmin::Replace { name, force, connect } => {
            let replaced = connect::connect(&connect).await?.admin().replace_bookie(&name, force).await;
            top::of_newer(replaced, "cannot replace a disk (set bookie.new-instance = true on the bookie instead)")?;
            eprintln!(
                "the disk of {name} is declared lost: start the bookie with an empty disk, and its segments are \
                 re-replicated"
            );
        }
        BookieAdmin::ForceClose { partition, yes, connect, output } => {
            force_close::run(&partition, yes, &connect, &output).await?;
        }
    }
    Ok(())
}

pub fn bookie_document(b: &BookieStatus) -> Value {
    json!({ "id": b.id, "name": b.name, "address": b.address, "zone": b.zone, "state": b.state, "segments": b.segments,
        "disk_total": told(b.disk_total), "disk_free": told(b.disk_total).map(|total| total.saturating_sub(b.disk_used)),
        "version": told(b.version.into()), "full_in_seconds": b.full_in_seconds })
}

pub fn gateway_document(g: &GatewayStatus) -> Value {
    json!({ "id": g.id, "name": g.name, "addresses": g.addresses, "kafka": g.kafka, "zone": g.zone,
        "state": gateway_state(g), "partitions": g.partitions, "version": told(g.version.into()) })
}

fn gateway_state(g: &GatewayStatus) -> &'static str {
    match (g.live, g.draining) {
        (false, _) => "down",
        (true, true) => "draining",
        (true, false) => "live",
    }
}

/// 0 is what a gateway of an older version says.
fn told(number: u64) -> Option<u64> {
    Some(number).filter(|number| *number > 0)
}

fn dash() -> String {
    "-".to_owned()
}

/// `esker node`.
pub async fn forget(command: NodeAdmin) -> Result<()> {
    let NodeAdmin::Forget { name, connect, output } = command;
    connect::connect(&connect).await?.admin().forget_node(&name).await?;
    match output.json {
        true => println!("{}", json!({ "forgotten": name })),
        false => eprintln!("{name} is forgotten; if it is started again, it joins as a new node"),
    }
    Ok(())
}

pub async fn gateway(command: GatewayAdmin) -> Result<()> {
    match command {
        GatewayAdmin::List { connect, output } => {
            let status = connect::connect(&connect).await?.admin().cluster_status().await?;
            let mut rows = Vec::new();
            for g in &status.gateways {
                if output.json {
                    println!("{}", gateway_document(g));
                }
                rows.push(vec![
                    g.id.to_string(),
                    g.name.clone(),
                    g.addresses.join(" "),
                    g.kafka.clone(),
                    gateway_state(g).to_owned(),
                    g.partitions.to_string(),
                    told(g.version.into()).map_or_else(dash, |version| version.to_string()),
                ]);
            }
            if !output.json {
                let head = ["ID", "NAME", "ADDRESSES", "KAFKA", "STATE", "PARTITIONS", "VERSION"];
                zones::print_table(&head, rows, status.gateways.iter().map(|g| g.zone.as_str()));
            }
        }
        GatewayAdmin::Drain { name, undo, connect } => {
            let drained = connect::connect(&connect).await?.admin().drain_gateway(&name, undo).await?;
            match undo {
                true => eprintln!("{name} accepts partitions again"),
                false => eprintln!("{name} is draining; it still leads {} partitions", drained.remaining),
            }
        }
    }
    Ok(())
}
