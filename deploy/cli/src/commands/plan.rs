//! `esker cluster plan`: which partitions will move to another gateway, and why.

use anyhow::{Result, bail};
use esker_types::ErrorCode;
use esker_types::load::{Plan, PlanGateway, Traffic};
use serde_json::json;

use super::{connect, table};
use crate::args::Connect;

pub async fn run(to: &Connect, as_json: bool) -> Result<()> {
    let plan = match connect::connect(to).await?.admin().plan().await {
        Ok(plan) => plan,
        Err(error) if error.code() == Some(ErrorCode::UnknownOpcode) => {
            bail!("the gateway runs an older version, which does not report a plan: upgrade it")
        }
        Err(error) => return Err(error.into()),
    };
    match as_json {
        true => println!("{}", document(&plan)),
        false => print(&plan),
    }
    Ok(())
}

fn document(plan: &Plan) -> serde_json::Value {
    let gateways = plan.gateways.iter().map(|gateway| {
        let PlanGateway { name, partitions, busy_permille, traffic, draining } = gateway;
        let Traffic { bytes_in, bytes_out, requests } = traffic.unwrap_or_default();
        json!({ "name": name, "partitions": partitions, "busy": busy_permille.map(|n| f64::from(n) / 1_000.0),
            "bytes_in_per_second": bytes_in, "bytes_out_per_second": bytes_out, "requests_per_second": requests,
            "draining": draining })
    });
    let moves = plan.moves.iter().map(|step| {
        json!({ "topic": step.topic, "partition": step.partition, "from": step.from, "to": step.to, "why": step.why })
    });
    json!({ "by_load": plan.by_load, "basis": plan.basis, "gateways": gateways.collect::<Vec<_>>(),
        "moves": moves.collect::<Vec<_>>(), "notes": plan.notes, "moved_for_load_in_the_last_minute": plan.moved_lately })
}

fn print(plan: &Plan) {
    println!("{}\n", plan.basis);
    let rows = plan.gateways.iter().map(|gateway| {
        let Traffic { bytes_in, bytes_out, requests } = gateway.traffic.unwrap_or_default();
        let busy = gateway.busy_permille.map_or_else(|| "-".to_owned(), |n| format!("{:.0} %", f64::from(n) / 10.0));
        let name = if gateway.draining { format!("{} (leaving)", gateway.name) } else { gateway.name.clone() };
        let rate = |bytes| format!("{}/s", table::bytes(bytes));
        vec![name, gateway.partitions.to_string(), busy, rate(bytes_in), rate(bytes_out), requests.to_string()]
    });
    table::print(&["GATEWAY", "PARTITIONS", "BUSY", "IN", "OUT", "REQUESTS/S"], &rows.collect::<Vec<_>>());
    println!("");
    for step in &plan.moves {
        println!("{}/{} moves from {} to {}: {}", step.topic, step.partition, step.from, step.to, step.why);
    }
    if plan.moves.is_empty() {
        println!("nothing moves");
    }
    plan.notes.iter().for_each(|note| println!("{note}"));
}
