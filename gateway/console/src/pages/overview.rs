use askama::Template;
use axum::response::Response;
use esker_client::native::ClusterStatus;
use esker_display::text;

use super::meter::{Figure, figures};
use super::render;
use super::top::Top;
use crate::caller::Caller;
use crate::draw::chart::Chart;
use crate::draw::cluster::{self, Stage};
use crate::history::Subject;
use crate::link::Topic;
use crate::trouble::Trouble;

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    top: Top,
    /// None: this user may not see the cluster as a whole.
    picture: Option<Picture>,
    figures: Vec<Figure>,
    charts: Vec<Chart>,
}

struct Picture {
    gateways: Stage,
    bookies: Stage,
    metadata: Stage,
    /// Without Esker's own.
    topics: usize,
    partitions: u64,
    /// Gateways also lead those of internal and deleted topics.
    other_partitions: u64,
    ownerless: u64,
    bookie_bytes: String,
    object_bytes: String,
    come: Flow,
    to_bookies: Flow,
    to_bucket: Flow,
}

/// An arrow between two places.
struct Flow {
    /// 1: nothing moves.
    width: u32,
    word: String,
}

pub async fn show(caller: Caller) -> Result<Response, Trouble> {
    let (status, (figures, come)) = tokio::join!(caller.link.status(), figures(&caller.link));
    let picture = match status {
        Ok(status) => Some(Picture::of(&status, &caller.link.topics().await?, come, caller.link.growth())),
        Err(error) if error.code() == Some(esker_client::ErrorCode::NotAuthorized) => None,
        Err(error) => return Err(error.into()),
    };
    let charts = Chart::of_traffic(&caller.link.history(Subject::Cluster), "Highest lag in a topic");
    render(&Overview { top: Top::of(&caller, "overview").await, picture, figures, charts })
}

impl Picture {
    fn of(
        status: &ClusterStatus,
        topics: &[Topic],
        come: Option<u64>,
        (to_bookies, to_bucket): (Option<u64>, Option<u64>),
    ) -> Self {
        let grows = |pace: u64| format!("grows by {}/s", text::bytes(pace));
        let flow = |pace: Option<u64>, word: String| Flow { width: cluster::width(pace), word };
        // Where bookies let go of as much as they take, the bucket shows that something comes.
        let come = come.filter(|pace| *pace > 0).or(to_bookies.max(to_bucket));
        let (quiet, full) = ("idle".to_owned(), "replicating".to_owned());

        let topics = topics.iter().filter(|topic| !topic.internal);
        let partitions = topics.clone().map(|topic| u64::from(topic.partitions)).sum();
        let led: u64 = status.gateways.iter().map(|gateway| gateway.partitions).sum();
        Self {
            gateways: cluster::gateways(status),
            bookies: cluster::bookies(status),
            metadata: cluster::metadata(status),
            topics: topics.count(),
            partitions,
            other_partitions: (led + status.ownerless).saturating_sub(partitions),
            ownerless: status.ownerless,
            bookie_bytes: text::bytes(status.bookie_bytes),
            object_bytes: text::bytes(status.object_bytes),
            come: flow(come, if come.is_some() { "producing".to_owned() } else { quiet.clone() }),
            to_bookies: flow(come, to_bookies.map(grows).unwrap_or(if come.is_some() { full } else { quiet.clone() })),
            to_bucket: flow(to_bucket, to_bucket.map_or(quiet, grows)),
        }
    }
}
