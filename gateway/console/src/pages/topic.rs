use std::time::Duration;

use askama::Template;
use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use esker_client::native::{
    GatewayInfo, KeyValue, Metadata, MirrorPartition, MirrorTopic, PartitionInfo, SegmentInfo, TopicInfo,
};
use esker_client::{Admin, Start};
use futures_util::{StreamExt, stream};
use serde::Deserialize;

use super::tabs::{self, Tab};
use super::top::Top;
use super::{Pager, render};
use crate::caller::Caller;
use crate::draw::chart::Chart;
use crate::draw::segments::{Bar, bars};
use crate::form::{Form, Params};
use crate::history::Subject;
use crate::segments::newest;
use crate::text::{link, number};
use crate::trouble::Trouble;

const PARTITIONS_MAX: usize = 100;
/// For the ends of one partition: its gateway may be gone, and the rest of the page is of use without them.
const ENDS: Duration = Duration::from_secs(2);

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// None: the first that holds something.
    partition: Option<u32>,
    page: usize,
}

#[derive(Template)]
#[template(path = "topic.html")]
struct Topic {
    top: Top,
    name: String,
    tabs: Vec<Tab>,
    charts: Vec<Chart>,
    partitions: u32,
    /// Set if the topic is or was a mirror.
    mirror: Option<Mirror>,
    settings: Vec<KeyValue>,
    rows: Vec<Row>,
    pager: Pager,
    picked: Picked,
    /// Who could serve the picked partition.
    others: Vec<String>,
}

struct Mirror {
    topic: MirrorTopic,
    /// The picked partition, if its leader responds.
    leader: Option<MirrorPartition>,
}

struct Row {
    index: u32,
    owner: Option<String>,
    /// First offset, and exclusive the last. None: its gateway does not say.
    ends: Option<(i64, i64)>,
    segments: u32,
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

pub async fn show(caller: Caller, Path(name): Path<String>, Params(asked): Params<Asked>) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let (topic, gateways) = described(&admin, &name).await?;
    let index = asked.partition.unwrap_or(first_filled(&topic));
    let pager = Pager::new(asked.page.max(1), topic.partitions.len(), PARTITIONS_MAX);
    let shown = pager.cut(&topic.partitions, PARTITIONS_MAX);
    let rows: Vec<_> = shown.iter().map(|partition| row(&admin, &name, partition, &gateways)).collect();
    let (rows, picked, mirror) = tokio::join!(
        stream::iter(rows).buffered(32).collect(),
        pick(&admin, &topic, index, &gateways),
        mirror(&admin, &name, index)
    );
    let picked = picked?;
    let could =
        |gateway: &&GatewayInfo| gateway.live && !gateway.draining && Some(&gateway.name) != picked.owner.as_ref();
    let others = gateways.iter().filter(could).map(|gateway| gateway.name.clone()).collect();
    let top = Top::of(&caller, "topics").await;
    let partitions = topic.partition_count;
    let charts = Chart::of_traffic(&caller.link.history(Subject::Topic(&name)), "Lag of the slowest group");
    let tabs = tabs::of_topic(&name, "");
    render(&Topic {
        top,
        name,
        tabs,
        charts,
        partitions,
        mirror,
        settings: topic.settings,
        rows,
        pager,
        picked,
        others,
    })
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

async fn row(admin: &Admin, topic: &str, partition: &PartitionInfo, gateways: &[GatewayInfo]) -> Row {
    let (index, owner) = (partition.index, owner(partition, gateways));
    let ends = match owner {
        Some(_) => tokio::time::timeout(ENDS, admin.list_offsets(topic, index, Start::Latest)).await,
        None => Ok(Err(esker_client::Error::Closed)),
    };
    let ends = ends.ok().and_then(Result::ok).map(|ends| (ends.log_start, ends.high_watermark));
    Row { index, owner, ends, segments: partition.segments }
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
            partitions: 1,
            mirror: Some(Mirror { topic, leader: Some(leader) }),
            settings: vec![KeyValue::new(evil(), evil())],
            rows: vec![Row { index: 0, owner: owner.clone(), ends: None, segments: 1 }],
            pager: Pager::new(1, 1, PARTITIONS_MAX),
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
