//! The deletions of a topic's records.

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use esker_client::native::{Deletion, UndeleteRecords};
use esker_display::text::{link, number, second};

use super::sheet::{Cell, Field, Listing, Panel, Sheet, Table, rejected};
use super::{render, see_other, tabs};
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::trouble::Trouble;

const NOTICES: [(&str, &str); 3] = [
    ("undeleted", "The records are undeleted. Consumer groups and subscriptions keep their positions."),
    ("unchanged", "There were no records to undelete."),
    ("acknowledged", "The deletions are acknowledged."),
];

pub async fn show(
    caller: Caller,
    Path(topic): Path<String>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    render(&sheet(&caller, &topic, &listing).await?)
}

async fn sheet(caller: &Caller, topic: &str, listing: &Listing) -> Result<Sheet, Trouble> {
    let mut listed = caller.link.client.admin().deletions(topic).await?;
    listed.entries.sort_by_key(|entry| std::cmp::Reverse(entry.last_ms));
    let path = |page: &str| format!("/topics/{}/{page}", link(topic));
    let columns = &["Cause", "Partition", "Offsets", "By", "Last", "Can be undeleted"];
    let table = Table::list(&path("deletions"), listing, "deletion", columns, listed.entries.iter().map(row));
    let sheet = Sheet::new(caller, "topics", topic).await.under("Topics", "/topics");
    let mut sheet = sheet.tabs(tabs::of_topic(topic, "/deletions")).table(table).done(&listing.done, &NOTICES);
    if let Some(at) = listed.compaction_starts_ms.filter(|_| listing.done.is_empty()) {
        sheet = sheet.notice(
            format!("Compaction starts at {} and cannot be undone.", second(at)),
            "Settings",
            path("settings"),
        );
    }
    if listed.entries.iter().any(|entry| entry.undeletable_from.is_some()) {
        let panel = Panel::new("Undelete records", path("undelete-records"), "Undelete records")
            .intro("Restores the records of all partitions at their offsets. Correct the topic's retention first.")
            .fields([Field::check("skip", "Leave out the records that retention would delete again")]);
        sheet = sheet.panel(panel);
    }
    if listed.entries.iter().any(|entry| entry.unacknowledged) {
        let panel = Panel::new("Acknowledge", path("deletions"), "Acknowledge deletions");
        sheet = sheet.panel(panel.intro("Ends the alerts for the highlighted entries. They stay in this list."));
    }
    Ok(sheet)
}

fn row(entry: &Deletion) -> Vec<Cell> {
    let optional = |text: Option<String>| Cell::text(text.unwrap_or_default());
    let from = entry.undeletable_from.map(|from| format!("from {} ", number(from))).unwrap_or_default();
    let offsets = entry.partition.map(|_| format!("{} to {}", number(entry.from), number(entry.to.saturating_sub(1))));
    vec![
        Cell::badge(&entry.cause, if entry.unacknowledged { "warn" } else { "" }),
        optional(entry.partition.map(|index| index.to_string())),
        Cell::ranked(offsets.unwrap_or_default(), entry.from),
        Cell::text(entry.origin()),
        optional((entry.last_ms > 0).then(|| second(entry.last_ms))),
        Cell::text(
            entry
                .undeletable_until_ms
                .map_or_else(|| "no".to_owned(), |until| format!("{from}until {}", second(until))),
        ),
    ]
}

pub async fn undelete(
    caller: Caller,
    Path(topic): Path<String>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let mut request = UndeleteRecords::new(&topic);
    request.skip_expired = form.is_on("skip");
    match caller.link.client.admin().undelete_records(&request).await {
        Ok(undeleted) => Ok(done(&topic, if undeleted.partitions > 0 { "undeleted" } else { "unchanged" })),
        Err(error) => rejected(error.into(), &form, sheet(&caller, &topic, &Listing::default())).await,
    }
}

pub async fn acknowledge(caller: Caller, Path(topic): Path<String>) -> Result<Response, Trouble> {
    caller.link.client.admin().acknowledge_deletions(&topic).await?;
    Ok(done(&topic, "acknowledged"))
}

fn done(topic: &str, notice: &str) -> Response {
    see_other(&format!("/topics/{}/deletions?done={notice}", link(topic)))
}
