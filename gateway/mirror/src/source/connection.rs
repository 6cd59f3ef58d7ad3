//! One connection to a broker of the source, with one request in flight.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use esker_kafka::{Api, Request, Response, api_versions};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::buffers::{Buffers, RESPONSE_BYTES_MAX, Reserved};
use super::call::Call;
use super::error::{SourceError, accepted};
use super::tls;
use crate::config::Tls;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time without a byte of the response.
const SILENCE_MAX: Duration = Duration::from_secs(40);
/// The longest time for a whole response, so that a broker cannot hold buffers by sending single bytes.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(300);
/// Brokers close connections after ten idle minutes, load balancers earlier.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Responses without records: the metadata of some 300,000 partitions.
const CONTROL_BYTES_MAX: usize = 32 << 20;
const HANDSHAKE_BYTES_MAX: usize = 64 << 10;
/// The last version of Fetch that identifies topics by name.
const FETCH_BY_NAME: i16 = 12;
const CLIENT_ID: &str = "esker-mirror";

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// After an error or a cancelled call the connection must be dropped.
pub struct Connection {
    stream: Box<dyn Stream>,
    address: String,
    buffers: Buffers,
    /// By API key.
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    correlation_id: i32,
    used: Instant,
    /// The SASL session ends soon after this. A new connection is simpler than reauthentication.
    expires: Option<Instant>,
}

impl Connection {
    /// Connects and negotiates versions. Certificates are read each time, so that renewed ones take effect.
    pub async fn open(address: &str, tls: Option<&Tls>, buffers: Buffers) -> Result<Self, SourceError> {
        let unreachable =
            |reason: String| SourceError::Unreachable { address: address.to_owned(), during: None, reason };
        let socket = within(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        let socket = socket.map_err(|error| unreachable(format!("cannot connect: {error}")))?;
        socket.set_nodelay(true).map_err(|error| unreachable(error.to_string()))?;
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(secure(address, tls, socket).await?),
            None => Box::new(socket),
        };
        let mut connection = Self {
            stream,
            address: address.to_owned(),
            buffers,
            versions: BTreeMap::from([(Api::ApiVersions as i16, 0..=0)]),
            correlation_id: 0,
            used: Instant::now(),
            expires: None,
        };
        let response = connection.call(api_versions::Request::default()).await.map_err(|error| match error {
            SourceError::Unreachable { reason, .. } if tls.is_none() => {
                unreachable(format!("{reason}; if the listener uses TLS, set `ca` or `tls = true`"))
            }
            SourceError::TooLarge { .. } => connection
                .malformed("this is not a Kafka listener, or it uses TLS: set `ca` or `tls = true`".to_owned()),
            other => other,
        })?;
        accepted(response.error_code, None, || format!("{address}: ApiVersions"))?;
        let ranges = response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
        connection.versions = ranges.collect();
        Ok(connection)
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn limit_lifetime(&mut self, lifetime: Duration) {
        self.expires = Instant::now().checked_add(lifetime / 2);
    }

    pub fn is_reusable(&self) -> bool {
        self.used.elapsed() < IDLE_MAX && self.expires.is_none_or(|at| Instant::now() < at)
    }

    pub async fn call<C: Call>(&mut self, request: C) -> Result<C::Response, SourceError> {
        let response = self.exchange(&request.into_request(), C::VERSIONS).await?;
        Ok(C::from_response(response).expect("a response is decoded as the API of its request"))
    }

    /// Sends `request` in the highest of `versions` that the broker supports.
    pub async fn exchange(
        &mut self,
        request: &Request,
        versions: RangeInclusive<i16>,
    ) -> Result<Response, SourceError> {
        let api = request.api();
        let lacks_ids = matches!(request, Request::Fetch(fetch) if fetch.topics.iter().any(|t| t.topic_id.is_nil()));
        let supported = self.versions.get(&(api as i16));
        let usable = |version: &i16| {
            supported.is_some_and(|range| range.contains(version)) && !(lacks_ids && *version > FETCH_BY_NAME)
        };
        let Some(version) = versions.rev().find(usable) else {
            let name = api.name();
            return Err(self.malformed(format!("the broker has no usable version of {name}; Kafka 2.8 or later has")));
        };
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let parts = request.encode(version, self.correlation_id, Some(CLIENT_ID));
        let body = self.transfer(api, &parts).await?;
        self.used = Instant::now();
        match Response::decode(api, version, body) {
            Ok((id, response)) if id == self.correlation_id => Ok(response),
            Ok((id, _)) => Err(self.malformed(format!("a response has the unknown correlation id {id}"))),
            Err(error) => Err(self.malformed(format!("the response to {} is malformed: {error}", api.name()))),
        }
    }

    async fn transfer(&mut self, api: Api, parts: &[Bytes]) -> Result<Bytes, SourceError> {
        let length = parts.iter().map(Bytes::len).sum::<usize>() as u32;
        let mut frame = length.to_be_bytes().to_vec();
        parts.iter().for_each(|part| frame.extend_from_slice(part));
        let stream = &mut self.stream;
        let announced = within(SILENCE_MAX, async {
            stream.write_all(&frame).await?;
            stream.flush().await?;
            stream.read_u32().await
        });
        let bytes = announced.await.map_err(|error| self.broken(api, &error))? as usize;
        let max = match api {
            Api::Fetch => RESPONSE_BYTES_MAX,
            Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate => HANDSHAKE_BYTES_MAX,
            _ => CONTROL_BYTES_MAX,
        };
        if bytes > max {
            return Err(SourceError::TooLarge { address: self.address.clone(), bytes, max });
        }
        let mut buffer =
            if api == Api::Fetch { self.buffers.reserve(bytes).await } else { Reserved::outside_budget(bytes) };
        let mut rest = (&mut self.stream).take(bytes as u64);
        let filled = within(RESPONSE_TIME_MAX, async {
            while buffer.bytes.len() < bytes {
                if within(SILENCE_MAX, rest.read_buf(&mut buffer.bytes)).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            Ok(())
        });
        filled.await.map_err(|error| self.broken(api, &error))?;
        Ok(buffer.freeze())
    }

    fn malformed(&self, reason: String) -> SourceError {
        SourceError::Protocol { address: self.address.clone(), reason }
    }

    fn broken(&self, api: Api, error: &io::Error) -> SourceError {
        let address = self.address.clone();
        // With TLS 1.3, a rejected client certificate shows only at the first read.
        if let Some(alert) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            let reason = format!("TLS failed: {alert}; if the listener requires mutual TLS, check `cert` and `key`");
            return SourceError::Authentication { address, reason };
        }
        let reason = match error.kind() {
            io::ErrorKind::UnexpectedEof => format!("the broker closed the connection during {}", api.name()),
            _ => format!("{} failed: {error}", api.name()),
        };
        SourceError::Unreachable { address, during: Some(api), reason }
    }
}

async fn secure(address: &str, tls: &Tls, socket: TcpStream) -> Result<impl Stream + use<>, SourceError> {
    let failed = |reason: String| SourceError::Authentication { address: address.to_owned(), reason };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(|_| failed("the host name is invalid".to_owned()))?;
    let connector = TlsConnector::from(tls::client_config(tls).map_err(failed)?);
    within(CONNECT_TIMEOUT, connector.connect(name, socket)).await.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => failed(format!("TLS failed: {}", tls::explain(&error))),
        _ => SourceError::Unreachable {
            during: None,
            address: address.to_owned(),
            reason: format!("the TLS handshake failed: {error}; check that the listener uses TLS"),
        },
    })
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
