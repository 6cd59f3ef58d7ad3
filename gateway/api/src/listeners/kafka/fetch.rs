//! Fetch: what is there up to the limits (KIP-74), or a wait for it.
//!
//! A fetch sends only records that are in memory. The read scheduler loads the others concurrently, and a later pass or a later fetch
//! finds them. A partition that is read from bookies or the bucket therefore never delays another.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant as StdInstant};

use esker_gateway_data::read::{
    BoundsWatch, Cut, Origin, ReadSource, Ready, Replays, aborted_in, cut, gap_before, outside,
};
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::storage::partition::News;
use esker_gateway_data::telemetry::usage::{Amount, Door, Tier};
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_kafka::{Records, Uuid, code, fetch};
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::transactions::Aborted;
use esker_types::{ErrorCode, Offset, PartitionId};
use esker_wire::native::GROUP_TOPIC;
use futures_util::future::select_all;
use tokio::time::Instant;

use super::brokers::{self, Broker, broker_id};
use super::connection::{Counted, deadline};
use super::fetch_memory::{Excess, Held, take_room};
use super::fetch_session::FetchSessions;
use super::fetch_size::FetchSize;
use super::fetch_turns::{Backlog, Outcome, Position, TURN_BYTES, Turn, Turns};
use super::session::{Call, Session};
use super::{errors, near, offsets_topic, partitions};

/// The isolation level of readers who see transactions whole or not at all.
const COMMITTED: i8 = 1;
/// The smallest part of a response's target size that a partition gets.
const PORTION_MIN: usize = 32 << 10;

/// From this version on topics are named by id.
const TOPIC_ID_VERSION: i16 = 13;

/// What a connection keeps between its fetches.
pub struct Fetcher {
    replays: Replays,
    stays: near::Stays,
    /// The partitions that the connection has fetched from this gateway as a follower.
    followed: HashSet<PartitionId>,
    sessions: FetchSessions,
    size: FetchSize,
    turns: Turns,
    /// The number of partitions that had more records in memory than the last response held.
    backlogged: usize,
    /// Of the last response.
    pub held: Held,
}

impl Fetcher {
    pub fn new(session: &Session, round_trip: Option<Duration>) -> Self {
        let replays = Replays::new(session.door.scheduler.clone(), session.number);
        let size = FetchSize::new(round_trip);
        let (stays, followed, sessions, turns, held) = Default::default();
        Self { replays, stays, followed, sessions, size, turns, backlogged: 0, held }
    }

    /// The bytes for each partition. A consumer that catches up gets a little of every partition in responses of moderate size,
    /// instead of a few partitions in responses of 50 MiB, for which clients allocate new memory each time.
    fn portion(&self, target: usize) -> usize {
        target / self.backlogged.max(1)
    }

    /// Partitions take turns only if all are in the tail cache. A replay gets a share of every response, and would crowd them out.
    fn plan(&self, asked: &[Asked], target: usize) -> Vec<Turn> {
        let is_cached = self.replays.is_empty();
        let position = |Asked { request, partition, .. }: &Asked| {
            let (offset, bytes_max) = (request.fetch_offset, usize::try_from(request.partition_max_bytes).ok()?);
            Some(Position { partition: partition.filter(|_| is_cached)?, offset, bytes_max })
        };
        self.turns.plan(asked.iter().map(position), target)
    }
}

/// One partition of a request.
struct Asked {
    topic: usize,
    request: fetch::RequestPartition,
    state: Result<Following, ErrorInfo>,
    partition: Option<PartitionId>,
}

struct Following {
    source: ReadSource,
    news: BoundsWatch,
    /// The partition belongs to `__consumer_offsets`.
    holds_offsets: bool,
}

/// What is sent of a partition.
#[derive(Default)]
struct Taken {
    records: Records,
    len: usize,
    count: u64,
    tier: Tier,
    /// The offset after the records, if they come from the read scheduler.
    replayed_to: Option<Offset>,
    /// Set if the partition is in the rotation of [`Turns`].
    outcome: Option<Outcome>,
    /// Transactions that were taken back there.
    aborted: Vec<Aborted>,
    news: Option<News>,
    error: Option<ErrorInfo>,
    /// The broker at which the client should read instead.
    elsewhere: Option<i32>,
}

/// Where the limits of a request stand.
struct Budget {
    left: usize,
    /// The part of `left` that records from bookies and the bucket may take.
    replay_left: usize,
    /// The size from [`FetchSize`], and a partition's share of it.
    target: usize,
    portion: usize,
    taken: usize,
    /// The number of partitions that gave records and have more. Those that are loading do not count: their share would stay unused,
    /// and the others would need many small responses.
    backlogged: usize,
    /// The records of a partition are not in memory yet.
    loading: bool,
    /// The client is too far over its quota to get any records.
    throttled: bool,
}

impl Budget {
    /// A further limit for the next partition, which its first batch may exceed. The share is known only after a response with a
    /// backlog, so the target also limits the sum.
    fn portion(&self, turn: Turn) -> usize {
        match turn {
            Turn::Now => TURN_BYTES,
            _ => self.portion.min(self.target.saturating_sub(self.taken)).max(PORTION_MIN),
        }
    }
}

pub async fn answer(
    session: &Session,
    call: &Call,
    fetcher: &mut Fetcher,
    mut request: fetch::Request,
) -> (fetch::Response, Option<Counted>) {
    if let Err(error_code) = fetcher.sessions.expand(session, call.version >= TOPIC_ID_VERSION, &mut request) {
        return (fetch::Response { error_code, ..Default::default() }, None);
    }
    let (mut response, room) = gather(session, call, fetcher, &mut request).await;
    fetcher.sessions.reduce(&request, &mut response);
    (response, room)
}

/// The full response. Takes the topics out of the request.
async fn gather(
    session: &Session,
    call: &Call,
    fetcher: &mut Fetcher,
    request: &mut fetch::Request,
) -> (fetch::Response, Option<Counted>) {
    let config = &session.gateway().config.kafka;
    let until = deadline(StdInstant::now(), request.max_wait_ms, config.fetch_wait_max.0);
    // In Kafka a fetch that does not wait still returns stored records. Here it waits for them while it has nothing else to send.
    let loads_until = if request.max_wait_ms > 0 { until } else { until + config.fetch_wait_max.0 };
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(config.fetch_bytes_max.as_usize());
    let target = fetcher.size.on_fetch(Instant::now(), config.fetch_bytes_target.as_usize());
    let bytes_min = usize::try_from(request.min_bytes).unwrap_or(0);
    let committed = request.isolation_level == COMMITTED && Transactions::are_served(session.gateway());
    // None: the client cannot be redirected.
    let rack = Some(request.rack_id.as_str()).filter(|_| call.version >= near::FETCH_VERSION_MIN);
    let client = call.client_id.as_str();
    let mut rights = session.gateway().security.rights.subscribe();
    let (mut topics, mut asked, mut added) = (Vec::new(), Vec::new(), std::mem::take(&mut request.topics));
    let (memory, mut excess) = (&session.gateway().storage.memory, Excess::default());
    let has_idle = fetcher.sessions.has_idle(request);
    loop {
        let known = asked.len();
        resolve(session, rack, std::mem::take(&mut added), (&mut topics, &mut asked));
        refresh(fetcher, &asked[known..], request.max_wait_ms > 0 && bytes_min > 0).await;
        let quota = session.fetch_bytes_max(client).filter(|_| !excess.has_timed_out);
        let wanted = wanted(&asked, bytes_max.min(quota.unwrap_or(0)), committed);
        let mut room = take_room(session, wanted);
        let left = room.as_ref().map_or(0, Counted::bytes);
        let replay_left = left - wanted_live(&asked, &fetcher.replays).min(left / 2);
        let (portion, throttled) = (fetcher.portion(target), quota.is_none());
        let mut budget =
            Budget { left, replay_left, target, portion, taken: 0, backlogged: 0, loading: false, throttled };
        let mut taken = Vec::with_capacity(asked.len());
        let turns = fetcher.plan(&asked, target);
        for (partition, turn) in asked.iter_mut().zip(&turns) {
            taken.push(take(session, fetcher, (rack, committed), (partition, *turn), &mut budget).await);
        }
        let postponed = turns.contains(&Turn::Later);
        // The partitions whose turn it was had nothing after all, for example because the cache has dropped their records.
        if postponed && budget.taken == 0 {
            fetcher.turns.clear();
            continue;
        }
        let urgent = taken.iter().any(|taken| taken.error.is_some() || taken.elsewhere.is_some());
        let awaits_load = budget.loading && budget.taken == 0;
        // Records that exist but are not in this response count towards `min_bytes`: the next fetch gets them.
        let has_more = budget.loading || budget.backlogged > 0 || postponed;
        let enough = (budget.taken >= bytes_min && !awaits_load) || (budget.taken > 0 && has_more);
        let until = if awaits_load { loads_until } else { until };
        if enough || urgent || budget.throttled || Instant::now() >= until || (asked.is_empty() && !has_idle) {
            if !excess.covers(memory, budget.taken.saturating_sub(left)) {
                drop((taken, room));
                excess.wait(memory, budget.taken, until).await;
                judge_again(session, &topics, &mut asked);
                continue;
            }
            if let Some(reserved) = excess.reserved {
                reserved.attach(taken.iter_mut().flat_map(|taken| &mut taken.records.0));
            }
            fetcher.held.set(taken.iter().filter(|taken| taken.len > 0).map(|taken| taken.tier));
            for (asked, taken) in
                asked.iter().zip(&taken).filter(|(_, taken)| taken.error.is_none() && taken.elsewhere.is_none())
            {
                if let (Ok(following), Some(news)) = (&asked.state, taken.news)
                    && asked.request.fetch_offset == news.high_watermark
                {
                    fetcher.sessions.set_idle(request, &topics[asked.topic], asked.request.partition, &following.news);
                }
            }
            if let Some(room) = &mut room {
                room.shrink(budget.taken);
            }
            fetcher.backlogged = budget.backlogged;
            let outcomes = asked.iter().zip(&taken).filter_map(|(asked, taken)| asked.partition.zip(taken.outcome));
            fetcher.turns.on_response(outcomes);
            fetcher.size.on_response(Instant::now(), budget.taken);
            let replayed = asked.iter().zip(&taken).filter_map(|(asked, taken)| asked.partition.zip(taken.replayed_to));
            replayed.for_each(|(partition, offset)| fetcher.replays.advance(partition, offset));
            fetcher.replays.schedule(bytes_max);
            session.gateway().telemetry.metrics.read_bytes.inc_by(budget.taken as u64);
            count(session, (client, &request.rack_id), &asked, &taken);
            return (
                respond(session, topics, asked, taken, (&request.rack_id, committed)),
                room.filter(|_| budget.taken > 0),
            );
        }
        // Records that were dropped during the wait for their memory are being loaded again.
        drop((taken, room, excess.reserved.take_if(|_| !awaits_load)));
        fetcher.replays.schedule(bytes_max);
        // Cancel-safe: a branch has an effect only if it completes.
        tokio::select! {
            biased;
            _ = rights.changed() => judge_again(session, &topics, &mut asked),
            woken = fetcher.sessions.woken(), if has_idle => added = woken,
            () = wait(&mut asked, until) => {}
            () = fetcher.replays.loaded() => {}
        }
    }
}

/// What is sent counts for its partitions and for the client.
fn count(session: &Session, (client, rack): (&str, &str), asked: &[Asked], taken: &[Taken]) {
    let mut sum = Amount::default();
    let usage = &session.gateway().telemetry.usage;
    let is_afar = usage.zones.is_afar(rack);
    for (asked, taken) in asked.iter().zip(taken).filter(|(_, taken)| taken.len > 0) {
        let Ok(following) = &asked.state else { continue };
        let amount = Amount::new(taken.len, taken.count);
        let counters = following.source.count_sent(usage, taken.len);
        if !following.source.is_leader() {
            session.gateway().telemetry.metrics.kafka_near_bytes.inc_by(taken.len as u64);
        }
        counters.given(Door::Kafka, amount);
        counters.found_in(taken.tier, amount);
        if !rack.is_empty() || session.relay.is_some() {
            counters.located(amount);
        }
        if is_afar {
            counters.sent_afar(amount);
        }
        sum = sum + amount;
    }
    if sum != Amount::default() {
        session.counters(client).given(Door::Kafka, sum);
        usage.zones.sent_to_reader(rack, sum.bytes);
    }
}

/// Adds topics as named in the request, and their partitions.
fn resolve(
    session: &Session,
    rack: Option<&str>,
    requested: Vec<fetch::RequestTopic>,
    (topics, asked): (&mut Vec<(String, Uuid)>, &mut Vec<Asked>),
) {
    for requested in requested {
        let named = partitions::named(session, &requested.topic, requested.topic_id);
        for request in requested.partitions {
            let mut partition = None;
            let state = match &named {
                Ok(name) => follow(session, rack, name, &request, &mut partition),
                Err(error) => Err(error.clone()),
            };
            asked.push(Asked { topic: topics.len(), request, state, partition });
        }
        topics.push((requested.topic, requested.topic_id));
    }
}

/// Waits for a fresh mark where an old one could mislead: a consumer that starts or does not wait takes the high watermark for the end.
async fn refresh(fetcher: &mut Fetcher, asked: &[Asked], waits: bool) {
    let mut marks = Vec::new();
    for Asked { request, state, .. } in asked {
        let Ok(Following { source: ReadSource::Follower(followed), .. }) = state else { continue };
        let is_first = fetcher.followed.insert(followed.id);
        if is_first || !waits || followed.needs_fresh_mark(request.fetch_offset, request.current_leader_epoch) {
            marks.push(followed.refresh());
        }
    }
    for mark in marks {
        mark.await;
    }
}

/// Who waits may have lost the right meanwhile.
fn judge_again(session: &Session, topics: &[(String, Uuid)], asked: &mut [Asked]) {
    for asked in asked.iter_mut().filter(|asked| asked.state.is_ok()) {
        let (topic, id) = &topics[asked.topic];
        let named = partitions::named(session, topic, *id);
        if let Err(error) = named.and_then(|topic| session.demand(Operation::Read, Resource::Topic(&topic))) {
            asked.state = Err(error);
        }
    }
}

fn follow(
    session: &Session,
    rack: Option<&str>,
    topic: &str,
    request: &fetch::RequestPartition,
    partition: &mut Option<PartitionId>,
) -> Result<Following, ErrorInfo> {
    session.demand(Operation::Read, Resource::Topic(topic))?;
    let record = partitions::record(session, topic, request.partition)?;
    *partition = Some(record.id);
    // Consumers ask again by themselves: nothing is waited for.
    let handle = session.gateway().storage.handles.get(record.id).filter(|handle| handle.news().is_ready());
    let source = match handle {
        None => near::follower(session, rack, &record, request.current_leader_epoch).map(ReadSource::Follower),
        Some(handle) => Some(ReadSource::Leader(handle)),
    };
    let source = source.ok_or_else(|| session.gateway().cluster.not_owner(record.id, ErrorCode::NotOwner))?;
    Ok(Following { news: source.watch(), source, holds_offsets: topic == GROUP_TOPIC })
}

/// Whether there is anything, and how many bytes the request may take of it.
fn wanted(asked: &[Asked], bytes_max: usize, committed: bool) -> (bool, usize) {
    let mut most = 0usize;
    for asked in asked {
        if let Ok(following) = &asked.state {
            let behind = end(&following.source.bounds(), committed) > asked.request.fetch_offset;
            let limit = usize::try_from(asked.request.partition_max_bytes).unwrap_or(0);
            most = if behind { most.saturating_add(limit.max(1)) } else { most };
        }
    }
    (most > 0, most.min(bytes_max))
}

/// The bytes to keep free for partitions in the tail cache, so that a replay earlier in the request does not crowd them out.
fn wanted_live(asked: &[Asked], replays: &Replays) -> usize {
    if replays.is_empty() {
        return 0;
    }
    let is_live = |asked: &&Asked| {
        let Ok(Following { source, .. }) = &asked.state else { return false };
        replays.tail(source, (source.bounds(), false), asked.request.fetch_offset, 0).is_some()
    };
    let limits =
        asked.iter().filter(is_live).map(|asked| usize::try_from(asked.request.partition_max_bytes).unwrap_or(0));
    limits.fold(0, usize::saturating_add)
}

/// Where reading ends for now.
fn end(news: &News, committed: bool) -> Offset {
    if committed { news.last_stable } else { news.high_watermark }
}

async fn take(
    session: &Session,
    fetcher: &mut Fetcher,
    (rack, committed): (Option<&str>, bool),
    (asked, turn): (&mut Asked, Turn),
    budget: &mut Budget,
) -> Taken {
    let following = match &mut asked.state {
        Ok(following) => following,
        Err(error) => return Taken { error: Some(error.clone()), ..Taken::default() },
    };
    let news = following.news.update();
    let checked = check(session, &following.source, news, &asked.request).await;
    match (&checked, &following.source, rack) {
        (Ok(()), ReadSource::Leader(handle), Some(rack)) => {
            if let elsewhere @ Some(_) = near::redirect(session, &mut fetcher.stays, rack, handle, news.epoch) {
                return Taken { news: Some(news), elsewhere, ..Taken::default() };
            }
        }
        (Ok(()), ReadSource::Follower(followed), _) => followed.on_fetch(asked.request.fetch_offset),
        _ => {}
    }
    let read = match checked {
        Ok(()) if turn == Turn::Later => Ok(Taken { outcome: Some(Outcome::Waits), ..Taken::default() }),
        Ok(()) => {
            read(session, &mut fetcher.replays, following, (news, committed), (&asked.request, turn), budget).await
        }
        Err(error) => Err(error),
    };
    match read {
        Ok(read) => Taken { news: Some(news), ..read },
        // Old versions of librdkafka would keep asking a follower that cannot read.
        Err(error) if !following.source.is_leader() && error.error_code() == Some(ErrorCode::OffsetNotAvailable) => {
            Taken { error: Some(ErrorInfo::new(ErrorCode::NotOwner, error.message)), ..Taken::default() }
        }
        Err(error) => Taken { news: Some(news).filter(News::is_ready), error: Some(error), ..Taken::default() },
    }
}

/// Whether the offset may be read here.
async fn check(
    session: &Session,
    source: &ReadSource,
    news: News,
    request: &fetch::RequestPartition,
) -> Result<(), ErrorInfo> {
    let gateway = session.gateway();
    if !news.is_ready() {
        return Err(gateway.cluster.not_owner(source.partition(), ErrorCode::NotOwner));
    }
    partitions::check_epoch(request.current_leader_epoch, news)?;
    let offset: Offset = request.fetch_offset;
    match (news.log_start..=news.high_watermark).contains(&offset) {
        true => Ok(()),
        false => Err(outside(&gateway.read, source, offset, news).await),
    }
}

async fn read(
    session: &Session,
    replays: &mut Replays,
    Following { source, holds_offsets, .. }: &Following,
    (news, committed): (News, bool),
    (request, turn): (&fetch::RequestPartition, Turn),
    budget: &mut Budget,
) -> Result<Taken, ErrorInfo> {
    let gateway = session.gateway();
    let offset: Offset = request.fetch_offset;
    // The first batch of the first partition that has one goes out whole, however large it is.
    let at_least_one = budget.taken == 0 && !budget.throttled;
    let limit = usize::try_from(request.partition_max_bytes).unwrap_or(0).min(budget.left);
    let end = end(&news, committed);
    if offset >= end || budget.throttled {
        return Ok(Taken::default());
    }
    // Also if the response is full: the load then runs while the client processes this one.
    let Some(ready) = replays.lookup(source, (news, committed), offset, limit.min(budget.portion(turn)))? else {
        budget.loading = true;
        return Ok(Taken::default());
    };
    let Ready { mut start, end: ready_end, mut entries, aborted, origin } = ready;
    if start >= end {
        (entries, start) = (vec![gap_before(end)], end - 1);
    }
    let is_replay = origin != Origin::Tail;
    let limit = if is_replay { limit.min(budget.replay_left) } else { limit };
    let portion = cut(&entries, start..end.min(ready_end), limit.min(budget.portion(turn)), true)?;
    let cut = if portion.len <= limit || at_least_one { portion } else { Cut { next: start, ..Cut::default() } };
    let cut = if *holds_offsets { offsets_topic::translate(cut, limit, at_least_one)? } else { cut };
    let replayed_to = (cut.len > 0 && aborted.is_some()).then_some(cut.next);
    let aborted = match aborted {
        _ if !committed || cut.len == 0 || !news.has_aborted => Vec::new(),
        Some(all) => {
            all.iter().filter(|aborted| aborted.marker >= start && aborted.first < cut.next).copied().collect()
        }
        None => aborted_in(&gateway.read, source, &entries, (start, cut.next)).await?,
    };
    budget.backlogged += usize::from(!entries.is_empty() && cut.next < end);
    budget.taken += cut.len;
    budget.left = budget.left.saturating_sub(cut.len);
    if is_replay {
        budget.replay_left = budget.replay_left.saturating_sub(cut.len);
    }
    // A partition whose batch does not fit leaves the rotation, so that it blocks no other. Each later fetch tries it again.
    let lags = !is_replay && cut.len > 0 && cut.next < end;
    let outcome = lags.then(|| Outcome::Lags(Backlog::after(start..cut.next, cut.len, end)));
    Ok(Taken {
        outcome,
        records: Records(cut.parts),
        len: cut.len,
        count: cut.records,
        tier: origin.tier(),
        replayed_to,
        aborted,
        ..Taken::default()
    })
}

/// Until something happens in one of the partitions, or the request's time is over.
async fn wait(asked: &mut [Asked], until: Instant) {
    let following = asked.iter_mut().filter_map(|asked| asked.state.as_mut().ok());
    let changes: Vec<_> = following.map(|following| Box::pin(following.news.changed())).collect();
    match changes.is_empty() {
        true => tokio::time::sleep_until(until).await,
        // Late is as good as never: what is there is sent.
        false => drop(tokio::time::timeout_at(until, select_all(changes)).await),
    }
}

/// Every partition that was asked for is in the answer, also those that got no room: some clients wait for ever else.
fn respond(
    session: &Session,
    topics: Vec<(String, Uuid)>,
    asked: Vec<Asked>,
    taken: Vec<Taken>,
    (rack, committed): (&str, bool),
) -> fetch::Response {
    let mut responses: Vec<fetch::Topic> =
        topics.into_iter().map(|(topic, topic_id)| fetch::Topic { topic, topic_id, partitions: Vec::new() }).collect();
    let mut leaders = HashMap::new();
    for (asked, taken) in asked.into_iter().zip(taken) {
        let error_code = taken.error.as_ref().map_or(code::NONE, errors::read);
        let high_watermark = taken.news.map_or(-1, |news| news.high_watermark);
        let moved = matches!(error_code, code::NOT_LEADER_OR_FOLLOWER | code::FENCED_LEADER_EPOCH);
        // A follower that has become the leader does not name itself: in librdkafka that races with the return to the old leader.
        let current_leader =
            match asked.partition.filter(|id| moved && (rack.is_empty() || !session.gateway().cluster.is_ours(*id))) {
                Some(partition) => leaders.entry(partition).or_insert_with(|| leader(session, partition)).clone(),
                None => fetch::Leader::default(),
            };
        debug_assert_eq!(taken.len, taken.records.len());
        responses[asked.topic].partitions.push(fetch::Partition {
            partition_index: asked.request.partition,
            error_code,
            high_watermark,
            last_stable_offset: taken.news.map_or(-1, |news| news.last_stable),
            log_start_offset: taken.news.map_or(-1, |news| news.log_start),
            current_leader,
            aborted_transactions: committed.then(|| taken.aborted.iter().map(to_wire).collect()),
            preferred_read_replica: taken.elsewhere.unwrap_or(-1),
            records: taken.records,
            ..Default::default()
        });
    }
    let named: BTreeSet<i32> = leaders.values().map(|leader| leader.leader_id).filter(|id| *id > 0).collect();
    let endpoint = |b: Broker| fetch::NodeEndpoint { node_id: b.id, host: b.host, port: b.port, rack: b.rack };
    let node_endpoints = brokers::named(session, &named).into_iter().map(endpoint).collect();
    fetch::Response { responses, node_endpoints, ..Default::default() }
}

fn to_wire(aborted: &Aborted) -> fetch::AbortedTransaction {
    let producer_id = i64::try_from(aborted.producer.0).unwrap_or(-1);
    fetch::AbortedTransaction { producer_id, first_offset: aborted.first }
}

fn leader(session: &Session, partition: PartitionId) -> fetch::Leader {
    let hint = session.gateway().cluster.view.read(|state| esker_gateway_data::cluster::owner_hint(state, partition));
    match hint.gateway {
        0 => fetch::Leader::default(),
        gateway => fetch::Leader {
            leader_id: broker_id(gateway.into()),
            leader_epoch: i32::try_from(hint.epoch).unwrap_or(i32::MAX),
        },
    }
}
