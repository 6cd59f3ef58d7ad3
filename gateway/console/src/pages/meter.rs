//! The figures that an operator wants first: traffic, the worst lag, what crosses zones, and money.

use std::sync::Arc;

use esker_client::native::{Bill, GroupInfo, Usage};
use esker_display::{bill, text};
use esker_types::usage::Flow;

use crate::link::Link;

pub struct Figure {
    pub title: &'static str,
    pub value: String,
    /// The words of a link, and where it leads.
    pub more: String,
    pub to: String,
}

/// Those that are known in time, and the bytes that come in a second.
pub async fn figures(link: &Arc<Link>) -> (Vec<Figure>, Option<u64>) {
    let (usage, groups, bill) = tokio::join!(
        link.glance(async |link| link.usage().await),
        link.glance(async |link| link.groups().await),
        link.glance(async |link| link.bill().await),
    );
    let figures = [usage.as_deref().map(traffic), groups.and_then(|groups| lag(&groups)), bill.as_deref().map(month)];
    (figures.into_iter().flatten().collect(), usage.map(|usage| sum(&usage).bytes_in))
}

fn sum(usage: &Usage) -> Flow {
    usage.rows.iter().fold(Flow::default(), |sum, row| sum + row.flow)
}

fn traffic(usage: &Usage) -> Figure {
    let sum = sum(usage);
    let busiest = usage.rows.iter().filter(|row| !row.flow.is_none()).max_by_key(|row| row.flow.bytes());
    let (more, to) = match busiest.map(|row| &row.name.name) {
        Some(topic) => (format!("most of it for {topic}"), format!("/topics/{}", text::link(topic))),
        None => ("by topic".to_owned(), "/topics".to_owned()),
    };
    let value = format!("{}/s in, {}/s out", text::bytes(sum.bytes_in), text::bytes(sum.bytes_out));
    Figure { title: "Traffic", value, more, to }
}

fn lag(groups: &[GroupInfo]) -> Option<Figure> {
    let known = groups.iter().filter_map(|group| Some((group.lag_seconds?, group.lag_records?, &group.name)));
    let (seconds, records, name) = known.max()?;
    let value = format!("{}, {}", text::spoken(seconds), text::count(records, "record"));
    Some(Figure {
        title: "Highest lag of a group",
        value,
        more: format!("group {name}"),
        to: format!("/group?name={}", text::link(name)),
    })
}

fn month(bill: &Bill) -> Figure {
    let (title, sum) = ("Monthly estimate", bill.sum());
    let across = format!("{} across zones", text::bytes(sum.cross_zone_bytes));
    let (value, more) = match bill::total(bill, &sum) {
        Some(total) => (total, format!("with {across}")),
        None => (across, "no prices are set".to_owned()),
    };
    Figure { title, value, more, to: "/costs".to_owned() }
}
