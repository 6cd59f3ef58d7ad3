//! The exchange of tokens on a client's control stream, behind the hellos, and again while it is connected.

use std::time::Duration;

use esker_gateway_data::config::Mechanism;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::audit::Attempt;
use esker_gateway_data::security::auth::Principal;
use esker_gateway_data::security::login::{Exchange, Failure, LoggedIn, Step};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, opcode};
use esker_wire::native::{Login as Request, LoginAnswer};

use super::frames::{FrameReader, FrameWriter};

/// Tokens of identity providers that list many groups are long.
pub const REQUEST_MAX: u32 = 64 << 10;

/// Logins on one control stream, one after the other.
pub struct Login<'a> {
    gateway: &'a Gateway,
    from: std::net::SocketAddr,
    under_way: Option<Exchange>,
}

/// What follows from a request.
pub struct Answered {
    /// None: disconnect without a response, so that the client retries.
    pub frame: Option<Frame>,
    /// Of a refusal: why.
    pub outcome: Result<Option<LoggedIn>, String>,
}

impl<'a> Login<'a> {
    pub fn new(gateway: &'a Gateway, from: std::net::SocketAddr) -> Self {
        Self { gateway, from, under_way: None }
    }

    /// Answers the next token. `same`: the only one who may log in here.
    pub async fn next(&mut self, frame: &Frame, same: Option<&Principal>) -> Answered {
        let refused = |reason: String| {
            let refusal = ErrorInfo::new(ErrorCode::NotAuthorized, &reason);
            Answered { frame: Some(frame.error_answer(&refusal)), outcome: Err(reason) }
        };
        let request: Request = match frame.decode_control() {
            Ok(request) => request,
            Err(error) => return refused(format!("cannot parse the authentication request: {error}")),
        };
        let mut exchange = match self.under_way.take() {
            Some(exchange) => exchange,
            None => {
                let known = |mechanism: &&Mechanism| mechanism.name() == request.mechanism;
                match self.gateway.config.quic.login.iter().find(known) {
                    Some(chosen) => self.gateway.security.passwords.begin(*chosen),
                    None => {
                        return refused(format!(
                            "SASL mechanism {:?} is not enabled on this listener",
                            request.mechanism
                        ));
                    }
                }
            }
        };
        let is_same = |who: &LoggedIn| same.is_none_or(|same| same.is_user(&who.user, who.generation));
        let attempt = Attempt { door: "quic", mechanism: exchange.mechanism.name(), from: self.from.ip() };
        match exchange.next(&request.token).await {
            Ok(Step::Challenge(token)) => {
                self.under_way = Some(exchange);
                Answered {
                    frame: Some(frame.answer(&LoginAnswer { token, done: false, lifetime_ms: 0 })),
                    outcome: Ok(None),
                }
            }
            Ok(Step::In { who, answer }) if is_same(&who) => {
                self.gateway.security.audit.logged_in(attempt, &who.user);
                let lifetime = who.lifetime(self.gateway.config.quic.login_lifetime).unwrap_or_default();
                let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
                let answer = LoginAnswer { token: answer, done: true, lifetime_ms };
                Answered { frame: Some(frame.answer(&answer)), outcome: Ok(Some(who)) }
            }
            Ok(Step::In { .. }) => refused("reauthentication must use the same user".to_owned()),
            Err(why) => {
                self.gateway.telemetry.metrics.logins_refused.inc();
                self.gateway.security.audit.login_refused(attempt, exchange.user(), exchange.reason());
                match why {
                    Failure::Unavailable => Answered { frame: None, outcome: Err(why.to_string()) },
                    _ => refused(why.to_string()),
                }
            }
        }
    }
}

/// Who it is. `limit`: for the whole exchange.
pub async fn log_in(
    login: &mut Login<'_>,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    limit: Duration,
) -> Result<LoggedIn, String> {
    let exchange = async {
        loop {
            let received = reader.next().await.map_err(|error| error.to_string())?;
            let frame = received.ok_or("the client disconnected before it authenticated")?.frame;
            if frame.opcode != opcode::LOGIN {
                return Err("this gateway requires authentication first".to_owned());
            }
            let Answered { frame, outcome } = login.next(&frame, None).await;
            let Some(frame) = frame else { return Err(Failure::Unavailable.to_string()) };
            let written = writer.write(&frame).await.map_err(|error| error.to_string());
            if let Some(who) = outcome? {
                return written.map(|()| who);
            }
            written?;
        }
    };
    tokio::time::timeout(limit, exchange).await.map_err(|_| "authentication timed out".to_owned())?
}
