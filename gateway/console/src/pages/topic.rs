use std::time::Duration;

use askama::Template;
use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use esker_client::native::{
    GatewayInfo, KeyValue, Metadata, MirrorPartition, MirrorTopic, PartitionInfo, SegmentInfo, TopicInfo,
};
use esker_client::{Admin, Start};
use esker_display::text::{link, meaning, number};
use serde::Deserialize;

use super::render;
use super::sheet::{Cell, Listing, Table};
use super::tabs::{self, Tab};
use super::top::Top;
use crate::caller::Caller;
use crate::draw::chart::Chart;
use crate::draw::segments::{Bar, bars};
use crate::form::{Form, Params};
use crate::gather::gather;
use crate::history::Subject;
use crate::segments::newest;
use crate::trouble::Trouble;

/// For one request to a leader. It may be down, and the rest of the page is useful without it.
const ENDS: Duration = Duration::from_secs(2);
const CONFIG_COLUMNS: [&str; 4] = ["Config", "Value", "Source", "Meaning"];

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// None: the first that holds something.
    partition: Option<u32>,
}

#[derive(Template)]
#[template(path = "topic.html")]
struct Topic {
    top: Top,
    name: String,
    tabs: Vec<Tab>,
    charts: Vec<Chart>,
    /// Set if the topic is or was a mirror.
    mirror: Option<Mirror>,
    configs: Table,
    partitions: Table,
    picked: Picked,
    /// Who could serve the picked partition.
    others: Vec<String>,
}

struct Mirror {
    topic: MirrorTopic,
    /// The picked partition, if its leader responds.
    leader: Option<MirrorPartition>,
}

/// The partition whose segments are drawn.
struct Picked {
    index: u32,
    owner: Option<String>,
    segments: Vec<SegmentInfo>,
    bars: Vec<Bar>,
    /// There are older ones than those shown.
    older: bool,
}

pub async fn show(
    caller: Caller,
    Path(name): Path<String>,
    Params(asked): Params<Asked>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let (topic, gateways) = described(&admin, &name).await?;
    let index = asked.partition.unwrap_or(first_filled(&topic));
    let (rows, overrides, picked, mirror) = tokio::join!(
        partition_rows(&admin, &topic, index, &gateways, &listing),
        overrides(&admin, &topic),
        pick(&admin, &topic, index, &gateways),
        mirror(&admin, &name, index)
    );
    let picked = picked?;
    let could =
        |gateway: &&GatewayInfo| gateway.live && !gateway.draining && Some(&gateway.name) != picked.owner.as_ref();
    let others = gateways.iter().filter(could).map(|gateway| gateway.name.clone()).collect();
    let top = Top::of(&caller, "topics").await;
    let url = format!("/topics/{}?partition={index}", link(&name));
    let columns = ["Partition", "Leader", "First offset", "Next offset", "Segments"];
    let partitions = Table::sorted(&url, &listing, "partition", &columns, rows);
    let configs = Table::sorted(&url, &listing, "config", &CONFIG_COLUMNS, config_rows(topic.settings, overrides));
    let charts = Chart::of_traffic(&caller.link.history(Subject::Topic(&name)), "Lag of the slowest consumer");
    let tabs = tabs::of_topic(&name, "");
    render(&Topic { top, name, tabs, charts, partitions, mirror, configs, picked, others })
}

/// What somebody sees who has chosen no partition.
fn first_filled(topic: &TopicInfo) -> u32 {
    topic.partitions.iter().find(|partition| partition.segments > 0).map_or(0, |partition| partition.index)
}

/// One topic with its settings, and all gateways.
async fn described(admin: &Admin, name: &str) -> Result<(TopicInfo, Vec<GatewayInfo>), Trouble> {
    let Metadata { mut topics, gateways, .. } = admin.metadata(&[name], true).await?;
    match topics.pop().filter(|topic| topic.error == 0) {
        Some(topic) => Ok((topic, gateways)),
        // The one question that says what is wrong with a name.
        None => Ok((admin.describe_topic(name).await?, gateways)),
    }
}

fn owner(partition: &PartitionInfo, gateways: &[GatewayInfo]) -> Option<String> {
    gateways.iter().find(|gateway| gateway.id == partition.owner).map(|gateway| gateway.name.clone())
}

async fn partition_rows(
    admin: &Admin,
    topic: &TopicInfo,
    picked: u32,
    gateways: &[GatewayInfo],
    listing: &Listing,
) -> Vec<Vec<Cell>> {
    let needed = Table::needed(listing, topic.partitions.len());
    let requests =
        topic.partitions[needed.clone()].iter().map(|partition| ends(admin, &topic.name, partition)).collect();
    let all = gather(requests).await;
    let url = format!("/topics/{}?sort={}&page={}", link(&topic.name), link(&listing.sort), listing.page);
    let row = |(at, partition): (usize, &PartitionInfo)| {
        let (first, next) = at.checked_sub(needed.start).and_then(|at| all.get(at)?.flatten()).unzip();
        let index = partition.index;
        vec![
            Cell { is_current: index == picked, ..Cell::link(index.to_string(), format!("{url}&partition={index}")) },
            owner(partition, gateways).map_or_else(|| Cell::badge("none", "bad"), Cell::text),
            Cell::figure(first, number),
            Cell::figure(next, number),
            Cell::number(partition.segments),
        ]
    };
    topic.partitions.iter().enumerate().map(row).collect()
}

/// The log start and the high watermark.
async fn ends(admin: &Admin, topic: &str, partition: &PartitionInfo) -> Option<(i64, i64)> {
    let index = (partition.owner != 0).then_some(partition.index)?;
    admin.list_offsets(topic, index, Start::Latest).await.ok().map(|ends| (ends.log_start, ends.high_watermark))
}

/// The configs that are set on the topic. None: the user may not see them, or the gateway is too old.
pub async fn overrides(admin: &Admin, topic: &TopicInfo) -> Option<Vec<String>> {
    // A producer without DescribeConfigs sees one config.
    if topic.settings.len() > 1 { admin.topic_overrides(&topic.name).await.ok() } else { None }
}

/// The changed configs come first.
fn config_rows(mut configs: Vec<KeyValue>, overrides: Option<Vec<String>>) -> Vec<Vec<Cell>> {
    let is_default = |config: &KeyValue| overrides.as_ref().map(|names| !names.contains(&config.key));
    configs.sort_by_key(is_default);
    let row = |config: &KeyValue| {
        let source = match is_default(config) {
            Some(false) => Cell::badge("changed", "changed"),
            Some(true) => Cell::text("default"),
            None => Cell::text(""),
        };
        vec![
            Cell::text(&config.key),
            Cell::text(&config.value),
            source,
            Cell::text(meaning(&config.key, &config.value)),
        ]
    };
    configs.iter().map(row).collect()
}

async fn mirror(admin: &Admin, name: &str, index: u32) -> Option<Mirror> {
    let topic = tokio::time::timeout(ENDS, admin.mirror(name)).await.ok()?.ok()??;
    let leader = tokio::time::timeout(ENDS, admin.describe_mirror(name, index)).await;
    Some(Mirror { topic, leader: leader.ok().and_then(Result::ok) })
}

impl Mirror {
    /// The state of the picked partition, as the end of a sentence.
    fn progress(&self) -> String {
        let Some(leader) = &self.leader else { return "its leader does not respond".to_owned() };
        match (leader.mirrored_to, leader.source_end) {
            (Some(end), _) => format!("the records below offset {} were mirrored", number(end)),
            _ if !leader.stopped.is_empty() => format!("stopped: {}", leader.stopped),
            (None, Some(end)) => {
                let (lag, ago) = (end.saturating_sub(leader.end).max(0), leader.reported_ms_ago() / 1_000);
                format!("{} offsets behind the source, as reported {ago} s ago", number(lag))
            }
            (None, None) => "no mirror has reported to its leader".to_owned(),
        }
    }
}

async fn pick(admin: &Admin, topic: &TopicInfo, index: u32, gateways: &[GatewayInfo]) -> Result<Picked, Trouble> {
    let missing = || Trouble::not_found(format!("topic {} has no partition {index}", topic.name));
    let partition = topic.partitions.iter().find(|partition| partition.index == index).ok_or_else(missing)?;
    let (segments, older) = newest(admin, &topic.name, index).await?;
    Ok(Picked { index, owner: owner(partition, gateways), bars: bars(&segments), segments, older })
}

impl Picked {
    /// Where the drawing begins and ends. Only its leader knows the end of an open segment.
    fn span(&self) -> Option<(i64, String)> {
        let (first, last) = (self.segments.first()?, self.segments.last()?);
        Some((first.base_offset, if last.end_offset < 0 { "newest".to_owned() } else { number(last.end_offset) }))
    }

    fn has_lost(&self) -> bool {
        self.bars.iter().any(|bar| bar.state == "lost")
    }
}

fn place(segment: &SegmentInfo) -> String {
    match (segment.bookies.is_empty(), segment.in_objects) {
        (false, false) => segment.bookies.join(", "),
        (false, true) => format!("{}, bucket", segment.bookies.join(", ")),
        (true, true) => "bucket".to_owned(),
        (true, false) => "nowhere".to_owned(),
    }
}

#[derive(Template)]
#[template(path = "done.html")]
struct Moved {
    top: Top,
    title: String,
    said: String,
    back: String,
    word: &'static str,
}

pub async fn move_partition(
    caller: Caller,
    Path(topic): Path<String>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let partition = form.need("partition")?.parse::<u32>().map_err(|_| Trouble::bad("there is no such partition"))?;
    let moved = caller.link.client.admin().move_partition(&topic, partition, form.need("to")?).await?;
    let pause = moved.pause_us as f64 / 1e3;
    let said = format!(
        "{} is now the leader, in place of {}. Nothing was copied; writes paused for {pause:.1} ms, and clients \
         follow automatically.",
        moved.to, moved.from
    );
    let top = Top::of(&caller, "topics").await;
    let back = format!("/topics/{}?partition={partition}", link(&topic));
    render(&Moved {
        top,
        title: format!("Partition {partition} of {topic} has moved"),
        said,
        back,
        word: "Back to the topic",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::top::Health;

    /// Gateways take no such setting today; nothing here relies on that.
    #[test]
    fn names_and_settings_of_others_stay_text() {
        let evil = || "<img src=x onerror=alert(1)>\"'".to_owned();
        let owner = Some(evil());
        let segment = SegmentInfo { bookies: vec![evil()], ..SegmentInfo::default() };
        let (mut topic, mut leader) = (MirrorTopic::default(), MirrorPartition::default());
        (topic.source.cluster_id, leader.stopped) = (evil(), evil());
        let page = Topic {
            top: Top { page: "topics", health: Health::new("ok", evil()), user: Some(evil()), token: evil() },
            name: evil(),
            tabs: tabs::of_topic(&evil(), ""),
            charts: Vec::new(),
            partitions: Table::plain("partition", &["Leader"], vec![vec![Cell::link(evil(), evil())]]),
            mirror: Some(Mirror { topic, leader: Some(leader) }),
            configs: Table::plain("config", &CONFIG_COLUMNS, config_rows(vec![KeyValue::new(evil(), evil())], None)),
            picked: Picked {
                index: 0,
                owner,
                bars: bars(std::slice::from_ref(&segment)),
                segments: vec![segment],
                older: false,
            },
            others: vec![evil()],
        };
        let html = page.render().expect("a page");
        assert!(html.matches("&lt;img src=x onerror=alert(1)&gt;&quot;&#39;").count() >= 12);
        assert!(!html.contains("<img src=x") && !html.contains("alert(1)>"));
    }
}
