//! A bill as the console and the command line show it.

use std::time::Duration;

use esker_client::native::{Amounts, Bill, BillRow, GROUP_TOPIC, TRANSACTION_TOPIC};
use esker_types::condition::Spoken;
use serde_json::{Value, json};

use crate::text;

pub const INTERNAL: &str = "(internal topics)";

/// Why sizes differ from those in the list of topics.
pub const SIZES: &str = "Disks count all replicas, and the bucket counts objects after compression. The list of topics counts one replica, as produced.";

/// Replaces the rows of Esker's own topics with their sum, and sorts the bill.
pub fn merge_internal(bill: &mut Bill) {
    let is_internal = |name: &str| name.starts_with("__esker_") || name == GROUP_TOPIC || name == TRANSACTION_TOPIC;
    let sum = bill.rows.extract_if(.., |row| is_internal(&row.topic)).map(|row| row.amounts).reduce(|a, b| a + b);
    bill.rows.extend(sum.map(|amounts| BillRow { topic: INTERNAL.to_owned(), amounts }));
    sort(bill);
}

/// The dearest first; without prices the largest.
pub fn sort(bill: &mut Bill) {
    let weight = |row: &BillRow| match &bill.prices {
        Some(prices) => prices.costs(&row.amounts).total(),
        None => row.amounts.disk_bytes as f64 + row.amounts.bucket_bytes as f64,
    };
    bill.rows.sort_by(|a, b| weight(b).total_cmp(&weight(a)));
}

/// No topic's name has brackets.
pub fn name(row: &BillRow) -> &str {
    if row.topic.is_empty() { "(shared)" } else { &row.topic }
}

/// What all of it comes to, and how sure that is.
pub fn headline(bill: &Bill) -> String {
    let basis =
        format!("at current sizes and the rate of the last {}", Spoken(Duration::from_secs(bill.measured_seconds)));
    match total(bill, &bill.sum()) {
        Some(total) => format!("{total} a month, {basis}"),
        None => format!("A month's amounts, {basis}. To see costs, set [gateway.prices] on the gateways"),
    }
}

/// `1,234.50 USD`. None: there are no prices.
pub fn total(bill: &Bill, of: &Amounts) -> Option<String> {
    let prices = bill.prices.as_ref()?;
    Some(format!("{} {}", money(prices.costs(of).total()), text::on_a_line(&prices.currency)).trim_end().to_owned())
}

/// Disks, bucket, requests and zones crossed: `0.24 (3.0 GiB)`, or the amount alone.
pub fn items(bill: &Bill, of: &Amounts) -> [String; 4] {
    let requests = text::number(of.bucket_writes.saturating_add(of.bucket_reads));
    let amounts =
        [text::bytes(of.disk_bytes), text::bytes(of.bucket_bytes), requests, text::bytes(of.cross_zone_bytes)];
    let Some(costs) = bill.prices.as_ref().map(|prices| prices.costs(of)) else { return amounts };
    let costs = [costs.disks, costs.bucket, costs.requests, costs.zones];
    std::array::from_fn(|item| format!("{} ({})", money(costs[item]), amounts[item]))
}

pub fn document(bill: &Bill, row: &BillRow) -> Value {
    let of = &row.amounts;
    let costs = bill.prices.as_ref().map(|prices| {
        let costs = prices.costs(of);
        json!({ "currency": prices.currency, "disks": costs.disks, "bucket": costs.bucket, "requests": costs.requests,
            "zones": costs.zones, "total": costs.total() })
    });
    json!({ "topic": (!row.topic.is_empty()).then_some(&row.topic), "disk_bytes": of.disk_bytes,
        "bucket_bytes": of.bucket_bytes, "bucket_writes": of.bucket_writes, "bucket_reads": of.bucket_reads,
        "cross_zone_bytes": of.cross_zone_bytes, "measured_seconds": bill.measured_seconds, "costs": costs })
}

fn money(sum: f64) -> String {
    let cents = (sum * 100.0).round() as u64;
    format!("{}.{:02}", text::number(cents / 100), cents % 100)
}

#[cfg(test)]
mod tests {
    use esker_client::native::Prices;

    use super::*;

    #[test]
    fn prices_decide_the_order_and_without_them_no_money_is_shown() {
        let row = |topic: &str, disk: u64, bucket: u64| BillRow {
            topic: topic.to_owned(),
            amounts: Amounts { disk_bytes: disk << 30, bucket_bytes: bucket << 30, ..Amounts::default() },
        };
        let mut bill =
            Bill { rows: vec![row("hot", 100, 0), row("cold", 0, 500)], measured_seconds: 600, ..Bill::default() };
        sort(&mut bill);
        assert_eq!(items(&bill, &bill.rows[0].amounts), ["0 B", "500.0 GiB", "0", "0 B"]);
        assert_eq!(document(&bill, &bill.rows[0])["costs"], Value::Null);
        let currency = "EUR".to_owned();
        bill.prices = Some(Prices { currency, disk_gib_month: 10.0, bucket_gib_month: 0.0101, ..Prices::default() });
        sort(&mut bill);
        assert_eq!(items(&bill, &bill.rows[0].amounts)[0], "1,000.00 (100.0 GiB)");
        assert_eq!(headline(&bill), "1,005.05 EUR a month, at current sizes and the rate of the last 10 min");
    }
}
