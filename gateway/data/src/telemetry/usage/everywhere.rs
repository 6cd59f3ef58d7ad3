//! What passes through all gateways together. They are asked when somebody wants to know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_metadata_client::View;
use esker_metadata_core::State;
use esker_net::{Address, Pool};
use esker_types::consumed::{AskConsumed, Consumed, ToldConsumed};
use esker_types::usage::{AskUsage, ClientName, Flow, ToldUsage};
use esker_types::{PartitionId, Role, TopicId, opcode};
use futures_util::stream::{self, StreamExt};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Usage;

/// A gateway that is silent for longer tells nothing.
const PATIENCE: Duration = Duration::from_secs(1);
/// Whoever asks all the time costs them no more.
const FRESH: Duration = Duration::from_secs(1);
/// Gateways asked at once.
const PARALLEL: usize = 32;

pub struct Everywhere {
    pool: Pool,
    view: View,
    usage: Arc<Usage>,
    /// This gateway's name.
    me: String,
    /// The newest answers, by partition and by client.
    last: [Mutex<Option<Answer>>; 2],
}

/// With the time of it.
type Answer = (Instant, Arc<Seen>);

/// Either partitions or clients, as was asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    pub partitions: BTreeMap<PartitionId, Flow>,
    pub clients: BTreeMap<ClientName, Flow>,
    /// Records that the slowest group or subscription of each topic is behind.
    pub lags: BTreeMap<String, u64>,
    /// By topic and subscription.
    backlogs: BTreeMap<(String, String), u64>,
    /// By name, those that tell nothing left out.
    pub gateways: BTreeMap<String, Flow>,
    /// Gateways that should tell and do not: they don't answer, or are of an older version.
    pub silent: Vec<String>,
}

/// What topics have consumed at all gateways within `seconds`.
#[derive(Clone, Debug, Default)]
pub struct Lately {
    pub topics: BTreeMap<TopicId, Consumed>,
    pub seconds: f64,
    pub silent: Vec<String>,
}

impl Everywhere {
    pub fn new(pool: Pool, view: View, usage: Arc<Usage>, me: String) -> Self {
        Self { pool, view, usage, me, last: Default::default() }
    }

    pub async fn ask(&self, by_client: bool) -> Arc<Seen> {
        let mut last = self.last[usize::from(by_client)].lock().await;
        if let Some((_, seen)) = last.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return seen.clone();
        }
        let seen = Arc::new(self.ask_now(by_client).await);
        *last = Some((Instant::now(), seen.clone()));
        seen
    }

    async fn ask_now(&self, by_client: bool) -> Seen {
        let (told, silent) = self.of_all(&AskUsage { by_client, ..AskUsage::default() }).await;
        let mut seen = Seen { silent, ..Seen::default() };
        told.into_iter().for_each(|(name, parts)| seen.add(name, parts));
        seen
    }

    pub async fn consumed(&self) -> Lately {
        let (told, silent) = self.of_all(&AskConsumed::default()).await;
        let mut lately = Lately { silent, ..Lately::default() };
        for part in told.into_values().flatten() {
            // Younger gateways took their partitions from the oldest one.
            lately.seconds = lately.seconds.max(part.seconds);
            for of in part.topics {
                *lately.topics.entry(TopicId::from_slice(&of.topic).unwrap_or_default()).or_default() += of.consumed;
            }
        }
        lately
    }

    /// The answers by gateway, and the gateways that tell nothing.
    async fn of_all<Q: Question>(&self, question: &Q) -> (BTreeMap<String, Vec<Q::Part>>, Vec<String>) {
        let others = self.view.read(|state| others(state, &self.me));
        let me = (self.me.clone(), None);
        let asked = others.into_iter().map(|(name, address)| (name, Some(address))).chain([me]);
        let asked = asked.map(|(name, address)| async move {
            let told = self.of_one(address.as_deref(), question.clone()).await;
            (name, told)
        });
        let answers: BTreeMap<_, _> = stream::iter(asked).buffer_unordered(PARALLEL).collect().await;
        let silent = answers.iter().filter(|(_, told)| told.is_none()).map(|(name, _)| name.clone()).collect();
        (answers.into_iter().filter_map(|(name, told)| Some((name, told?))).collect(), silent)
    }

    /// All parts of the answer of one gateway; without an address it is this one. None: it tells nothing.
    async fn of_one<Q: Question>(&self, address: Option<&str>, first: Q) -> Option<Vec<Q::Part>> {
        let address: Option<Address> = address.map(str::parse).transpose().ok()?;
        let (mut next, mut all) = (Some(first), Vec::new());
        while let Some(question) = next {
            let told = match &address {
                None => question.answer(&self.usage),
                Some(address) => {
                    let asked = self.pool.ask(address, Role::Gateway, Q::OPCODE, &question, PATIENCE).await;
                    asked
                        .inspect_err(|error| tracing::debug!(%address, %error, "a gateway did not report its usage"))
                        .ok()?
                }
            };
            next = question.behind(&told);
            all.push(told);
        }
        Some(all)
    }
}

/// One that a gateway answers a part at a time.
trait Question: prost::Message + Clone {
    const OPCODE: u16;
    type Part: prost::Message + Default;

    fn answer(&self, usage: &Usage) -> Self::Part;

    /// For the next part. None: that was the last.
    fn behind(&self, told: &Self::Part) -> Option<Self>;
}

impl Question for AskUsage {
    const OPCODE: u16 = opcode::gateway::USAGE;
    type Part = ToldUsage;

    fn answer(&self, usage: &Usage) -> ToldUsage {
        usage.tell(self)
    }

    fn behind(&self, told: &ToldUsage) -> Option<Self> {
        let is_last = !told.more || (told.partitions.is_empty() && told.clients.is_empty());
        (!is_last).then(|| Self {
            by_client: self.by_client,
            after_partition: told.partitions.last().map_or(0, |of| of.partition),
            after_client: told.clients.last().map(|of| of.client.clone()),
        })
    }
}

impl Question for AskConsumed {
    const OPCODE: u16 = opcode::gateway::CONSUMED;
    type Part = ToldConsumed;

    fn answer(&self, usage: &Usage) -> ToldConsumed {
        usage.consumed(self)
    }

    fn behind(&self, told: &ToldConsumed) -> Option<Self> {
        told.topics.last().filter(|_| told.more).map(|last| Self { after: last.topic.clone() })
    }
}

impl Seen {
    fn add(&mut self, gateway: String, told: Vec<ToldUsage>) {
        let mut sum = Flow::default();
        for told in told {
            for of in told.partitions {
                sum = sum + of.flow;
                let whole = self.partitions.entry(PartitionId(of.partition)).or_default();
                *whole = *whole + of.flow;
            }
            for mut of in told.lags {
                if !of.subscription.is_empty() {
                    let backlog = self.backlogs.entry((of.topic.clone(), of.subscription)).or_default();
                    *backlog = backlog.saturating_add(of.records);
                    of.records = *backlog;
                }
                let most = self.lags.entry(of.topic).or_default();
                *most = of.records.max(*most);
            }
            for of in told.clients {
                sum = sum + of.flow;
                let whole = self.clients.entry(of.client).or_default();
                *whole = *whole + of.flow;
            }
        }
        self.gateways.insert(gateway, sum);
    }
}

/// The other gateways that live, with the addresses for nodes.
fn others(state: &State, me: &str) -> Vec<(String, String)> {
    let lives = state.gateways().filter(|g| g.session.is_some_and(|session| state.session(session).is_some()));
    lives.filter(|g| g.name != me).map(|g| (g.name.clone(), g.addresses.internal.clone())).collect()
}
