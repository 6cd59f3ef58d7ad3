use askama::Template;
use axum::response::Response;
use esker_client::native::{Bill, BillRow, Usage};
use esker_display::{bill, text};

use super::render;
use super::sheet::{Cell, Listing, Table};
use super::top::Top;
use crate::caller::Caller;
use crate::form::Params;
use crate::trouble::Trouble;

#[derive(Template)]
#[template(path = "costs.html")]
struct Costs<'a> {
    top: Top,
    bill: &'a Bill,
    table: Table,
}

pub async fn show(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let (bill, usage) = tokio::join!(caller.link.bill(), caller.link.glance(async |link| link.usage().await));
    let mut bill = bill?.as_ref().clone();
    bill::merge_internal(&mut bill);
    let mut columns =
        vec!["Topic", "Disks, all replicas", "Offloaded", "Bucket, compressed", "Bucket requests", "Cross-zone"];
    if bill.prices.is_some() {
        columns.insert(1, "Per month");
    }
    let rows = bill.rows.iter().map(|row| cells(&bill, row, usage.as_deref())).collect();
    let table = Table::sorted("/costs", &listing, "topic", &columns, rows);
    render(&Costs { top: Top::of(&caller, "costs").await, bill: &bill, table })
}

fn cells(bill: &Bill, row: &BillRow, usage: Option<&Usage>) -> Vec<Cell> {
    let (name, of) = (bill::name(row), &row.amounts);
    let to = match name {
        bill::INTERNAL => Some("/topics?internal=true&q=__".to_owned()),
        "(deleted topics)" => Some("/deleted-topics".to_owned()),
        _ => (!name.starts_with('(')).then(|| format!("/topics/{}", text::link(name))),
    };
    let used = usage.map_or(&[][..], |usage| &usage.rows);
    let offloaded =
        used.binary_search_by(|used| used.name.name.as_str().cmp(name)).ok().map(|at| used[at].object_bytes);
    let millionths = bill.prices.as_ref().map_or(0, |prices| (prices.costs(of).total() * 1e6) as u64);
    let [disks, bucket, requests, zones] = bill::items(bill, of);
    let mut cells = vec![Cell { to, ..Cell::text(name) }];
    cells.extend(bill::total(bill, of).map(|total| Cell::ranked(total, millionths)));
    cells.extend([
        Cell::ranked(disks, of.disk_bytes),
        Cell::figure(offloaded, text::bytes),
        Cell::ranked(bucket, of.bucket_bytes),
        Cell::ranked(requests, of.bucket_writes.saturating_add(of.bucket_reads)),
        Cell::ranked(zones, of.cross_zone_bytes),
    ]);
    cells
}
