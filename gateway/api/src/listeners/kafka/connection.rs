//! One connection. A task reads requests and hands produced batches on at once; the rest of each request is done, and
//! answered, one after the other in the order of requests. Dropping the connection drops both.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_gateway_data::security::quotas::timed;
use esker_gateway_data::security::strangers::Stranger;
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_kafka::{Api, DecodeError, DecodeLimits, Reader, Request, RequestHeader, Response};
use esker_metadata_core::QuotaKind;
use futures_util::FutureExt;
use prometheus_client::metrics::gauge::Gauge;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::backlog::{Admission, Backlog};
use super::downgrade::downgrade;
use super::fetch::Fetcher;
use super::frames::{FrameError, FrameReader, Patience};
use super::listener::KafkaDoor;
use super::relay::{Relay, Routed};
use super::request_memory::{WORKING_BYTES_MAX, working_bytes};
use super::send::Outbox;
use super::session::{Call, Session};
use super::share::ShareSessions;
use super::{apis, login, produce};

/// Requests up to this size take nothing from the room of all connections: a few large ones must not keep heartbeats out.
const SMALL_REQUEST: usize = 64 << 10;
/// How long answers are still written after the client has closed its side.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// A request that is owed an answer.
struct Owed {
    correlation_id: i32,
    call: Call,
    work: Work,
    _room: Option<Room>,
    _admission: Admission,
    /// Of `kafka.pipeline`.
    _place: Option<OwnedSemaphorePermit>,
}

/// A request with what it takes until it is answered.
struct Decoded {
    header: RequestHeader,
    /// None: a version of ApiVersions that we do not know, which gets an answer all the same.
    request: Option<Request>,
    bytes: usize,
}

enum Work {
    /// Nothing was decoded but the header: an unknown version of ApiVersions.
    Versions,
    /// Its batches are on their way.
    Produce(produce::Pending),
    Request(Request),
}

/// Bytes of a request as it came, which count until it is answered or its batches count elsewhere.
struct Room {
    _connection: OwnedSemaphorePermit,
    _total: Option<Counted>,
}

/// A share of a room that shows in a gauge.
pub struct Counted {
    permit: OwnedSemaphorePermit,
    gauge: Gauge,
}

impl Counted {
    pub fn new(permit: OwnedSemaphorePermit, gauge: Gauge) -> Self {
        gauge.inc_by(permit.num_permits() as i64);
        Self { permit, gauge }
    }

    pub fn bytes(&self) -> usize {
        self.permit.num_permits()
    }

    /// Gives back what is above `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        let excess = self.permit.num_permits().saturating_sub(bytes);
        if let Some(excess) = self.permit.split(excess) {
            self.gauge.dec_by(excess.num_permits() as i64);
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.gauge.dec_by(self.permit.num_permits() as i64);
    }
}

/// Why a client is cut off.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("request of {api} version {version}: {source}")]
    Decode { api: &'static str, version: i16, source: DecodeError },
    #[error(transparent)]
    Header(#[from] DecodeError),
    #[error("{api} with partitions that would take {bytes} bytes of memory; the limit is {}", WORKING_BYTES_MAX)]
    TooMuchMemory { api: &'static str, bytes: usize },
    #[error("its session expired without reauthentication")]
    LoginOver,
    #[error("api key {} version {} is not served", .0.api_key, .0.version)]
    NotServed(RequestHeader),
}

/// `certified`: the name that the client's certificate gives it.
pub async fn serve<R, W>(
    door: &Arc<KafkaDoor>,
    (from, certified, stranger): (SocketAddr, Option<String>, Stranger),
    round_trip: Option<Duration>,
    read: R,
    mut write: W,
) where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let mut frames = FrameReader::new(read, door.gateway.config.kafka.request_bytes_max.as_usize());
    let known = tokio::select! {
        known = login::log_in(door, from, certified, &mut frames, &mut write) => known,
        () = stranger.displaced() => None,
    };
    drop(stranger);
    let Some((principal, until)) = known else { return };
    let mut session = Session::new(door.clone(), principal, until);
    session.relay = door.listener.config.shared_address.then(|| Relay::new(door.clone(), &session.principal));
    session.use_up(QuotaKind::Connections, "", 1);
    // The reader bounds it.
    let (owed, inbox) = mpsc::unbounded_channel();
    let reading = async {
        if let Err(fault) = read_requests(&session, frames, owed).await {
            if !matches!(fault, Fault::Frame(FrameError::Io(_) | FrameError::Deadline(_))) {
                door.gateway.telemetry.metrics.kafka_bad_requests.inc();
            }
            let unsupported = &door.gateway.telemetry.metrics.kafka_unsupported;
            match &fault {
                Fault::NotServed(header) => unsupported.record(from, header),
                Fault::Frame(FrameError::Length { .. })
                | Fault::Decode { .. }
                | Fault::Header(_)
                | Fault::TooMuchMemory { .. } => {
                    unsupported.log_invalid(from, &fault);
                }
                Fault::Frame(_) | Fault::LoginOver => {}
            }
            tracing::debug!(%from, %fault, "a Kafka client's connection ends");
        }
        // What was asked before may still be answered, if that is soon.
        tokio::time::sleep(LAST_WORDS).await;
    };
    // Cancel-safe: whichever ends first ends the connection.
    tokio::select! {
        () = answer_requests(&session, Fetcher::new(&session, round_trip), inbox, write) => {}
        () = reading => {}
        () = door.gateway.security.logged_out(&session.principal) => tracing::debug!(%from, "a user's session was ended"),
    }
}

async fn read_requests<R: AsyncRead + Unpin>(
    session: &Session,
    mut frames: FrameReader<R>,
    owed: mpsc::UnboundedSender<Owed>,
) -> Result<(), Fault> {
    let config = &session.gateway().config.kafka;
    let most = config.connection_inflight.as_usize().min(u32::MAX as usize);
    let connection = Arc::new(Semaphore::new(most));
    let backlog = Backlog::new(most);
    let pipeline = Arc::new(Semaphore::new(config.pipeline as usize + 1));
    let mut patience = Patience { start: config.first_request_timeout.0, rest: config.request_timeout.0 };
    loop {
        session.unmuted().await;
        let Some(len) = frames.announced(patience).await? else { return Ok(()) };
        // What the last answer took is known only now.
        session.unmuted().await;
        let Some(room) = take_room(session, &connection, len.min(most), len).await else { return Ok(()) };
        let bytes = frames.take(len, patience).await?;
        patience.start = config.idle_timeout.0;
        session.gateway().telemetry.metrics.kafka_requests.inc();
        let Some((Decoded { header, request, .. }, admission)) = admit(session, &backlog, bytes).await? else {
            return Ok(());
        };
        if session.login_is_over() && !request.as_ref().is_none_or(login::is_part) {
            return Err(Fault::LoginOver);
        }
        let call = Call { version: header.version, client_id: header.client_id.unwrap_or_default() };
        let (work, room) = match request {
            None => (Work::Versions, Some(room)),
            Some(Request::Produce(request)) => {
                let throttled = session.use_up(QuotaKind::ProduceBytes, &call.client_id, len);
                let pending = produce::begin(session, request, &call).await.throttled(throttled);
                // The batches count in their partitions now.
                let Room { _connection, _total } = room;
                let room = pending.is_delayed().then_some(Room { _connection, _total: None });
                (Work::Produce(pending), room)
            }
            Some(request) => (Work::Request(request), Some(room)),
        };
        // Delayed requests are bounded by their bytes: librdkafka sends one partition in each, and would stall at `kafka.pipeline`.
        let is_delayed = matches!((&work, &room), (Work::Produce(_), Some(_)));
        let _place = if is_delayed { None } else { pipeline.clone().acquire_owned().await.ok() };
        let next =
            Owed { _place, correlation_id: header.correlation_id, call, work, _room: room, _admission: admission };
        if owed.send(next).is_err() {
            return Ok(());
        }
    }
}

/// Waits for room. None: the gateway is stopping.
async fn take_room(session: &Session, connection: &Arc<Semaphore>, share: usize, len: usize) -> Option<Room> {
    let permits = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX);
    let mine = connection.clone().acquire_many_owned(permits(share)).await.ok()?;
    let total = match len > SMALL_REQUEST {
        true => {
            let permit = session.door.requests.clone().acquire_many_owned(permits(len)).await.ok()?;
            Some(Counted::new(permit, session.gateway().telemetry.metrics.kafka_inflight_bytes.clone()))
        }
        false => None,
    };
    Some(Room { _connection: mine, _total: total })
}

/// Decodes a request when there is room for it. None: the gateway is stopping.
async fn admit(session: &Session, backlog: &Backlog, bytes: Bytes) -> Result<Option<(Decoded, Admission)>, Fault> {
    let transactions = Transactions::are_served(session.gateway());
    let decoded = decode(bytes.clone(), transactions)?;
    let size = decoded.bytes;
    if let Some(admission) = backlog.enter(session, size).now_or_never() {
        return Ok(admission.map(|admission| (decoded, admission)));
    }
    // It waits as it came, which takes far less, and is decoded once more.
    drop(decoded);
    match backlog.enter(session, size).await {
        Some(admission) => Ok(Some((decode(bytes, transactions)?, admission))),
        None => Ok(None),
    }
}

fn decode(bytes: Bytes, transactions: bool) -> Result<Decoded, Fault> {
    let len = bytes.len();
    let mut reader = Reader::new(bytes, DecodeLimits::default());
    let header = RequestHeader::decode(&mut reader)?;
    let (key, version) = (header.api_key, header.version);
    let Some(api) = header.api().filter(|api| apis::serves(*api, transactions)) else {
        return match key == Api::ApiVersions as i16 {
            true => Ok(Decoded { header, request: None, bytes: len }),
            false => Err(Fault::NotServed(header)),
        };
    };
    let api = api.name();
    let request = Request::decode(&header, &mut reader).map_err(|source| Fault::Decode { api, version, source })?;
    let working = working_bytes(&request);
    if working > WORKING_BYTES_MAX {
        return Err(Fault::TooMuchMemory { api, bytes: working });
    }
    let shared = match request {
        // Batches count in their partitions.
        Request::Produce(_) => 0,
        // Byte strings share the memory of what was received, which has room of its own if it is large.
        _ if len > SMALL_REQUEST => 0,
        _ => len,
    };
    let bytes = shared + working + reader.charged();
    Ok(Decoded { header, request: Some(request), bytes })
}

async fn answer_requests<W: AsyncWrite + Unpin>(
    session: &Session,
    mut fetcher: Fetcher,
    mut inbox: mpsc::UnboundedReceiver<Owed>,
    stream: W,
) {
    let mut outbox = Outbox::new(stream, session.gateway().config.kafka.write_timeout.0);
    let mut shares = ShareSessions::default();
    while let Some(Owed { correlation_id, call, work, _room, _admission, _place }) =
        outbox.flush_before(inbox.recv()).await.flatten()
    {
        let (version, is_produce) = (call.version, matches!(work, Work::Produce(_)));
        if !is_produce && !outbox.flush().await {
            return;
        }
        let (mut response, version, room) = match work {
            // Its first three fields have the same place in every version.
            Work::Versions => (Response::ApiVersions(apis::unknown_version(session.gateway())), 0, None),
            Work::Produce(pending) => {
                match outbox.flush_before(charged(session, &call, pending.finish(session, version))).await {
                    Some(produce::Finished::Answer(response)) => (Response::Produce(response), version, None),
                    Some(produce::Finished::Nothing) => continue,
                    Some(produce::Finished::Failed) | None => break,
                }
            }
            Work::Request(request) => {
                if let Some(relay) = &session.relay {
                    match Box::pin(relay.route(session, &call, correlation_id, &request)).await {
                        Routed::Here => {}
                        Routed::Response(parts) => match outbox.push(parts, false).await {
                            true => continue,
                            false => return,
                        },
                        Routed::Disconnect => break,
                    }
                }
                let answering = apis::answer(session, (&mut fetcher, &mut shares), &call, request);
                let (mut response, room) = charged(session, &call, answering).await;
                if let Response::Fetch(fetched) = &mut response {
                    let partitions = fetched.responses.iter().flat_map(|topic| &topic.partitions);
                    let bytes = partitions.map(|partition| partition.records.len()).sum();
                    fetched.throttle_time_ms = session.use_up(QuotaKind::FetchBytes, &call.client_id, bytes);
                }
                (response, version, room)
            }
        };
        if session.is_over() {
            break;
        }
        downgrade(&mut response, version);
        let (is_fetch, parts) = (matches!(response, Response::Fetch(_)), response.encode(version, correlation_id));
        drop(response);
        let is_sent = match is_fetch {
            true => outbox.push_records(parts, fetcher.held.blocks_others(&session.gateway().storage.memory)).await,
            false => outbox.push(parts, is_produce).await,
        };
        if !is_sent {
            return;
        }
        drop(room);
    }
    outbox.flush().await;
}

/// Whose quota of time is used up is not heard for a while.
pub async fn charged<T>(session: &Session, call: &Call, work: impl Future<Output = T>) -> T {
    let (done, spent) = timed(work).await;
    session.use_up_time(&call.client_id, spent);
    done
}

/// When a request came, for how long it may wait.
pub fn deadline(arrived: Instant, timeout_ms: i32, most: Duration) -> tokio::time::Instant {
    let asked = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    tokio::time::Instant::from_std(arrived) + asked.min(most)
}
