use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::auth::{Principal, Resource};
use esker_gateway_data::security::login::Exchange;
use esker_gateway_data::security::quotas::User;
use esker_gateway_data::telemetry::usage::Counters;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{QuotaKind, State};
use esker_types::error::ErrorInfo;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::lineup::Lineup;
use super::listener::KafkaDoor;
use super::relay::Relay;
use crate::admin::Caller;

/// One client, as the handlers of its requests see it.
pub struct Session {
    pub door: Arc<KafkaDoor>,
    pub principal: Principal,
    /// What its producers have under way.
    pub lineup: Lineup,
    /// Set if the client has reached this gateway through a shared address.
    pub relay: Option<Arc<Relay>>,
    /// Of the connection: later ones have higher numbers.
    pub number: u64,
    over: AtomicBool,
    /// Until when nothing more is read: quotas are used up.
    muted: Mutex<Instant>,
    /// When the client must have logged in again. None: never.
    pub login_until: Mutex<Option<Instant>>,
    /// It is about to.
    pub login_again: Mutex<Option<Exchange>>,
    /// What passes for the client, and what it called itself when they were looked up.
    counters: Mutex<Option<(String, Arc<Counters>)>>,
}

/// A request's own circumstances.
#[derive(Clone, Debug)]
pub struct Call {
    pub version: i16,
    /// What the client calls itself; empty if it does not. Shown to who describes a group.
    pub client_id: String,
}

impl Session {
    pub fn new(door: Arc<KafkaDoor>, principal: Principal, login_until: Option<Instant>) -> Self {
        let number = door.transactions.number();
        Self {
            door,
            principal,
            lineup: Lineup::default(),
            number,
            relay: None,
            over: AtomicBool::new(false),
            muted: Mutex::new(Instant::now()),
            login_until: Mutex::new(login_until),
            login_again: Mutex::new(None),
            counters: Mutex::new(None),
        }
    }

    /// Nothing that still comes over the connection counts: it is closed without another answer.
    pub fn end(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    pub fn login_is_over(&self) -> bool {
        self.login_until.lock().is_some_and(|until| until <= Instant::now())
    }

    pub fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Looked up once, for clients mostly keep their names.
    pub fn counters(&self, client: &str) -> Arc<Counters> {
        let mut held = self.counters.lock();
        match &*held {
            Some((name, counters)) if name == client => counters.clone(),
            _ => {
                let counters = self.gateway().telemetry.usage.of_client(self.principal.client_name(client));
                held.insert((client.to_owned(), counters)).1.clone()
            }
        }
    }

    pub fn gateway(&self) -> &Arc<Gateway> {
        &self.door.gateway
    }

    pub fn caller(&self) -> Caller<'_> {
        let door = &self.door;
        Caller {
            gateway: &door.gateway,
            groups: &door.groups,
            transactions: &door.transactions,
            queues: &door.queues,
            principal: &self.principal,
        }
    }

    /// Counts bytes against the client's quota. Gives the milliseconds for which nothing more is read.
    pub fn use_up(&self, kind: QuotaKind, client: &str, bytes: usize) -> i32 {
        self.charge(kind, client, bytes as f64)
    }

    /// The same for the time that a request took of a core, in percent of a second.
    pub fn use_up_time(&self, client: &str, spent: Duration) -> i32 {
        self.charge(QuotaKind::RequestTime, client, spent.as_secs_f64() * 100.0)
    }

    fn charge(&self, kind: QuotaKind, client: &str, amount: f64) -> i32 {
        let (gateway, principal) = (self.gateway(), &*self.principal.name);
        let used = |state: &State| gateway.security.quotas.used(state, kind, User { principal, client }, amount);
        self.mute(gateway.cluster.view.read(used))
    }

    /// Stops reading requests for this long. Returns the throttle time in milliseconds.
    pub fn mute(&self, wait: Duration) -> i32 {
        if !wait.is_zero() {
            let mut muted = self.muted.lock();
            *muted = (*muted).max(Instant::now() + wait);
        }
        i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
    }

    /// See [`Quotas::fetch_bytes_max`](esker_gateway_data::security::quotas::Quotas::fetch_bytes_max).
    pub fn fetch_bytes_max(&self, client: &str) -> Option<usize> {
        let (gateway, principal) = (self.gateway(), &*self.principal.name);
        gateway.cluster.view.read(|state| gateway.security.quotas.fetch_bytes_max(state, User { principal, client }))
    }

    /// Waits until the client may be heard again.
    pub async fn unmuted(&self) {
        loop {
            let until = *self.muted.lock();
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }

    /// Where the client is, as Kafka shows it.
    pub fn client_host(&self) -> String {
        format!("/{}", self.principal.from.ip())
    }

    /// For who wants to do it now: a refusal is noted.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.caller().allows(operation, resource)
    }

    /// For lists, and where something else may allow it too.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.caller().may(operation, resource)
    }

    /// Call it before any lookup. The error leaves the name out, because a request can refer to a topic by id.
    pub fn demand(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorInfo> {
        Ok(self.caller().authorize_unnamed(operation, resource)?)
    }
}

/// The first line of an error, for a person.
pub fn message(error: &ErrorInfo) -> Option<String> {
    Some(esker_kafka::bounded(error.message.as_str()))
}

/// What Kafka tells of each kind of resource.
const TOPIC: [Operation; 8] = [
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];
const GROUP: [Operation; 5] =
    [Operation::Read, Operation::Delete, Operation::Describe, Operation::DescribeConfigs, Operation::AlterConfigs];
const CLUSTER: [Operation; 7] = [
    Operation::Create,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

impl Session {
    pub fn topic_operations(&self, topic: &str) -> i32 {
        self.bits(&TOPIC, Resource::Topic(topic))
    }

    pub fn group_operations(&self, group: &str) -> i32 {
        self.bits(&GROUP, Resource::Group(group))
    }

    /// None without Describe on the cluster, as in Kafka.
    pub fn cluster_operations(&self) -> i32 {
        if self.may(Operation::Describe, Resource::Cluster) { self.bits(&CLUSTER, Resource::Cluster) } else { 0 }
    }

    /// A bit for each that is allowed, at the place of its number.
    fn bits(&self, operations: &[Operation], resource: Resource<'_>) -> i32 {
        let allowed = operations.iter().filter(|operation| self.may(**operation, resource));
        allowed.fold(0, |bits, operation| bits | 1 << *operation as i32)
    }
}
