//! A minimal Kafka client: connects to a listener's advertised address, authenticates, and fetches one record.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Buf, BufMut, Bytes};
use esker_client::{Identity, Login, Trust};
use esker_wire::scram::{self, Digest};
use ring::rand::{SecureRandom, SystemRandom};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::listeners::Listener;
use super::report::Outcome;
use super::scratch::Written;
use crate::args::Verify;
use crate::commands::connect;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// API key and version. These versions have no tagged fields.
type Api = (i16, i16);
const FETCH: Api = (1, 4);
const SASL_HANDSHAKE: Api = (17, 1);
const API_VERSIONS: Api = (18, 0);
const SASL_AUTHENTICATE: Api = (36, 0);

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

#[derive(Clone)]
pub struct Prober {
    /// None: no CA is known (`--insecure`).
    tls: Option<Arc<ClientConfig>>,
    login: Option<Login>,
}

impl Prober {
    pub fn new(args: &Verify) -> Result<Self> {
        let (config, identity) = connect::target(&args.connect)?;
        let cluster_ca = if let Trust::CaFile(path) = &config.trust { Some(path) } else { None };
        let mut roots = RootCertStore::empty();
        for path in cluster_ca.into_iter().chain(&args.kafka_ca) {
            let certificates =
                esker_text::pem::certificates(path).with_context(|| format!("cannot read {}", path.display()))?;
            roots.add_parsable_certificates(certificates);
        }
        let tls = (!roots.is_empty())
            .then(|| Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()));
        let login = if let Some(Identity::Password(login)) = identity { Some(login) } else { None };
        Ok(Self { tls, login })
    }

    /// The listener's gateway must lead the record's partition.
    pub async fn probe(&self, listener: &Listener, topic: &str, written: &Written) -> Result<Outcome> {
        let address = listener.advertised.clone();
        let (prober, listener, topic, written) = (self.clone(), listener.clone(), topic.to_owned(), written.clone());
        tokio::task::spawn_blocking(move || prober.converse(&listener, &topic, &written)).await?.context(address)
    }

    fn converse(&self, listener: &Listener, topic: &str, written: &Written) -> Result<Outcome> {
        let address = &listener.advertised;
        let socket = dial(address)
            .context("cannot connect; check the advertised address and the firewall, or pass --skip-listener")?;
        let stream: Box<dyn Stream> = match (&self.tls, listener.cert.is_empty()) {
            (_, true) => Box::new(socket),
            (Some(tls), false) => Box::new(handshake(tls, address, socket)?),
            (None, false) => return Ok(Outcome::Skipped(format!("{address}: connected; pass --kafka-ca to test TLS"))),
        };
        if !listener.client_ca.is_empty() {
            return Ok(Outcome::Passed(format!("{address}: TLS only, because it requires a client certificate")));
        }
        let mut connection = Connection(stream);
        let code = connection.request(API_VERSIONS, &[]).context("no response to ApiVersions")?.try_get_i16()?;
        ensure!(code == 0, "ApiVersions returned error code {code}");
        if !listener.login.is_empty() {
            let offered =
                |digest: &Digest| listener.login.iter().any(|name| name.eq_ignore_ascii_case(digest.mechanism()));
            let (Some(login), Some(digest)) = (&self.login, Digest::ALL.into_iter().find(offered)) else {
                return Ok(Outcome::Passed(format!("{address}: ApiVersions only; a fetch requires SCRAM and --user")));
            };
            connection.authenticate(digest, login).with_context(|| format!("cannot authenticate as {}", login.user))?;
        }
        match connection.fetch(topic, written)? {
            0 => Ok(Outcome::Passed(format!("{address}: fetched the record"))),
            TOPIC_AUTHORIZATION_FAILED => {
                Ok(Outcome::Passed(format!("{address}: ApiVersions only; ACLs deny the fetch")))
            }
            NOT_LEADER_OR_FOLLOWER => {
                bail!("this address leads to another gateway: each gateway must advertise its own")
            }
            UNKNOWN_TOPIC_OR_PARTITION => {
                bail!("the broker at this address does not have the test topic: is it another cluster?")
            }
            code => bail!("Fetch returned error code {code}"),
        }
    }
}

fn dial(address: &str) -> Result<TcpStream> {
    let mut connected = Err(anyhow!("the name has no address"));
    for resolved in address.to_socket_addrs()? {
        connected = connected.or_else(|_| Ok(TcpStream::connect_timeout(&resolved, TIMEOUT)?));
    }
    let socket = connected?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

fn handshake(
    tls: &Arc<ClientConfig>,
    address: &str,
    mut socket: TcpStream,
) -> Result<StreamOwned<ClientConnection, TcpStream>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
    let mut session = ClientConnection::new(tls.clone(), ServerName::try_from(host.to_owned())?)?;
    while session.is_handshaking() {
        session
            .complete_io(&mut socket)
            .context("TLS handshake failed; if another CA issued the certificate, pass --kafka-ca")?;
    }
    Ok(StreamOwned::new(session, socket))
}

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

struct Connection(Box<dyn Stream>);

impl Connection {
    /// Returns the response without its header.
    fn request(&mut self, (key, version): Api, body: &[u8]) -> Result<Bytes> {
        let mut request = Vec::new();
        request.put_i16(key);
        request.put_i16(version);
        request.put_i32(0); // correlation id
        put_string(&mut request, "esker-verify")?;
        request.put_slice(body);
        self.0.write_all(&[&i32::try_from(request.len())?.to_be_bytes()[..], &request].concat())?;
        self.0.flush()?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        ensure!((4..=RESPONSE_BYTES_MAX).contains(&length), "the response is not in the Kafka protocol");
        let mut response = vec![0; length];
        self.0.read_exact(&mut response)?;
        Ok(Bytes::from(response).slice(4..))
    }

    fn authenticate(&mut self, digest: Digest, login: &Login) -> Result<()> {
        let mut body = Vec::new();
        put_string(&mut body, digest.mechanism())?;
        let code = self.request(SASL_HANDSHAKE, &body)?.try_get_i16()?;
        ensure!(code == 0, "SaslHandshake returned error code {code}");
        let mut nonce = [0; 24];
        SystemRandom::new().fill(&mut nonce).map_err(|_| anyhow!("no random numbers are available"))?;
        let (client, first) = scram::Client::new(digest, &login.user, &nonce);
        let (proof, last) = client.prove(login.password.as_bytes(), &self.exchange(&first)?)?;
        Ok(proof.check(&self.exchange(&last)?)?)
    }

    fn exchange(&mut self, token: &[u8]) -> Result<Bytes> {
        let mut response =
            self.request(SASL_AUTHENTICATE, &[&i32::try_from(token.len())?.to_be_bytes()[..], token].concat())?;
        let (code, message) = (response.try_get_i16()?, string(&mut response)?);
        ensure!(code == 0, "{}", String::from_utf8_lossy(&message));
        let length = response.try_get_i32()?;
        take(&mut response, length)
    }

    /// Returns the partition's error code. If that is 0, the response had the record.
    fn fetch(&mut self, topic: &str, written: &Written) -> Result<i16> {
        const FETCH_BYTES: i32 = 64 << 10;
        let mut body = Vec::new();
        body.put_i32(-1); // replica id
        body.put_i32(5_000); // max wait, ms
        body.put_i32(1); // min bytes
        body.put_i32(FETCH_BYTES);
        body.put_i8(0); // read_uncommitted
        body.put_i32(1); // topics
        put_string(&mut body, topic)?;
        body.put_i32(1); // partitions
        body.put_u32(written.partition);
        body.put_i64(written.offset);
        body.put_i32(FETCH_BYTES);
        let mut response = self.request(FETCH, &body)?;
        take(&mut response, 8)?; // throttle time, topics
        string(&mut response)?;
        take(&mut response, 8)?; // partitions, index
        let code = response.try_get_i16()?;
        // The record is not compressed, so the response holds its value verbatim.
        let has_record = response.windows(written.value.len()).any(|bytes| bytes == written.value.as_bytes());
        ensure!(code != 0 || has_record, "the Fetch response does not contain the test record");
        Ok(code)
    }
}

fn put_string(buffer: &mut Vec<u8>, text: &str) -> Result<()> {
    buffer.put_i16(i16::try_from(text.len())?);
    buffer.put_slice(text.as_bytes());
    Ok(())
}

fn string(response: &mut Bytes) -> Result<Bytes> {
    let length = response.try_get_i16()?;
    take(response, length.into())
}

/// A negative length stands for null, and yields no bytes.
fn take(response: &mut Bytes, length: i32) -> Result<Bytes> {
    let length = usize::try_from(length).unwrap_or(0);
    ensure!(length <= response.len(), "the response is truncated");
    Ok(response.split_to(length))
}
