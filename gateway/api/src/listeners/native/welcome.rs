//! The beginning of a connection: who the client is, and what it says later on the same stream.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::config::Rights;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::Allowance;
use esker_gateway_data::security::auth::Principal;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, FrameLimits, Hello, Role, opcode};
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::calls::unknown_opcode;
use super::clients::Shown;
use super::connection::{Client, Door};
use super::frames::{FrameReader, FrameWriter, Ingress};
use super::lane::Lane;
use super::login::{self, Login};

/// How long a refused client is given to take the reason.
const LAST_WORDS: Duration = Duration::from_millis(500);

pub type Refusal = (ErrorCode, String);

/// A client that is in.
pub struct Welcomed {
    pub client: Arc<Client>,
    /// Until when, unless it logs in again. None: as long as it is connected.
    pub until: watch::Receiver<Option<Instant>>,
    /// Answers what else comes on the first stream.
    pub control: JoinSet<()>,
}

/// The client's first stream carries its Hello and its logins, and stays open.
pub async fn welcome(door: &Door, connection: &quinn::Connection, lane: Lane) -> Result<Welcomed, Refusal> {
    let gateway = &door.gateway;
    let limit = gateway.config.quic.hello_timeout.0;
    let refuse = |reason: &str| (ErrorCode::InvalidRequest, reason.to_owned());
    let ingress = Ingress::new(gateway.config.quic.ingress_per_connection.as_usize());
    let accepted = tokio::time::timeout(limit, connection.accept_bi()).await;
    let (send, recv) = accepted.map_err(|_| refuse("no Hello in time"))?.map_err(|e| refuse(&e.to_string()))?;
    let mut reader = FrameReader::new(recv, FrameLimits::HELLO, ingress.clone());
    let mut writer = FrameWriter::new(send);
    let first = reader.next_within(limit).await.map_err(|e| refuse(&e.to_string()))?;
    let frame = first.ok_or_else(|| refuse("the first stream ended without a Hello"))?.frame;
    let shown = certified(door, connection);
    let greeted = check_enabled(gateway, shown.as_ref(), connection.remote_address())
        .and_then(|()| check_hello(gateway, &frame, shown.is_some()))
        .and_then(|(ours, theirs)| Ok((ours, gateway.security.forwarded_address(&theirs)?, theirs.name)));
    let (answer, forwarded, name) = match greeted {
        Ok(greeted) => greeted,
        Err(error) => {
            // The typed error goes out on the stream; the close tells the same to who does not read it.
            let _ = writer.write(&frame.error_answer(&error)).await;
            last_words(&mut writer).await;
            let code = error.error_code().unwrap_or(ErrorCode::InvalidRequest);
            return Err((code, error.message));
        }
    };
    writer.write(&frame.answer(&answer)).await.map_err(|e| refuse(&e.to_string()))?;
    reader.expect(FrameLimits { control_max: login::REQUEST_MAX, frame_max: login::REQUEST_MAX });
    let from = forwarded.map_or(connection.remote_address(), |address| SocketAddr::new(address, 0));
    let (principal, until) = identify(gateway, shown, from, (&mut reader, &mut writer)).await?;
    let (held, until) = watch::channel(until);
    let mut control = JoinSet::new();
    control.spawn(listen(gateway.clone(), principal.clone(), (reader, writer), answer, held));
    let counters = gateway.telemetry.usage.of_client(principal.client_name(&name));
    let quota = Allowance { security: gateway.security.clone(), principal: principal.name.clone(), client: name };
    let client = Client {
        gateway: gateway.clone(),
        groups: door.groups.clone(),
        transactions: door.transactions.clone(),
        queues: door.queues.clone(),
        principal,
        quota,
        counters,
        ingress,
        lane,
    };
    Ok(Welcomed { client: Arc::new(client), until, control })
}

async fn last_words(writer: &mut FrameWriter) {
    writer.finish();
    // Closing drops what has not been sent.
    let _ = tokio::time::timeout(LAST_WORDS, writer.stopped()).await;
}

/// Pings, and logins of who must log in again.
async fn listen(
    gateway: Arc<Gateway>,
    principal: Principal,
    (mut reader, mut writer): (FrameReader, FrameWriter),
    hello: Hello,
    until: watch::Sender<Option<Instant>>,
) {
    let mut login = Login::new(&gateway, principal.from);
    while let Ok(Some(received)) = reader.next().await {
        let frame = received.frame;
        let answer = match frame.opcode {
            opcode::PING => frame.answer(&hello),
            opcode::LOGIN if until.borrow().is_some() => {
                let answered = login.next(&frame, Some(&principal)).await;
                match answered.outcome {
                    Ok(None) => {}
                    Ok(Some(who)) => _ = until.send_replace(end(&gateway, &who)),
                    Err(_) => _ = until.send_replace(Some(Instant::now())),
                }
                let Some(frame) = answered.frame else { return };
                frame
            }
            _ => unknown_opcode(&frame),
        };
        if writer.write(&answer).await.is_err() {
            return;
        }
    }
}

fn end(gateway: &Gateway, who: &esker_gateway_data::security::login::LoggedIn) -> Option<Instant> {
    who.lifetime(gateway.config.quic.login_lifetime).map(|lifetime| Instant::now() + lifetime)
}

fn certified(door: &Door, connection: &quinn::Connection) -> Option<Shown> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    let shown = door.certificates.who(&chain, &door.gateway.cluster.view);
    shown
        .inspect_err(|reason| door.gateway.security.certificate_rejected("quic", connection.remote_address(), reason))
        .ok()
}

/// Rejects the certificate of a disabled user in the response to its Hello, so that the client can report the reason.
fn check_enabled(gateway: &Gateway, shown: Option<&Shown>, from: SocketAddr) -> Result<(), ErrorInfo> {
    let (principal, name, remedy) = match shown {
        None => return Ok(()),
        Some(Shown::Admin(name)) => (
            Principal::by_admin_certificate(name, from),
            name,
            "; if no other superuser is left, issue a certificate under another name with `esker tls issue --role admin`",
        ),
        Some(Shown::User(name)) => (Principal::user(name, None, from, Rights::Rules), name, ""),
    };
    if gateway.cluster.view.read(|state| principal.is_in(state)) {
        return Ok(());
    }
    let reason = format!(
        "user {name:?} is disabled or deleted: a superuser can run `esker user set NAME --disabled false`{remedy}"
    );
    gateway.security.certificate_rejected("quic", from, &reason);
    Err(ErrorInfo::new(ErrorCode::NotAuthorized, reason))
}

/// Who the client is: nobody, by its certificate, or by its login; and until when.
async fn identify(
    gateway: &Gateway,
    shown: Option<Shown>,
    from: SocketAddr,
    (reader, writer): (&mut FrameReader, &mut FrameWriter),
) -> Result<(Principal, Option<Instant>), Refusal> {
    if let Some(Shown::Admin(name) | Shown::User(name)) = &shown {
        gateway.security.audit.logged_in_by_certificate("quic", from.ip(), name);
    }
    let config = &gateway.config.quic;
    let rights = config.rights.of(config.knows_callers());
    match shown {
        Some(Shown::Admin(name)) => return Ok((Principal::by_admin_certificate(&name, from), None)),
        Some(Shown::User(name)) => return Ok((Principal::user(&name, None, from, rights), None)),
        None if !config.login.is_empty() => {}
        None if config.knows_callers() => {
            let reason = "the client certificate was rejected; the gateway's log has the reason";
            return Err((ErrorCode::NotAuthorized, reason.to_owned()));
        }
        None => return Ok((Principal::anonymous(from, rights), None)),
    }
    let mut login = Login::new(gateway, from);
    match login::log_in(&mut login, reader, writer, config.hello_timeout.0).await {
        Ok(who) => Ok((Principal::user(&who.user, who.generation, from, rights), end(gateway, &who))),
        Err(reason) => {
            last_words(writer).await;
            Err((ErrorCode::NotAuthorized, reason))
        }
    }
}

/// Our hello and the client's. `known`: it need not log in.
fn check_hello(gateway: &Gateway, frame: &Frame, known: bool) -> Result<(Hello, Hello), ErrorInfo> {
    let invalid = |reason: &str| ErrorInfo::new(ErrorCode::InvalidRequest, reason);
    if frame.opcode != opcode::HELLO {
        return Err(invalid("the first frame of a connection must be a Hello"));
    }
    let hello: Hello = frame.decode_control().map_err(|e| invalid(&format!("the Hello does not parse: {e}")))?;
    let cluster = gateway.cluster.view.read(|state| state.cluster().map(|cluster| cluster.id));
    let login =
        gateway.config.quic.login.iter().filter(|_| !known).map(|mechanism| mechanism.name().to_owned()).collect();
    let ours = Hello { login, ..Hello::new(Role::Gateway, cluster, &gateway.config.node_name, gateway.cluster.boot) };
    if hello.agreed_version(&ours).is_none() {
        let message = format!(
            "no common protocol version: the client knows {} to {}, this gateway {} to {}",
            hello.version_min, hello.version_max, ours.version_min, ours.version_max
        );
        return Err(ErrorInfo::new(ErrorCode::UnsupportedVersion, message));
    }
    match (hello.cluster_id(), cluster) {
        (Some(theirs), Some(id)) if theirs != id => {
            Err(ErrorInfo::new(ErrorCode::WrongCluster, format!("this is cluster {id}, not {theirs}")))
        }
        _ => Ok((ours, hello)),
    }
}

/// Resolves when the login is over and was not made anew.
pub async fn expired(until: &mut watch::Receiver<Option<Instant>>) {
    loop {
        let end = *until.borrow_and_update();
        let news = async { until.changed().await.is_ok() };
        match end {
            None => {
                if !news.await {
                    std::future::pending::<()>().await;
                }
            }
            Some(end) => {
                // Whoever can't log in any more still has until then.
                if tokio::time::timeout_at(end, news).await != Ok(true) {
                    return tokio::time::sleep_until(end).await;
                }
            }
        }
    }
}
