//! Asks all nodes what they know of that needs a person.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_metadata_client::admin::Member;
use esker_metadata_client::{Board, MetadataStore, View};
use esker_metadata_core::conditions::{self, Cause, Code, Finding};
use esker_metadata_core::{BookieState, State};
use esker_net::{Address, Pool, RpcError};
use esker_types::condition::{AskConditions, Conditions, EventInfo};
use esker_types::{ConditionInfo, Role, opcode};
use futures_util::future::join_all;
use tokio::time::Instant;

/// For a node to answer. Silence is told too.
const ANSWER: Duration = Duration::from_secs(1);
/// An answer of all nodes is good for so long: whoever asks all the time costs them no more.
const FRESH: Duration = Duration::from_secs(1);

/// What all nodes tell.
#[derive(Clone, Debug, Default)]
pub struct Told {
    /// The worst first.
    pub conditions: Vec<ConditionInfo>,
    pub members: Vec<Member>,
    /// If they were asked for; the newest first.
    events: Vec<EventInfo>,
    /// See [`Conditions::full_in`].
    pub full_in: BTreeMap<u64, u64>,
    /// Nodes that should answer and did not, by role and name.
    silent: BTreeSet<(Role, String)>,
}

impl Told {
    pub fn silent(&self, role: Role, name: &str) -> bool {
        self.silent.contains(&(role, name.to_owned()))
    }

    pub fn holds(&self, code: Code) -> bool {
        self.conditions.iter().any(|condition| condition.code == code.name())
    }
}

/// The newest answer of all nodes, and the links for the next.
pub struct Round {
    pool: Pool,
    store: Arc<dyn MetadataStore>,
    view: View,
    /// What this node itself tells.
    board: Board,
    /// Of this node.
    name: String,
    last: tokio::sync::Mutex<Option<(Instant, Arc<Told>)>>,
}

impl Round {
    pub fn new(pool: Pool, store: Arc<dyn MetadataStore>, view: View, board: Board, name: String) -> Self {
        Self { pool, store, view, board, name, last: tokio::sync::Mutex::default() }
    }

    /// Asks all nodes at once, unless somebody has done so a moment ago.
    pub async fn ask(&self) -> Arc<Told> {
        let mut last = self.last.lock().await;
        if let Some((_, told)) = last.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return told.clone();
        }
        let told = Arc::new(self.ask_now(AskConditions { events: false }).await);
        *last = Some((Instant::now(), told.clone()));
        told
    }

    /// What the nodes that answer remember, the newest first.
    pub async fn events(&self) -> Vec<EventInfo> {
        self.ask_now(AskConditions { events: true }).await.events
    }

    async fn ask_now(&self, question: AskConditions) -> Told {
        let members = self.store.members().await;
        let me = self.name.as_str();
        let voters = members.iter().map(|m| (Role::Metadata, m.name.clone(), m.address.clone()));
        let nodes: Vec<_> = self.view.read(|state| nodes(state, me)).into_iter().chain(voters).collect();
        let asked = nodes.into_iter().map(|(role, name, address)| async move {
            let answer = tokio::time::timeout(ANSWER, self.ask_one(role, &address, question)).await;
            answer.ok().flatten().ok_or((role, name))
        });
        let Conditions { conditions: mut told, mut events, mut full_in } = self.board.tell(question);
        let mut silent = BTreeSet::new();
        told.extend(self.view.read(conditions::newborn).map(|finding| at_once(finding, me)));
        for answer in join_all(asked).await {
            match answer {
                Ok(answer) => {
                    told.extend(answer.conditions);
                    events.extend(answer.events);
                    full_in.extend(answer.full_in);
                }
                Err(node) => {
                    told.push(silence(node.0, &node.1, me));
                    silent.insert(node);
                }
            }
        }
        // Without a quorum there is no metadata leader to report the partitions of a gateway that is down.
        if told.iter().any(|condition| condition.code == Code::QuorumLost.name()) {
            for (_, name) in silent.iter().filter(|(role, _)| *role == Role::Gateway) {
                told.extend(
                    self.view.read(|state| led_by(state, name)).into_iter().map(|finding| at_once(finding, me)),
                );
            }
        }
        Told { conditions: conditions::merge(told), members, events: conditions::merge_events(events), full_in, silent }
    }

    /// None: it does not answer.
    async fn ask_one(&self, role: Role, address: &str, question: AskConditions) -> Option<Conditions> {
        let address: Address = address.parse().ok()?;
        let ask = || self.pool.ask::<Conditions>(&address, role, opcode::CONDITIONS, &question, ANSWER);
        let answer = match ask().await {
            // Its last dial may have failed a moment ago, and it is back now.
            Err(RpcError::NotSent(_)) => {
                self.pool.forget(&address, role);
                ask().await
            }
            other => other,
        };
        match answer {
            Ok(answer) => Some(answer),
            // It lives. A version that does not know the question has nothing to tell.
            Err(RpcError::Remote(_)) => Some(Conditions::default()),
            Err(error) => {
                tracing::debug!(%address, %error, "a node did not report its conditions");
                None
            }
        }
    }
}

/// Internal addresses of the nodes that have a session, but `me`.
fn nodes(state: &State, me: &str) -> Vec<(Role, String, String)> {
    let lives = |session: Option<esker_types::SessionId>| session.is_some_and(|id| state.session(id).is_some());
    let bookies = state.bookies().filter(|b| b.state != BookieState::Lost && lives(b.session));
    let gateways = state.gateways().filter(|g| g.name != me && lives(g.session));
    let bookies = bookies.map(|b| (Role::Bookie, b.name.clone(), b.address.clone()));
    bookies.chain(gateways.map(|g| (Role::Gateway, g.name.clone(), g.addresses.internal.clone()))).collect()
}

/// The partitions of a gateway that does not respond.
fn led_by(state: &State, name: &str) -> Vec<Finding> {
    let gateway = state.gateway_by_name(name).map(|gateway| gateway.id);
    let led = state.partitions().filter(|p| p.owner.as_ref().is_some_and(|owner| Some(owner.gateway) == gateway));
    conditions::offline(state, Some(name), &led.map(|p| (p.id, Cause::LeaderUnreachable)).collect::<Vec<_>>())
}

fn silence(role: Role, name: &str, me: &str) -> ConditionInfo {
    let role = role.as_str();
    let finding = Finding::new(Code::NodeGone, name, format!("{role} {name} does not respond to {me}"));
    let finding = finding.next(format!("Start {name} again, or check its log and its network"));
    at_once(finding, me)
}

/// A condition that begins with the question: nobody has looked before.
fn at_once(finding: Finding, me: &str) -> ConditionInfo {
    conditions::Condition { finding, since: esker_types::Time::ZERO }.told(esker_types::Time::ZERO, me)
}
