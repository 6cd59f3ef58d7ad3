//! A connection to the cluster as somebody, and what was last heard by it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_client::native::{
    Bill, ClusterStatus, GroupInfo, SubscriptionInfo, SubscriptionName, TopicInfo, Usage, UsageBy,
};
use esker_client::{Backlog, Client, ClientConfig, DeadLetters, Error, ErrorCode, Identity};
use esker_display::bill;
use esker_display::events::{self, Event};
use parking_lot::Mutex;

use crate::draw::cluster::by_number;
use crate::fresh::Fresh;
use crate::growth::Growth;
use crate::history::{History, Subject, Values};

/// No topic can have this name: to ask for it shows who may ask at all.
const NO_TOPIC: &str = "__";
/// See [`Link::glance`]: so long a page waits, and so long the question goes on.
const GLANCE: Duration = Duration::from_millis(250);
const LATE: Duration = Duration::from_secs(10);
/// Counting dead letters reads them, so a count is reused for 100 times its duration, up to this long.
const COUNT_KEPT: Duration = Duration::from_secs(30);

type Counted = (Instant, SubscriptionName, Result<DeadLetters, String>);

#[derive(Debug)]
pub struct Link {
    pub client: Client,
    status: Arc<Fresh<ClusterStatus>>,
    topics: Arc<Fresh<Vec<Topic>>>,
    groups: Arc<Fresh<Vec<GroupInfo>>>,
    usage: Arc<Fresh<Usage>>,
    bill: Arc<Fresh<Bill>>,
    events: Arc<Fresh<Vec<Event>>>,
    growth: Arc<Mutex<Growth>>,
    history: Arc<History>,
    dead_letters: Mutex<Vec<Counted>>,
}

/// What the list of topics tells of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub internal: bool,
    pub partitions: u32,
    /// Partitions that nobody serves at the moment.
    pub ownerless: u32,
    pub segments: u64,
}

impl Link {
    /// `forwarded`: the user's address and its proof.
    pub async fn connect(
        config: ClientConfig,
        identity: Option<Identity>,
        forwarded: Option<(IpAddr, Vec<u8>)>,
    ) -> Result<Self, Error> {
        let client = match (identity, forwarded) {
            (identity, Some((address, proof))) => Client::connect_forwarded(config, identity, address, proof).await?,
            (Some(identity), None) => Client::connect_by(config, identity).await?,
            (None, None) => Client::connect(config).await?,
        };
        let (status, topics, groups, usage, bill, events, growth, history) = Default::default();
        Ok(Self {
            client,
            status,
            topics,
            groups,
            usage,
            bill,
            events,
            growth,
            history,
            dead_letters: Mutex::default(),
        })
    }

    /// A few seconds old at most.
    pub async fn status(&self) -> Result<Arc<ClusterStatus>, Error> {
        let (admin, growth) = (self.client.admin(), self.growth.clone());
        let fetch = async move {
            let mut status = admin.cluster_status().await?;
            status.metadata.sort_by(|a, b| by_number(&a.name).cmp(&by_number(&b.name)));
            status.bookies.sort_by(|a, b| by_number(&a.name).cmp(&by_number(&b.name)));
            status.gateways.sort_by(|a, b| by_number(&a.name).cmp(&by_number(&b.name)));
            growth.lock().note(&status, Instant::now());
            Ok(status)
        };
        self.status.get(fetch).await
    }

    /// All topics in the order of their names, internal ones too; a few seconds old at most.
    pub async fn topics(&self) -> Result<Arc<Vec<Topic>>, Error> {
        let admin = self.client.admin();
        let fetch = async move { Ok(admin.list_topics(true).await?.iter().map(Topic::of).collect()) };
        self.topics.get(fetch).await
    }

    /// All groups in the order of their names; a few seconds old at most.
    pub async fn groups(&self) -> Result<Arc<Vec<GroupInfo>>, Error> {
        let admin = self.client.admin();
        self.groups.get(async move { admin.list_groups().await }).await
    }

    /// What passes and what is stored, by topic, in the order of their names.
    pub async fn usage(&self) -> Result<Arc<Usage>, Error> {
        let admin = self.client.admin();
        self.usage.get(async move { admin.usage(UsageBy::Topic, true).await }).await
    }

    /// The dearest first.
    pub async fn bill(&self) -> Result<Arc<Bill>, Error> {
        let admin = self.client.admin();
        let fetch = async move {
            let mut bill = admin.bill().await?;
            bill::sort(&mut bill);
            Ok(bill)
        };
        self.bill.get(fetch).await
    }

    /// The newest first.
    pub async fn events(&self) -> Result<Arc<Vec<Event>>, Error> {
        let admin = self.client.admin();
        self.events.get(async move { events::list(&admin).await }).await
    }

    /// For what a page can do without: a node that is silent must not hold it up. What comes late is there for the next look.
    pub async fn glance<T, F>(self: &Arc<Self>, ask: impl FnOnce(Arc<Self>) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let asked = tokio::spawn(tokio::time::timeout(LATE, ask(self.clone())));
        tokio::time::timeout(GLANCE, asked).await.ok()?.ok()?.ok()?.ok()
    }

    /// Bytes by which bookies and bucket grow in a second.
    pub fn growth(&self) -> (Option<u64>, Option<u64>) {
        self.growth.lock().pace()
    }

    /// Throughput and lag since this session first showed a chart, up to an hour.
    pub fn history(&self, subject: Subject<'_>) -> Vec<(i64, Values)> {
        self.history.of(self.client.admin(), subject)
    }

    pub fn backlog_history(&self, of: &SubscriptionInfo, current: Option<Backlog>) -> Vec<(i64, Values)> {
        self.history.of_subscription(self.client.admin(), SubscriptionName::new(&of.topic, &of.name), current)
    }

    pub async fn dead_letters(&self, of: &SubscriptionInfo) -> Result<DeadLetters, String> {
        let (name, began) = (SubscriptionName::new(&of.topic, &of.name), Instant::now());
        self.dead_letters.lock().retain(|(until, ..)| *until > began);
        if let Some((.., count)) = self.dead_letters.lock().iter().find(|(_, other, _)| *other == name) {
            return count.clone();
        }
        let count = self.client.admin().count_dead_letters(of).await.map_err(|error| error.to_string());
        let kept = if count.is_ok() { COUNT_KEPT.min(began.elapsed() * 100) } else { COUNT_KEPT };
        self.dead_letters.lock().push((began + kept, name, count.clone()));
        count
    }

    /// Drops the cached lists, after the user has changed what is in them.
    pub fn refresh_lists(&self) {
        self.topics.clear();
        self.groups.clear();
        self.dead_letters.lock().clear();
    }

    /// The login has ended: the cluster lets this user do nothing any more.
    pub async fn is_out(&self) -> bool {
        let admin = self.client.admin();
        let asked = admin.metadata(&[NO_TOPIC], false);
        match tokio::time::timeout(Duration::from_secs(5), asked).await {
            Ok(Err(error)) => matches!(error, Error::Config(_)) || error.code() == Some(ErrorCode::NotAuthorized),
            _ => false,
        }
    }

    pub fn forget_old(&self) {
        self.status.forget_old();
        self.topics.forget_old();
        self.groups.forget_old();
        self.usage.forget_old();
        self.bill.forget_old();
        self.events.forget_old();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // Connections that log in again by themselves would stay for ever.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let client = self.client.clone();
            runtime.spawn(async move { client.close().await });
        }
    }
}

impl Topic {
    fn of(info: &TopicInfo) -> Self {
        let ownerless = info.partitions.iter().filter(|partition| partition.owner == 0).count();
        Self {
            name: info.name.clone(),
            internal: info.internal,
            partitions: info.partition_count,
            ownerless: u32::try_from(ownerless).unwrap_or(u32::MAX),
            segments: info.partitions.iter().map(|partition| u64::from(partition.segments)).sum(),
        }
    }
}
