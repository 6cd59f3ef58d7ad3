//! Creates, configures and deletes topics.

use std::time::Duration;

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use esker_display::text::{link, meaning};
use esker_types::{ByteCount, Interval};

use super::sheet::{Field, Listing, Panel, Sheet, rejected};
use super::{render, see_other, tabs};
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::trouble::Trouble;

/// Starts the name of a field that holds a topic config.
const CONFIG: &str = "config.";

pub async fn new_topic(caller: Caller) -> Result<Response, Trouble> {
    render(&creation(&caller).await)
}

async fn creation(caller: &Caller) -> Sheet {
    let config = |key: &str, label: &str| Field::text(&format!("{CONFIG}{key}"), label).placeholder("default");
    let policies = [
        ("", "default (delete)"),
        ("delete", "delete"),
        ("compact", "compact"),
        ("compact,delete", "compact and delete"),
    ];
    let panel = Panel::new("New topic", "/create-topic", "Create topic").fields([
        Field::text("name", "Name").required().hint("Letters, digits, '.', '_' and '-'."),
        Field::text("partitions", "Partitions")
            .placeholder("default")
            .hint("You can add more later, but not remove any."),
        config("esker.write.quorum", "Replication factor").hint("The number of bookies that store each record."),
        Field::select(&format!("{CONFIG}cleanup.policy"), "Cleanup policy", &policies),
        config("retention.ms", "Retention time").hint("For example 7d or 12h. -1 keeps records forever."),
        config("retention.bytes", "Retention size").hint("Per partition, for example 50GiB. -1 is unlimited."),
        Field::area("configs", "Other configs").placeholder("max.message.bytes=4MiB").hint("One KEY=VALUE per line."),
    ]);
    Sheet::new(caller, "topics", "Create a topic").await.under("Topics", "/topics").panel(panel)
}

pub async fn create(caller: Caller, Extension(form): Extension<Form>) -> Result<Response, Trouble> {
    let created = async {
        let partitions = if form.is_on("partitions") { partition_count(&form)? } else { 0 };
        let configs = changed_configs(&form)?;
        let configs: Vec<(&str, &str)> = configs.iter().map(|(key, value)| (*key, value.as_str())).collect();
        Ok::<_, Trouble>(caller.link.client.admin().create_topic(form.text("name"), partitions, &configs).await?)
    };
    match created.await {
        Ok(_) => {
            caller.link.refresh_lists();
            Ok(see_other(&format!("/topics/{}", link(form.text("name")))))
        }
        Err(trouble) => rejected(trouble, &form, async { Ok(creation(&caller).await) }).await,
    }
}

pub async fn show(
    caller: Caller,
    Path(topic): Path<String>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    let notices = [
        ("configs", "The configs are saved."),
        ("unchanged", "No config was changed."),
        ("partitions", "The partitions are added."),
    ];
    render(&settings(&caller, &topic).await?.done(&listing.done, &notices))
}

async fn settings(caller: &Caller, topic: &str) -> Result<Sheet, Trouble> {
    let described = caller.link.client.admin().describe_topic(topic).await?;
    let path = format!("/topics/{}", link(topic));
    let sheet = Sheet::new(caller, "topics", topic).await.under("Topics", "/topics");
    let mut sheet = sheet.tabs(tabs::of_topic(topic, "/settings"));
    if described.settings.is_empty() {
        sheet = sheet.intro("To see the configs, you need the DescribeConfigs permission on this topic.");
    } else {
        let overrides = super::topic::overrides(&caller.link.client.admin(), &described).await.unwrap_or_default();
        let fields = described.settings.iter().map(|pair| {
            let field = Field::text(&format!("{CONFIG}{}", pair.key), &pair.key);
            Field {
                is_changed: overrides.contains(&pair.key),
                ..field.current(&pair.value).hint(meaning(&pair.key, &pair.value))
            }
        });
        let intro = "Clear a value to restore its default. Times and sizes accept units, such as 7d or 1GiB. A shorter \
                     retention deletes records: see Deletions.";
        let other = Field::area("configs", "Other configs").hint("One KEY=VALUE per line.");
        let panel = Panel::new("Configs", format!("{path}/settings"), "Save configs");
        sheet = sheet.panel(panel.intro(intro).in_rows().fields(fields).fields([other]));
    }
    let count = Field::text("partitions", "Partition count").value(described.partition_count.to_string()).required();
    let partitions = Panel::new("Partitions", format!("{path}/partitions"), "Add partitions")
        .intro("Partitions cannot be removed. Adding some changes the partition to which a key is written.")
        .fields([count]);
    let delete = Panel::new("Delete the topic", format!("{path}/delete"), "Delete topic")
        .intro(
            "Its producers and consumers fail at once. You can undelete it only if the cluster has a grace period \
             (esker.topic.undelete.ms): 24 hours in a new cluster, but 0 in some upgraded ones.",
        )
        .fields([Field::text("confirm", "Type the topic's name to confirm").required()])
        .dangerous();
    Ok(sheet.panel(partitions).panel(delete))
}

pub async fn configure(
    caller: Caller,
    Path(topic): Path<String>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let configs = match changed_configs(&form) {
        Ok(configs) => configs,
        Err(trouble) => return rejected(trouble, &form, settings(&caller, &topic)).await,
    };
    if configs.is_empty() {
        return Ok(back(&topic, "unchanged"));
    }
    let (reset, set): (Vec<_>, Vec<_>) =
        configs.iter().map(|(key, value)| (*key, value.as_str())).partition(|(_, value)| value.is_empty());
    let reset: Vec<&str> = reset.iter().map(|(key, _)| *key).collect();
    match caller.link.client.admin().alter_topic(&topic, 0, &set, &reset).await {
        Ok(_) => Ok(back(&topic, "configs")),
        Err(error) => rejected(error.into(), &form, settings(&caller, &topic)).await,
    }
}

pub async fn add_partitions(
    caller: Caller,
    Path(topic): Path<String>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let altered = async {
        Ok::<_, Trouble>(caller.link.client.admin().alter_topic(&topic, partition_count(&form)?, &[], &[]).await?)
    };
    match altered.await {
        Ok(_) => Ok(back(&topic, "partitions")),
        Err(trouble) => rejected(trouble, &form, settings(&caller, &topic)).await,
    }
}

pub async fn delete(
    caller: Caller,
    Path(topic): Path<String>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let deleted = match form.text("confirm") == topic {
        true => caller.link.client.admin().delete_topic(&topic).await.map_err(Trouble::from),
        false => Err(Trouble::bad(format!("the topic was not deleted: type {topic} to confirm"))),
    };
    match deleted {
        Ok(_) => {
            caller.link.refresh_lists();
            Ok(see_other("/deleted-topics?done=deleted"))
        }
        Err(trouble) => rejected(trouble, &form, settings(&caller, &topic)).await,
    }
}

fn back(topic: &str, done: &str) -> Response {
    see_other(&format!("/topics/{}/settings?done={done}", link(topic)))
}

fn partition_count(form: &Form) -> Result<u32, Trouble> {
    let text = form.text("partitions");
    let count = text.parse::<u32>().ok().filter(|count| *count > 0);
    count.ok_or_else(|| Trouble::bad(format!("the partition count must be a whole number from 1, not {text:?}")))
}

/// The edited fields, then the lines of "Other configs".
pub fn changed_configs(form: &Form) -> Result<Vec<(&str, String)>, Trouble> {
    // More than a topic has, and few enough to look each one up.
    let names = form.pairs().filter(|(name, _)| name.starts_with(CONFIG)).take(200);
    let mut changed: Vec<_> =
        names.filter_map(|(name, _)| Some((&name[CONFIG.len()..], form.changed(name)?))).collect();
    for line in form.text("configs").lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (key, value) = line.split_once('=').ok_or_else(|| Trouble::bad(format!("{line:?} is not KEY=VALUE")))?;
        changed.push((key.trim(), value.trim()));
    }
    Ok(changed.into_iter().map(|(key, value)| (key, with_units(key, value))).collect())
}

/// Converts `7d` and `1GiB` to the plain numbers of topic configs. The gateway validates everything else.
fn with_units(key: &str, value: &str) -> String {
    let number = match key.rsplit('.').next() {
        Some("ms") => value.parse::<Interval>().ok().map(|time| Duration::from(time).as_millis().to_string()),
        Some("bytes") => value.parse::<ByteCount>().ok().map(|size| size.0.to_string()),
        _ => None,
    };
    number.unwrap_or_else(|| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_accept_units() {
        for (key, typed, sent) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "5000", "5000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "", ""),
            ("retention.bytes", "1GiB", "1073741824"),
            ("retention.bytes", "-1", "-1"),
            ("retention.bytes", "", ""),
            ("retention.bytes", "7d", "7d"),
            ("cleanup.policy", "1h", "1h"),
        ] {
            assert_eq!(with_units(key, typed), sent, "{key}={typed}");
        }
    }
}
