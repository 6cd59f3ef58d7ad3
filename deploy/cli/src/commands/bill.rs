//! `esker cluster bill`: what each topic costs in a month.

use anyhow::Result;
use esker_client::native::BillRow;
use esker_display::bill::{SIZES, document, headline, items, merge_internal, name, sort, total};

use super::{connect, table, top};
use crate::args::Connect;

pub async fn run(connect: &Connect, json: bool) -> Result<()> {
    let told = connect::connect(connect).await?.admin().bill().await;
    let mut bill = top::of_newer(told, "cannot estimate costs")?;
    bill.silent.iter().for_each(|gateway| eprintln!("{}", top::missing(gateway)));
    sort(&mut bill);
    if json {
        bill.rows.iter().for_each(|row| println!("{}", document(&bill, row)));
        return Ok(());
    }
    merge_internal(&mut bill);
    let line = |row: &BillRow| {
        let total = total(&bill, &row.amounts).unwrap_or_else(|| "-".to_owned());
        [name(row).to_owned(), total].into_iter().chain(items(&bill, &row.amounts)).collect()
    };
    println!("{}\n", headline(&bill));
    let lines: Vec<Vec<String>> = bill.rows.iter().map(line).collect();
    table::print(&["TOPIC", "MONTH", "DISKS", "BUCKET", "REQUESTS", "CROSS-ZONE"], &lines);
    eprintln!("\n{SIZES}");
    Ok(())
}
