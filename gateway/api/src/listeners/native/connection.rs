//! Connections and their streams. A panic or a broken frame in one stream ends that stream; a peer that breaks the
//! handshake, or whose first stream is not a Hello, loses the connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use esker_gateway_data::config::{BATCH_BYTES_MAX, principals};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::Allowance;
use esker_gateway_data::security::auth::Principal;
use esker_gateway_data::telemetry::usage::Counters;
use esker_gateway_services::coordinators::groups::Groups;
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_gateway_services::queues::Queues;
use esker_metadata_core::QuotaKind;
use esker_net::BoxFuture;
use esker_types::{ErrorCode, FrameLimits, opcode};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::clients::ClientCertificates;
use super::frames::{FrameReader, FrameWriter, Ingress, Received, StreamError};
use super::lane::{Kind, Lane};
use super::welcome::{Welcomed, expired, welcome};
use super::{calls, produce, read};
use crate::admin::Caller;

/// What a client may make us buffer with one frame: a batch and its request, or a call. Larger batches come on streams to
/// partitions whose topic takes them.
pub const CLIENT_LIMITS: FrameLimits =
    FrameLimits { control_max: 256 << 10, frame_max: BATCH_BYTES_MAX as u32 + (256 << 10) };

/// The send window of every connection under memory pressure.
const SEND_WINDOW_MIN: u64 = 128 << 10;

/// The QUIC door.
pub struct Door {
    pub gateway: Arc<Gateway>,
    pub groups: Groups,
    pub transactions: Transactions,
    pub queues: Queues,
    pub endpoint: quinn::Endpoint,
    pub certificates: Arc<ClientCertificates>,
    pub tasks: TaskTracker,
    pub cancel: CancellationToken,
    handshakes: AtomicUsize,
}

/// One client, as its streams see it.
pub struct Client {
    pub gateway: Arc<Gateway>,
    pub groups: Groups,
    pub transactions: Transactions,
    pub queues: Queues,
    pub principal: Principal,
    pub quota: Allowance,
    /// What passes for it.
    pub counters: Arc<Counters>,
    pub ingress: Ingress,
    pub lane: Lane,
}

impl Client {
    pub fn caller(&self) -> Caller<'_> {
        Caller {
            gateway: &self.gateway,
            groups: &self.groups,
            transactions: &self.transactions,
            queues: &self.queues,
            principal: &self.principal,
        }
    }
}

impl Door {
    pub fn new(
        gateway: Arc<Gateway>,
        (groups, transactions, queues): (Groups, Transactions, Queues),
        (endpoint, certificates): (quinn::Endpoint, Arc<ClientCertificates>),
        tasks: TaskTracker,
        cancel: CancellationToken,
    ) -> Self {
        Self {
            gateway,
            groups,
            transactions,
            queues,
            endpoint,
            certificates,
            tasks,
            cancel,
            handshakes: AtomicUsize::new(0),
        }
    }
}

/// Takes connections until cancelled.
pub fn accept(door: Arc<Door>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let Some(Some(incoming)) = door.cancel.run_until_cancelled(door.endpoint.accept()).await else { return };
            let quic = &door.gateway.config.quic;
            if door.endpoint.open_connections() >= quic.connections_max as usize {
                door.gateway.telemetry.metrics.connections_refused.inc();
                incoming.refuse();
                continue;
            }
            // With many half-open connections, whoever comes must first show that packets to its address reach it.
            if door.handshakes.load(Ordering::Relaxed) >= quic.retry_above as usize && incoming.may_retry() {
                // Fails only for an address that is validated already.
                let _ = incoming.retry();
                continue;
            }
            door.handshakes.fetch_add(1, Ordering::Relaxed);
            let (running, cancel) = (door.clone(), door.cancel.clone());
            door.tasks.spawn(async move {
                let lane = Lane::new(running.gateway.storage.replay_threads.clone());
                let established = handshake(&running, incoming, &lane).await;
                running.handshakes.fetch_sub(1, Ordering::Relaxed);
                if let Some(connection) = established {
                    running.gateway.telemetry.metrics.connections.inc();
                    cancel.run_until_cancelled(serve(&running, &connection, lane)).await;
                    running.gateway.telemetry.metrics.connections.dec();
                    close(&connection, ErrorCode::ShuttingDown, "the connection is closed");
                }
            });
        }
    })
}

async fn handshake(door: &Door, incoming: quinn::Incoming, lane: &Lane) -> Option<quinn::Connection> {
    let from = incoming.remote_address();
    let limit = door.gateway.config.quic.handshake_timeout.0;
    let connecting = lane.accept(incoming).ok()?;
    match tokio::time::timeout(limit, connecting).await {
        Ok(Ok(connection)) => Some(connection),
        Ok(Err(error)) => {
            tracing::debug!(%from, %error, "handshake failed");
            if let quinn::ConnectionError::TransportError(error) = error
                && let Some(reason) = principals::rejection(&error.reason)
            {
                door.gateway.security.certificate_rejected("quic", from, &reason);
            }
            None
        }
        Err(_) => {
            tracing::debug!(%from, "handshake took too long");
            None
        }
    }
}

async fn serve(door: &Door, connection: &quinn::Connection, lane: Lane) {
    let gateway = &door.gateway;
    let stranger = gateway.security.strangers.enter(connection.remote_address().ip());
    let welcomed = tokio::select! {
        welcomed = welcome(door, connection, lane) => welcomed,
        () = stranger.displaced() => Err((ErrorCode::Overloaded, "too many connections are waiting to authenticate".to_owned())),
    };
    drop(stranger);
    let Welcomed { client, mut until, control: _control } = match welcomed {
        Ok(welcomed) => welcomed,
        Err((code, reason)) => {
            gateway.telemetry.metrics.connections_refused.inc();
            tracing::debug!(from = %connection.remote_address(), reason, "client refused");
            close(connection, code, &reason);
            return;
        }
    };
    client.quota.use_up(QuotaKind::Connections, 1).await;
    let mut logged_out = std::pin::pin!(gateway.security.logged_out(&client.principal));
    let mut expired = std::pin::pin!(expired(&mut until));
    // Dropping the set aborts the streams: none outlives its connection.
    let (mut streams, mut room) = (JoinSet::new(), gateway.config.quic.streams_at_first());
    let mut pressure = gateway.storage.memory.pressure.subscribe();
    pressure.mark_changed();
    loop {
        // Cancel-safe: all are.
        let accepted = tokio::select! {
            accepted = connection.accept_bi() => accepted,
            Some(_) = streams.join_next(), if !streams.is_empty() => continue,
            Ok(()) = pressure.changed() => {
                let most = if *pressure.borrow() { SEND_WINDOW_MIN } else { u64::MAX };
                connection.set_send_window(gateway.config.quic.send_window.0.min(most));
                continue;
            }
            () = &mut logged_out => {
                close(connection, ErrorCode::NotAuthorized, "the user's session was ended");
                return;
            }
            () = &mut expired => {
                close(connection, ErrorCode::ShuttingDown, "the session has expired: authenticate again");
                return;
            }
        };
        let Ok((send, recv)) = accepted else { return };
        if streams.len() * 2 >= room as usize && room < gateway.config.quic.streams_max {
            room = (room * 2).min(gateway.config.quic.streams_max);
            connection.set_max_concurrent_bi_streams(room.into());
        }
        let client = client.clone();
        streams.spawn(async move {
            client.gateway.telemetry.metrics.streams.inc();
            let streams = client.gateway.telemetry.metrics.streams.clone();
            // Counted down also when the stream is aborted.
            let _count = Countdown(streams);
            let lane = client.lane.clone();
            lane.follow(Box::pin(stream(client, send, recv))).await;
        });
    }
}

struct Countdown(prometheus_client::metrics::gauge::Gauge);

impl Drop for Countdown {
    fn drop(&mut self) {
        self.0.dec();
    }
}

async fn stream(client: Arc<Client>, send: quinn::SendStream, recv: quinn::RecvStream) {
    let gateway = client.gateway.clone();
    let limit = gateway.config.quic.hello_timeout.0;
    let mut reader = FrameReader::new(recv, CLIENT_LIMITS, client.ingress.clone());
    let mut writer = FrameWriter::new(send);
    let served = match reader.next_within(limit).await {
        Ok(Some(Received { frame, .. })) => match frame.opcode {
            opcode::client::PRODUCE_OPEN => {
                let _counted = client.lane.enter(Kind::Live);
                produce::serve(&client, frame, &mut reader, writer).await
            }
            opcode::client::MIRROR_OPEN => {
                let _counted = client.lane.enter(Kind::Live);
                super::mirror::serve(&client, frame, &mut reader, writer).await
            }
            opcode::client::READ_OPEN => read::serve(&client, frame, writer).await,
            opcode::client::SUBSCRIBE_OPEN => super::subscribe::serve(&client, frame, &mut reader, writer).await,
            _ => calls::serve(&client, frame, &mut reader, &mut writer).await,
        },
        Ok(None) => Ok(()),
        Err(error) => Err(error),
    };
    if let Err(error) = served {
        if !matches!(error, StreamError::Read(_)) {
            gateway.telemetry.metrics.bad_frames.inc();
            tracing::debug!(from = %client.principal.from, %error, "stream ended");
        }
        reader.stop(ErrorCode::InvalidRequest as u32);
    }
}

fn close(connection: &quinn::Connection, code: ErrorCode, reason: &str) {
    connection.close((code as u32).into(), reason.as_bytes());
}
