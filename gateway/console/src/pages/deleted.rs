//! Deleted topics in their grace period.

use axum::Extension;
use axum::response::Response;
use esker_client::UndeleteOptions;
use esker_client::native::DeletedTopic;
use esker_display::text::{link, second};
use esker_types::TopicId;
use serde::Deserialize;

use super::sheet::{Cell, Field, Listing, Panel, Sheet, Table, rejected};
use super::{render, see_other, tabs};
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::trouble::Trouble;

#[derive(Deserialize)]
pub struct Which {
    name: String,
    /// Several deleted topics can have the same name.
    id: String,
}

impl Which {
    fn url(&self) -> String {
        format!("/undelete?name={}&id={}", link(&self.name), link(&self.id))
    }
}

pub async fn show(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let deleted = caller.link.client.admin().deleted_topics().await?;
    let row = |topic: DeletedTopic| {
        let id = TopicId::from_slice(&topic.id).unwrap_or_default().to_string();
        vec![
            Cell::text(&topic.name),
            Cell::number(topic.partitions),
            Cell::text(second(topic.deleted_ms)),
            Cell::text(second(topic.purge_ms)),
            Cell::button("Undelete", topic.name.clone(), Which { name: topic.name, id }.url()),
        ]
    };
    let columns = &["Topic", "Partitions", "Deleted", "Purged at", "Action"];
    let table = Table::list("/deleted-topics", &listing, "deleted topic", columns, deleted.into_iter().rev().map(row));
    let sheet = Sheet::new(&caller, "topics", "Topics").await.tabs(tabs::of_topics("/deleted-topics"));
    let sheet =
        sheet.intro("Until it is purged, a deleted topic can be restored with its records, configs and offsets.");
    render(
        &sheet
            .done(
                &listing.done,
                &[("deleted", "The topic is deleted. If it is not listed here, it was purged at once.")],
            )
            .table(table),
    )
}

pub async fn confirm(caller: Caller, Params(which): Params<Which>) -> Result<Response, Trouble> {
    render(&confirmation(&caller, &which).await)
}

async fn confirmation(caller: &Caller, which: &Which) -> Sheet {
    let hint = "Under another name, the topic does not get the committed offsets of its consumer groups.";
    let name = Field::text("as", "Restore as").value(&which.name).required().hint(hint);
    let sheet = Sheet::new(caller, "topics", format!("Undelete {}", which.name)).await;
    let sheet = sheet.under("Topics", "/topics").under("Deleted", "/deleted-topics");
    sheet.panel(Panel::new("Restore the topic", which.url(), "Undelete topic").fields([name]))
}

pub async fn undelete(
    caller: Caller,
    Params(which): Params<Which>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let id = which.id.parse::<TopicId>().map_err(|error| Trouble::bad(error.to_string()))?;
    let name = if form.is_on("as") { form.text("as") } else { which.name.as_str() };
    let options = UndeleteOptions::default().id(&id.0).rename(name);
    match caller.link.client.admin().undelete_topic(&which.name, options).await {
        Ok(_) => {
            caller.link.refresh_lists();
            Ok(see_other(&format!("/topics/{}", link(name))))
        }
        Err(error) => rejected(error.into(), &form, async { Ok(confirmation(&caller, &which).await) }).await,
    }
}
