//! One QUIC connection to one gateway.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use esker_types::hello::Hello;
use esker_types::{Frame, Role, opcode};
use esker_wire::native::{ACK_DELAY, PACKETS_PER_ACK};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{
    AckFrequencyConfig, Endpoint, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, SendStream, TransportConfig, VarInt,
};

use crate::config::ClientConfig;
use crate::error::{Error, RemoteError};
use crate::identity::Identity;
use crate::login::{Control, stay};
use crate::stream::{FrameReader, write_frame};
use crate::tls;

/// All streams of a connection together: what a gateway can make this client hold.
const CONNECTION_WINDOW: u32 = 64 << 20;
/// Sent and not acknowledged by the peer's QUIC stack.
const SEND_WINDOW: u64 = 16 << 20;
/// Until the next address of a gateway is tried as well.
const STAGGER: Duration = Duration::from_millis(250);
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Two keep-alives may be lost. A gateway that is gone is noticed earlier: by stalled requests, see `cluster`.
const IDLE_TIMEOUT: Duration = Duration::from_secs(12);
/// Bursts of many connections' worth of packets wait here while the core is busy.
const SOCKET_BUFFER: usize = 4 << 20;

/// A connection whose hellos were exchanged.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) server: String,
    quic: quinn::Connection,
    /// Keeps its socket: each connection has its own, so that receiving is not bound to one core.
    endpoint: Endpoint,
    /// The control stream stays open as long as the connection. None: it is used for more logins.
    _control: Option<Control>,
}

impl Connection {
    /// `server` names the gateway. The connection goes to the first of it and its `alternatives` that completes a handshake.
    pub(crate) async fn open(
        (server, alternatives): (&str, &[String]),
        (config, identity): (&ClientConfig, Option<&Identity>),
        tls: Arc<QuicClientConfig>,
        hello: &Hello,
    ) -> Result<Self, Error> {
        let names = std::iter::once(server).chain(alternatives.iter().map(String::as_str));
        let dials: Vec<_> = names.map(|name| dial(name, config, &tls)).collect();
        let open = async {
            let (quic, endpoint) = first_success(dials).await?;
            Self::greet(server, quic, endpoint, identity, hello).await
        };
        let limit = config.connect_timeout;
        tokio::time::timeout(limit, open).await.unwrap_or_else(|_| {
            let names = [&[server.to_owned()], alternatives].concat().join(", ");
            Err(Error::Unreachable(format!(
                "{names}: no response within {limit:?} (the gateway is down, or a firewall or load balancer blocks UDP)"
            )))
        })
    }

    async fn greet(
        server: &str,
        quic: quinn::Connection,
        endpoint: Endpoint,
        identity: Option<&Identity>,
        hello: &Hello,
    ) -> Result<Self, Error> {
        let protocol = |reason: String| Error::Protocol { server: server.to_owned(), reason };
        let lost = |reason: String| Error::Unreachable(format!("{server}: {reason}"));
        let (mut send, receive) = quic.open_bi().await.map_err(|e| lost(e.to_string()))?;
        let mut receive = FrameReader::new(receive);
        let frame = Frame::new(opcode::HELLO, 1, hello);
        write_frame(&mut send, &frame).await.map_err(|e| lost(e.to_string()))?;
        let answer = receive.next().await.map_err(|e| lost(e.to_string()))?;
        let answer = answer.ok_or_else(|| lost("closed during the hello".to_owned()))?;
        if answer.is_error() {
            return Err(Error::Refused(RemoteError::of(&answer).map_err(|e| protocol(e.to_string()))?));
        }
        let peer: Hello = answer.decode_control().map_err(|e| protocol(e.to_string()))?;
        if answer.opcode != opcode::HELLO || peer.role() != Role::Gateway {
            return Err(protocol(format!("expected the hello of a gateway, got one of a {}", peer.role().as_str())));
        }
        if hello.agreed_version(&peer).is_none() {
            let (min, max) = (peer.version_min, peer.version_max);
            return Err(protocol(format!("it speaks versions {min} to {max}: use another build of this client")));
        }
        let mut control = Control { server: server.to_owned(), send, receive, request: frame.request_id };
        let lifetime = match peer.login.is_empty() {
            true => None,
            false => control.log_in(&peer.login, identity).await?,
        };
        let control = match (lifetime, identity) {
            (Some(lifetime), Some(identity)) => {
                tokio::spawn(stay(quic.clone(), control, (peer.login, identity.clone()), lifetime));
                None
            }
            _ => Some(control),
        };
        Ok(Self { server: server.to_owned(), quic, endpoint, _control: control })
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.quic.close_reason().is_some()
    }

    /// Why it was closed, for messages.
    pub(crate) fn why_closed(&self) -> String {
        self.quic.close_reason().map_or_else(|| "the connection was lost".to_owned(), |e| e.to_string())
    }

    pub(crate) async fn open_stream(&self) -> Result<(SendStream, FrameReader), Error> {
        let (send, receive) =
            self.quic.open_bi().await.map_err(|e| Error::Unreachable(format!("{}: {e}", self.server)))?;
        Ok((send, FrameReader::new(receive)))
    }

    /// Datagrams received so far: if it stands still while something is asked, the peer is gone.
    pub(crate) fn heard(&self) -> u64 {
        self.quic.stats().udp_rx.datagrams
    }

    pub(crate) fn close(&self) {
        self.quic.close(VarInt::from_u32(0), b"done");
    }

    /// Waits until the peer knows that the connection is closed, or does not answer.
    pub(crate) async fn closed(&self) {
        self.endpoint.wait_idle().await;
    }
}

/// Resolves a name and makes the QUIC handshake.
async fn dial(
    server: &str,
    config: &ClientConfig,
    tls: &Arc<QuicClientConfig>,
) -> Result<(quinn::Connection, Endpoint), Error> {
    let unreachable = |why: String| Error::Unreachable(format!("{server}: {why}"));
    let host = host_of(server)?;
    let addresses = tokio::net::lookup_host(server).await.map_err(|e| unreachable(e.to_string()))?;
    let mut handshakes = Vec::new();
    for address in addresses.take(4) {
        handshakes.push(async move {
            let endpoint = endpoint(address, config).map_err(|e| unreachable(format!("no socket: {e}")))?;
            let mut quic_config = quinn::ClientConfig::new(tls.clone());
            quic_config.transport_config(Arc::new(transport(config)));
            let connecting = endpoint.connect_with(quic_config, address, host);
            match connecting.map_err(|e| unreachable(e.to_string()))?.await {
                Ok(quic) => Ok((quic, endpoint)),
                Err(failure) => Err(tls::certificate_error(server, &config.trust, &failure)
                    .unwrap_or_else(|| unreachable(failure.to_string()))),
            }
        });
    }
    first_success(handshakes).await
}

/// Starts the attempts in order, each when the one before has failed or [`STAGGER`] has passed. UDP to a dead address fails only by
/// timing out, so the attempts overlap. A certificate error is final: the address is reachable, and the setup is wrong.
async fn first_success<T>(attempts: Vec<impl Future<Output = Result<T, Error>>>) -> Result<T, Error> {
    let (mut waiting, mut running) = (attempts.into_iter(), FuturesUnordered::new());
    let mut last = Error::Unreachable("the name has no address".to_owned());
    loop {
        running.extend(waiting.next());
        let outcome = tokio::select! {
            biased;
            outcome = running.next() => outcome,
            () = tokio::time::sleep(STAGGER), if waiting.len() > 0 => continue,
        };
        match outcome {
            Some(Ok(done)) => return Ok(done),
            Some(Err(error @ Error::Certificate(_))) => return Err(error),
            Some(Err(error)) => last = error,
            None => return Err(last),
        }
    }
}

fn host_of(server: &str) -> Result<&str, Error> {
    let bad = || Error::Config(format!("{server:?} is not host:port"));
    let (host, port) = server.rsplit_once(':').ok_or_else(bad)?;
    port.parse::<u16>().map_err(|_| bad())?;
    let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    if host.is_empty() { Err(bad()) } else { Ok(host) }
}

fn endpoint(to: SocketAddr, config: &ClientConfig) -> std::io::Result<Endpoint> {
    let local = match to.ip() {
        IpAddr::V4(ip) if ip.is_loopback() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_loopback() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let socket = esker_quic::bind(SocketAddr::new(local, 0), SOCKET_BUFFER)?;
    let mut endpoint_config = EndpointConfig::default();
    endpoint_config.max_udp_payload_size(config.mtu_max.max(1472)).map_err(std::io::Error::other)?;
    Endpoint::new(endpoint_config, None, socket, Arc::new(esker_quic::Tokio))
}

fn transport(config: &ClientConfig) -> TransportConfig {
    let mut transport = TransportConfig::default();
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(config.mtu_max);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(PACKETS_PER_ACK.into()).max_ack_delay(Some(ACK_DELAY));
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(0)) // gateways open none
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .stream_receive_window(VarInt::from_u32(config.stream_window))
        .receive_window(VarInt::from_u32(CONNECTION_WINDOW))
        .send_window(SEND_WINDOW)
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_idle_timeout(Some(IdleTimeout::try_from(IDLE_TIMEOUT).expect("12 s fit a varint of milliseconds")))
        .datagram_receive_buffer_size(None)
        .mtu_discovery_config(Some(mtu))
        .ack_frequency_config(Some(acks))
        .enable_segmentation_offload(config.gso);
    transport
}
