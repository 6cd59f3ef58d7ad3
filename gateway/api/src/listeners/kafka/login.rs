//! The part of a connection before anybody knows who it is. Nothing else is taken, little is kept, and it ends soon.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use esker_gateway_data::config::Mechanism;
use esker_gateway_data::security::audit::Attempt;
use esker_gateway_data::security::auth::Principal;
use esker_gateway_data::security::login::{Exchange, Failure, LoggedIn, Step};
use esker_kafka::{
    Api, DecodeLimits, Reader, Request, RequestHeader, Response, code, sasl_authenticate, sasl_handshake,
};
use esker_wire::scram::Refused;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::apis;
use super::frames::{FrameError, FrameReader, Patience};
use super::listener::KafkaDoor;
use super::send::send;
use super::session::Session;

/// The largest request before a login.
const REQUEST_MAX: usize = 64 << 10;

/// What has been agreed on.
enum Stage {
    /// Nothing.
    Open,
    /// Tokens come in requests.
    Requests(Exchange),
    /// Tokens come as they are, as clients of old send them.
    Raw(Exchange),
}

/// Who it is, and until when. None: the connection ends.
pub async fn log_in<R, W>(
    door: &KafkaDoor,
    from: SocketAddr,
    certified: Option<String>,
    frames: &mut FrameReader<R>,
    stream: &mut W,
) -> Option<(Principal, Option<Instant>)>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let rights = door.listener.config.asks();
    if door.listener.config.login.is_empty() {
        if let Some(name) = &certified {
            door.gateway.security.audit.logged_in_by_certificate(&door.listener.name, from.ip(), name);
        }
        let known = certified.map(|name| Principal::user(&name, None, from, rights));
        return Some((known.unwrap_or_else(|| Principal::anonymous(from, rights)), None));
    }
    let limit = door.gateway.config.kafka.first_request_timeout.0;
    match tokio::time::timeout(limit, exchange(door, from, frames, stream)).await {
        Ok(Ok(Some(who))) => {
            let until = lifetime(door, &who).map(|lifetime| Instant::now() + lifetime);
            Some((Principal::user(&who.user, who.generation, from, rights), until))
        }
        Ok(Ok(None)) => None,
        Ok(Err(error)) => {
            tracing::debug!(%from, %error, "a Kafka client did not authenticate");
            None
        }
        Err(_) => {
            tracing::debug!(%from, "a Kafka client took too long to authenticate");
            None
        }
    }
}

async fn exchange<R, W>(
    door: &KafkaDoor,
    from: SocketAddr,
    frames: &mut FrameReader<R>,
    stream: &mut W,
) -> Result<Option<LoggedIn>, FrameError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let config = &door.gateway.config.kafka;
    let patience = Patience { start: config.first_request_timeout.0, rest: config.first_request_timeout.0 };
    let mut stage = Stage::Open;
    loop {
        let least = if matches!(stage, Stage::Raw(_)) { 0 } else { RequestHeader::LEN_MIN };
        let Some(len) = frames.announced_within(patience, least..=REQUEST_MAX).await? else { return Ok(None) };
        let bytes = frames.take(len, patience).await?;
        if let Stage::Raw(exchange) = &mut stage {
            let step = exchange.next(&bytes).await;
            let (token, who) = match answer(door, from, exchange, step) {
                Ok(answered) => answered,
                Err(_) => return Ok(None),
            };
            if !send(stream, framed(&token), config.write_timeout.0).await || who.is_some() {
                return Ok(who);
            }
            continue;
        }
        door.gateway.telemetry.metrics.kafka_requests.inc();
        let Some((header, request)) = decode(bytes) else { return Ok(None) };
        let (response, version, outcome) = match (request, &mut stage) {
            (None, _) => (Response::ApiVersions(apis::unknown_version(&door.gateway)), 0, None),
            (Some(Request::ApiVersions(r)), _) => {
                (Response::ApiVersions(apis::versions(&door.gateway, &r, header.version)), header.version, None)
            }
            (Some(Request::SaslHandshake(r)), Stage::Open) => {
                let (response, agreed) = agree(door, &r);
                let refused = agreed.is_none().then_some(Err(Failure::from(Refused)));
                if let Some(exchange) = agreed {
                    stage = if header.version == 0 { Stage::Raw(exchange) } else { Stage::Requests(exchange) };
                }
                (Response::SaslHandshake(response), header.version, refused)
            }
            (Some(Request::SaslAuthenticate(r)), Stage::Requests(exchange)) => {
                let step = exchange.next(&r.auth_bytes).await;
                let (response, outcome) = match answer(door, from, exchange, step) {
                    Ok((token, who)) => (accepted(door, token, who.as_ref()), who.map(Ok)),
                    Err(Failure::Unavailable) => return Ok(None),
                    Err(refused) => (refusal(refused), Some(Err(refused))),
                };
                (Response::SaslAuthenticate(response), header.version, outcome)
            }
            // Whatever it is, it is not for strangers.
            _ => return Ok(None),
        };
        let sent = send(stream, response.encode(version, header.correlation_id), config.write_timeout.0).await;
        match outcome {
            Some(Ok(who)) if sent => return Ok(Some(who)),
            None if sent => {}
            _ => return Ok(None),
        }
    }
}

/// None: not one of ours. A request of None: a version of ApiVersions that is not known.
fn decode(bytes: Bytes) -> Option<(RequestHeader, Option<Request>)> {
    let mut reader = Reader::new(bytes, DecodeLimits::default());
    let header = RequestHeader::decode(&mut reader).ok()?;
    match header.api() {
        Some(Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate) => {
            let request = Request::decode(&header, &mut reader).ok()?;
            Some((header, Some(request)))
        }
        None if header.api_key == Api::ApiVersions as i16 => Some((header, None)),
        _ => None,
    }
}

fn agree(door: &KafkaDoor, request: &sasl_handshake::Request) -> (sasl_handshake::Response, Option<Exchange>) {
    let login = &door.listener.config.login;
    let chosen: Option<&Mechanism> = login.iter().find(|mechanism| mechanism.name() == request.mechanism);
    let response = sasl_handshake::Response {
        error_code: if chosen.is_some() { code::NONE } else { code::UNSUPPORTED_SASL_MECHANISM },
        mechanisms: login.iter().map(|mechanism| mechanism.name().to_owned()).collect(),
    };
    (response, chosen.map(|mechanism| door.gateway.security.passwords.begin(*mechanism)))
}

/// The token to send back, and who it is when that is known.
fn answer(
    door: &KafkaDoor,
    from: SocketAddr,
    exchange: &Exchange,
    step: Result<Step, Failure>,
) -> Result<(Vec<u8>, Option<LoggedIn>), Failure> {
    let attempt = Attempt { door: &door.listener.name, mechanism: exchange.mechanism.name(), from: from.ip() };
    match step {
        Ok(Step::Challenge(token)) => Ok((token, None)),
        Ok(Step::In { who, answer }) => {
            door.gateway.security.audit.logged_in(attempt, &who.user);
            Ok((answer, Some(who)))
        }
        Err(refused) => {
            door.gateway.telemetry.metrics.logins_refused.inc();
            door.gateway.security.audit.login_refused(attempt, exchange.user(), exchange.reason());
            Err(refused)
        }
    }
}

fn refusal(refused: Failure) -> sasl_authenticate::Response {
    sasl_authenticate::Response {
        error_code: code::SASL_AUTHENTICATION_FAILED,
        error_message: Some(refused.to_string()),
        ..Default::default()
    }
}

fn framed(token: &[u8]) -> Vec<Bytes> {
    let mut framed = BytesMut::with_capacity(4 + token.len());
    framed.put_u32(u32::try_from(token.len()).unwrap_or(u32::MAX));
    framed.put_slice(token);
    vec![framed.freeze()]
}

/// For how long a login holds. None: until the connection ends.
fn lifetime(door: &KafkaDoor, who: &LoggedIn) -> Option<Duration> {
    who.lifetime(door.listener.config.login_lifetime)
}

/// `who`: it is in.
fn accepted(door: &KafkaDoor, token: Vec<u8>, who: Option<&LoggedIn>) -> sasl_authenticate::Response {
    let lifetime = who.and_then(|who| lifetime(door, who)).map_or(0, |lifetime| lifetime.as_millis());
    sasl_authenticate::Response {
        error_message: None,
        auth_bytes: token.into(),
        session_lifetime_ms: i64::try_from(lifetime).unwrap_or(i64::MAX),
        ..Default::default()
    }
}

/// It has its place in a login.
pub fn is_part(request: &Request) -> bool {
    matches!(request, Request::ApiVersions(_) | Request::SaslHandshake(_) | Request::SaslAuthenticate(_))
}

/// SaslHandshake on an established connection. It starts a reauthentication if the session expires.
pub fn handshake_again(session: &Session, request: &sasl_handshake::Request) -> sasl_handshake::Response {
    if session.login_until.lock().is_none() {
        return sasl_handshake::Response { error_code: code::ILLEGAL_SASL_STATE, ..Default::default() };
    }
    let (response, exchange) = agree(&session.door, request);
    *session.login_again.lock() = exchange;
    response
}

/// SaslAuthenticate on an established connection.
pub async fn continue_again(session: &Session, request: &sasl_authenticate::Request) -> sasl_authenticate::Response {
    let exchange = session.login_again.lock().take();
    match exchange {
        Some(exchange) => authenticate_again(session, exchange, &request.auth_bytes).await,
        None => sasl_authenticate::Response {
            error_code: code::ILLEGAL_SASL_STATE,
            error_message: Some("unexpected SaslAuthenticate: no handshake is in progress".to_owned()),
            ..Default::default()
        },
    }
}

async fn authenticate_again(session: &Session, mut exchange: Exchange, token: &[u8]) -> sasl_authenticate::Response {
    let door = &session.door;
    let step = exchange.next(token).await;
    let answered = answer(door, session.principal.from, &exchange, step);
    // Whoever it is now, what the connection does was begun by somebody else.
    let same = |who: &LoggedIn| session.principal.is_user(&who.user, who.generation);
    match answered
        .and_then(|(token, who)| if who.as_ref().is_none_or(same) { Ok((token, who)) } else { Err(Refused.into()) })
    {
        Ok((token, None)) => {
            *session.login_again.lock() = Some(exchange);
            accepted(door, token, None)
        }
        Ok((token, Some(who))) => {
            *session.login_until.lock() = lifetime(door, &who).map(|lifetime| Instant::now() + lifetime);
            accepted(door, token, Some(&who))
        }
        Err(refused) => {
            if refused == Failure::Unavailable {
                session.end();
            }
            *session.login_until.lock() = Some(Instant::now());
            refusal(refused)
        }
    }
}
