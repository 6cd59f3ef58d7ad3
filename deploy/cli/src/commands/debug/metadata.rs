//! What metadata nodes tell when no gateway lives: the cluster as it is written down, and each node by itself. They want the
//! administrator's certificate.

use std::time::Duration;

use anyhow::anyhow;
use esker_metadata_client::{MetadataStore, View};
use esker_metadata_core::{BookieState, State};
use esker_net::{Address, Pool, RpcError};
use esker_types::about::{About, AskAbout};
use esker_types::{ErrorCode, Role, opcode};
use futures_util::stream::{self, StreamExt};
use serde_json::{Map, Value, json};
use tokio_util::sync::CancellationToken;

use super::gateways::{OF_NODES, conditions};
use super::node::{self, AT_ONCE, Node};
use super::pack::Pack;
use super::told;
use crate::args::Quorum;
use crate::commands::{check, quorum};

/// For one question.
const ANSWER: Duration = Duration::from_secs(5);

pub async fn gather(pack: &mut Pack, to: &Quorum) {
    let asked = async { check::by_metadata(to).await.map_err(|why| anyhow!(why)) };
    match pack.within(2 * ANSWER, asked).await {
        Ok(told) => pack.add("check.txt", &conditions(&check::lines(&told))),
        Err(why) => return pack.miss("data from metadata nodes (--metadata, --tls-ca, --tls-cert, --tls-key)", &why),
    }
    let pool = match pack.within(ANSWER, quorum::links(to, &to.metadata, false)).await {
        Ok(pool) => pool,
        Err(why) => return pack.miss("node details", &why),
    };
    let store = match esker_runtime::metadata_client::metadata_store(pool.network(), &to.metadata) {
        Ok(store) => store,
        Err(error) => return pack.miss("node details", &told(error)),
    };
    let view = View::follow(&store, CancellationToken::new());
    let ready = async {
        view.ready().await;
        Ok::<(), anyhow::Error>(())
    };
    let mut nodes: Vec<(Role, String, String)> = Vec::new();
    match pack.within(ANSWER, ready).await {
        Ok(()) => {
            pack.add("cluster.json", &format!("{:#}\n", view.read(cluster)));
            pack.add_lines("nodes.jsonl", view.read(rows).into_iter());
            pack.add_lines("topics.jsonl", view.read(topics).into_iter());
            nodes = view.read(addresses);
        }
        Err(why) => pack.miss("cluster.json, nodes.jsonl, topics.jsonl, bookies and gateways", &why),
    }
    let members = store.members().await;
    match members.is_empty() {
        // Those that were named are there, even if none of them leads.
        true => nodes.extend(to.metadata.iter().map(|address| (Role::Metadata, address.clone(), address.clone()))),
        false => nodes.extend(members.into_iter().map(|member| (Role::Metadata, member.name, member.address))),
    }
    let asked = nodes.into_iter().map(|(role, name, address)| {
        let pool = &pool;
        async move { Node { role, about: ask(pool, role, &address).await, name } }
    });
    let asked = stream::iter(asked).buffered(AT_ONCE).collect::<Vec<Node>>();
    let all = async { Ok::<_, anyhow::Error>(asked.await) };
    match pack.within(OF_NODES, all).await {
        Ok(told) => node::add(pack, told),
        Err(why) => pack.miss("node details", &why),
    }
}

async fn ask(pool: &Pool, role: Role, address: &str) -> Result<About, String> {
    let to: Address = address.parse().map_err(|error| format!("{address}: {error}"))?;
    let ask = AskAbout { metrics: true, events: true };
    pool.ask::<About>(&to, role, opcode::ABOUT, &ask, ANSWER).await.map_err(|error| match error {
        RpcError::Remote(info) if info.error_code() == Some(ErrorCode::UnknownOpcode) => {
            "it runs an older version, which does not report its details: upgrade it".to_owned()
        }
        error => told(error),
    })
}

fn addresses(state: &State) -> Vec<(Role, String, String)> {
    let bookies = state.bookies().filter(|b| b.state != BookieState::Lost);
    let bookies = bookies.map(|b| (Role::Bookie, b.name.clone(), b.address.clone()));
    bookies.chain(state.gateways().map(|g| (Role::Gateway, g.name.clone(), g.addresses.internal.clone()))).collect()
}

fn cluster(state: &State) -> Value {
    let summary = state.summary();
    json!({ "cluster_id": summary.cluster.map(|id| id.to_string()), "version": state.cluster().map(|c| c.version),
        "revision": summary.revision, "topics": summary.topics, "partitions": summary.partitions,
        "ownerless": summary.ownerless, "degraded_segments": state.wanting_copies() })
}

fn rows(state: &State) -> Vec<Value> {
    let lives = |session: Option<esker_types::SessionId>| session.is_some_and(|id| state.session(id).is_some());
    let gateways = state.gateways().map(|g| {
        json!({ "name": g.name, "addresses": g.addresses.quic, "kafka": g.addresses.kafka, "zone": g.zone,
            "live": lives(g.session), "draining": g.draining, "version": g.version })
    });
    let bookies = state.bookies().map(|b| {
        let shown = match b.state {
            BookieState::Live if !lives(b.session) => "gone".to_owned(),
            other => format!("{other:?}").to_lowercase(),
        };
        json!({ "name": b.name, "address": b.address, "zone": b.zone, "state": shown, "disk_total": b.disk_total,
            "disk_free": b.disk_total.saturating_sub(b.disk_used), "version": b.version })
    });
    gateways.chain(bookies).collect()
}

fn topics(state: &State) -> Vec<Value> {
    let topics = state.topics().map(|topic| {
        let shown = state.describe_topic(topic);
        let settings: Map<String, Value> =
            shown.into_iter().filter(|s| !s.is_idle()).map(|s| (s.name.to_owned(), s.value.into())).collect();
        json!({ "name": topic.name, "internal": topic.internal, "partitions": topic.partitions.len(), "settings": settings })
    });
    topics.collect()
}
