//! From a request to the connection by which it is answered.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use esker_client::{ClientConfig, Error, ErrorCode, Identity, Login, Tokens};
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, Semaphore};

use crate::form::Form;
use crate::guard;
use crate::keys::{Keys, Mark};
use crate::link::Link;
use crate::sessions::{Session, Sessions};
use crate::trouble::Trouble;

const COOKIE: &str = "esker-console";
const COOKIE_SECONDS: u64 = 12 * 3600;
/// Programs send their secret each time, so that their connections need not wait for them.
const PROGRAM_IDLE: Duration = Duration::from_secs(300);
const FAILURE_REMEMBERED: Duration = Duration::from_secs(1);
/// Logins that are tried at once: who guesses has to wait.
const LOGINS: usize = 4;
/// Addresses for which a connection without a login is kept.
const ANONYMOUS_MAX: usize = 128;

type Proof = BoxFuture<'static, Result<Option<Vec<u8>>, String>>;

/// Issues the proof that makes gateways accept a user's address from the console. None: addresses do not matter there.
pub struct AddressProver(Box<dyn Fn(IpAddr) -> Proof + Send + Sync>);

impl AddressProver {
    pub fn new(prove: impl Fn(IpAddr) -> Proof + Send + Sync + 'static) -> Self {
        Self(Box::new(prove))
    }
}

impl std::fmt::Debug for AddressProver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AddressProver").finish_non_exhaustive()
    }
}

/// Who a request says to be, before anybody has checked it.
#[derive(Clone, Debug, Default)]
pub struct Visitor {
    /// Of the cookie; empty: none.
    session: String,
    /// Of the header `Authorization`.
    authorization: Option<String>,
    cookie_name: String,
    /// The cookie may go over TLS alone.
    is_secure: bool,
    /// None: this console does not pass addresses on.
    address: Option<IpAddr>,
}

/// Where a session is kept.
#[derive(Clone, Copy, Debug)]
pub enum Marked {
    Cookie(Mark),
    Header(Mark),
}

/// Who asks, with the connection that stands for him.
#[derive(Clone, Debug)]
pub struct Caller {
    pub link: Arc<Link>,
    /// None: nobody had to log in.
    pub user: Option<String>,
    /// For forms on pages.
    pub token: String,
    pub session: Option<Marked>,
}

type Opened = Result<Arc<Link>, (Instant, Trouble)>;

#[derive(Debug)]
pub struct Callers {
    cluster: ClientConfig,
    identity: Option<Identity>,
    prover: Option<AddressProver>,
    /// By address: the connection of all who have no login, or when and why there was none.
    open: Mutex<HashMap<Option<IpAddr>, Opened>>,
    keys: Keys,
    cookies: Sessions,
    headers: Sessions,
    logins: Semaphore,
}

impl Callers {
    pub fn new(cluster: ClientConfig, identity: Option<Identity>, prover: Option<AddressProver>) -> Option<Self> {
        let life = Duration::from_secs(COOKIE_SECONDS);
        Some(Self {
            cluster,
            identity,
            prover,
            open: Mutex::default(),
            keys: Keys::new()?,
            cookies: Sessions::new(life, life),
            headers: Sessions::new(life, PROGRAM_IDLE),
            logins: Semaphore::new(LOGINS),
        })
    }

    pub fn visitor(&self, headers: &HeaderMap, is_secure: bool, peer: Option<IpAddr>) -> Visitor {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let cookie_name = format!("{COOKIE}-{}", guard::port(headers));
        let pairs = text(header::COOKIE).unwrap_or_default().split(';').filter_map(|pair| pair.trim().split_once('='));
        let session = pairs.filter(|(name, _)| *name == cookie_name).map(|(_, value)| value.to_owned()).next();
        Visitor {
            session: session.unwrap_or_default(),
            authorization: text(header::AUTHORIZATION).map(str::to_owned),
            cookie_name,
            is_secure,
            address: peer.filter(|_| self.prover.is_some()),
        }
    }

    /// A session's connection carries the address of its login, so the session is valid only from that address.
    fn mark(&self, visitor: &Visitor, kind: &str, secret: &str) -> Mark {
        self.keys.mark(&format!("{kind} {:?}", visitor.address), secret)
    }

    /// Whether a form's token is that of this visitor's pages.
    pub fn is_ours(&self, visitor: &Visitor, token: &str) -> bool {
        self.keys.is_token(&visitor.session, token)
    }

    pub fn token(&self, visitor: &Visitor) -> String {
        self.keys.token(&visitor.session)
    }

    pub async fn caller(&self, visitor: &Visitor) -> Result<Caller, Trouble> {
        let token = self.token(visitor);
        if let Some(secret) = &visitor.authorization {
            let mark = self.mark(visitor, "header", secret);
            let session = match self.headers.find(&mark) {
                Some(session) => session,
                None => {
                    let (identity, user) = identity(secret)?;
                    let session = self.log_in(visitor, identity, user).await?;
                    self.headers.add(mark, session.clone());
                    session
                }
            };
            return Ok(Caller::of(session, token, Marked::Header(mark)));
        }
        let mark = self.mark(visitor, "cookie", &visitor.session);
        if let Some(session) = self.cookies.find(&mark).filter(|_| !visitor.session.is_empty()) {
            return Ok(Caller::of(session, token, Marked::Cookie(mark)));
        }
        let link = self.open(visitor.address).await?;
        link.forget_old();
        Ok(Caller { link, user: None, token, session: None })
    }

    async fn open(&self, address: Option<IpAddr>) -> Result<Arc<Link>, Trouble> {
        let mut open = self.open.lock().await;
        match open.get(&address) {
            Some(Ok(link)) => return Ok(link.clone()),
            // Those who waited for the same need not try it one after the other.
            Some(Err((at, trouble))) if at.elapsed() < FAILURE_REMEMBERED => return Err(trouble.clone()),
            _ => {}
        }
        let opened = self.connect(self.identity.clone(), address).await.map(Arc::new);
        if open.len() >= ANONYMOUS_MAX {
            open.clear();
        }
        open.insert(address, opened.clone().map_err(|trouble| (Instant::now(), trouble)));
        opened
    }

    /// Gives the header that makes the browser's cookie.
    pub async fn log_in_by_form(&self, visitor: &Visitor, form: &Form) -> Result<String, Trouble> {
        let (identity, user) = match form.get("bearer") {
            Some(token) => by_token(token.trim()),
            None => by_password(form.need("user")?, form.need("password")?),
        };
        let session = self.log_in(visitor, identity, user).await?;
        let none = || {
            Trouble::new(
                axum::http::StatusCode::INTERNAL_SERVER_ERROR,
                "the operating system's random number generator failed",
            )
        };
        let secret = self.keys.session().ok_or_else(none)?;
        self.cookies.end(&self.mark(visitor, "cookie", &visitor.session));
        self.cookies.add(self.mark(visitor, "cookie", &secret), session);
        Ok(visitor.cookie(&secret, COOKIE_SECONDS))
    }

    /// Gives the header that takes the browser's cookie away.
    pub fn log_out(&self, visitor: &Visitor) -> String {
        self.cookies.end(&self.mark(visitor, "cookie", &visitor.session));
        visitor.cookie("", 0)
    }

    /// Whether the cluster lets this session's user in no more. Then the session is over.
    pub async fn ended(&self, session: Option<Marked>) -> bool {
        let (sessions, mark) = match session {
            Some(Marked::Cookie(mark)) => (&self.cookies, mark),
            Some(Marked::Header(mark)) => (&self.headers, mark),
            None => return false,
        };
        let Some(held) = sessions.find(&mark) else { return true };
        let is_out = held.link.is_out().await;
        if is_out {
            sessions.end(&mark);
        }
        is_out
    }

    async fn log_in(&self, visitor: &Visitor, identity: Identity, user: String) -> Result<Session, Trouble> {
        let closed = |_| Trouble::new(axum::http::StatusCode::SERVICE_UNAVAILABLE, "the console is stopping");
        let _turn = self.logins.acquire().await.map_err(closed)?;
        let link = Arc::new(self.connect(Some(identity), visitor.address).await?);
        Ok(Session { link, user })
    }

    async fn connect(&self, identity: Option<Identity>, address: Option<IpAddr>) -> Result<Link, Trouble> {
        let unavailable = |why: String| Trouble::new(axum::http::StatusCode::SERVICE_UNAVAILABLE, why);
        let proof = match self.prover.as_ref().zip(address) {
            Some((prover, address)) => (prover.0)(address).await.map_err(unavailable)?,
            None => None,
        };
        Link::connect(self.cluster.clone(), identity, address.zip(proof)).await.map_err(|error| match error {
            // It wants to know who we are, or not by this way.
            Error::Config(why) => Trouble::login(why),
            error if error.code() == Some(ErrorCode::NotAuthorized) => Trouble::login(error.to_string()),
            error => error.into(),
        })
    }
}

impl Visitor {
    fn cookie(&self, value: &str, seconds: u64) -> String {
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", self.cookie_name)
    }
}

impl Caller {
    fn of(session: Session, token: String, at: Marked) -> Self {
        Self { link: session.link, user: Some(session.user), token, session: Some(at) }
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Trouble;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Trouble> {
        parts.extensions.get::<Self>().cloned().ok_or_else(|| Trouble::login("log in first"))
    }
}

/// Of a header `Authorization`: who that is, and by which name we show him.
fn identity(header: &str) -> Result<(Identity, String), Trouble> {
    let (scheme, secret) = header.split_once(' ').unwrap_or_default();
    let secret = secret.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Ok(by_token(secret));
    }
    let basic = Some(secret).filter(|_| scheme.eq_ignore_ascii_case("basic"));
    let decoded = basic.and_then(|secret| String::from_utf8(STANDARD.decode(secret).ok()?).ok());
    let pair = decoded.as_deref().and_then(|text| text.split_once(':'));
    let (user, password) =
        pair.ok_or_else(|| Trouble::login("Authorization must be Basic USER:PASSWORD or Bearer TOKEN"))?;
    Ok(by_password(user, password))
}

fn by_password(user: &str, password: &str) -> (Identity, String) {
    (Identity::Password(Login { user: user.to_owned(), password: password.to_owned() }), user.to_owned())
}

fn by_token(token: &str) -> (Identity, String) {
    let token = token.to_owned();
    (Identity::Tokens(Tokens::new(move || std::future::ready(Ok(token.clone())))), "by token".to_owned())
}
