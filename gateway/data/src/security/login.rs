//! How somebody proves who they are: one exchange of tokens, whichever door carries them.

use std::sync::Arc;
use std::time::Duration;

use esker_metadata_client::View;
use esker_metadata_core::{CredentialRecord, Mechanism as Scram, State};
use esker_net::BoxFuture;
use esker_types::units::Interval;
use esker_wire::scram::{Credential, Digest, First, Keys, Refused, Server};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::config::{Mechanism, TokensConfig};
use crate::ids::random;
use crate::security::tokens::{self, Bearer, TokenError, Tokens};

/// Passwords that are told are checked so many at once: each takes a processor for milliseconds.
const CHECKS: usize = 4;
/// Before a refusal: who guesses passwords gets few tries, as Kafka has it.
const REFUSAL_PAUSE: Duration = Duration::from_millis(100);
/// Iterations that unknown users seem to have: what Kafka's tools choose.
const UNKNOWN_ITERATIONS: u32 = 4_096;

/// What is needed to check passwords.
#[derive(Clone)]
pub struct Passwords {
    view: View,
    checks: Arc<Semaphore>,
    /// Makes up what unknown users seem to have, where the cluster has nothing to make it from.
    secret: [u8; 16],
    tokens: Arc<Tokens>,
}

/// A user who is known, and which one of that name.
#[derive(Debug, PartialEq, Eq)]
pub struct LoggedIn {
    pub user: String,
    /// None: an identity provider knows him.
    pub generation: Option<u64>,
    /// For how long. None: as long as he is a user.
    pub lasts: Option<Duration>,
}

impl LoggedIn {
    /// For how long the login holds, if each holds for `most` or less. None: until the connection ends.
    pub fn lifetime(&self, most: Interval) -> Option<Duration> {
        Some(most.0).filter(|most| !most.is_zero()).into_iter().chain(self.lasts).min()
    }
}

/// What follows from a token.
pub enum Step {
    Challenge(Vec<u8>),
    In { who: LoggedIn, answer: Vec<u8> },
}

/// Why an exchange failed, in words for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Password(#[from] Refused),
    #[error("authentication failed: the token was rejected; the gateway's log and audit log have the reason")]
    Token,
    /// The listener must disconnect without a response: clients retry after that, but not after an authentication error.
    #[error("the gateway cannot read the identity provider's keys; retry")]
    Unavailable,
}

/// One login under way.
pub struct Exchange {
    passwords: Passwords,
    state: Stage,
    pub mechanism: Mechanism,
    /// Who it says it is, as far as it has said so.
    user: Option<String>,
    reason: Option<String>,
}

enum Stage {
    Begun(Mechanism),
    Challenged(Server),
    /// The client was told what is wrong, and is to say that it has heard.
    Told,
    Over,
}

impl Passwords {
    pub fn new(view: View, tokens: &TokensConfig) -> Self {
        let (checks, tokens) = (Arc::new(Semaphore::new(CHECKS)), Arc::new(Tokens::new(tokens)));
        Self { view, checks, secret: random().unwrap_or_default(), tokens }
    }

    pub fn begin(&self, mechanism: Mechanism) -> Exchange {
        Exchange { passwords: self.clone(), state: Stage::Begun(mechanism), mechanism, user: None, reason: None }
    }

    pub fn follow_keys(self, cancel: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            cancel.run_until_cancelled(self.tokens.follow_keys()).await;
        })
    }

    /// Whoever is unknown, or disabled, has a credential too: it looks like any other, always the same, and no password fits.
    fn credential(&self, user: &str, digest: Digest) -> Credential {
        let known = self.view.read(|state| {
            let wanted = |row: &&Arc<CredentialRecord>| digest_of(row.mechanism) == digest;
            let row = state.credentials(user).find(wanted)?;
            state.user(user).filter(|user| !user.disabled).map(|_| of_record(row))
        });
        known.unwrap_or_else(|| {
            let decoy = self.view.read(|state| state.decoy().map(<[u8]>::to_vec));
            Credential::unknown(decoy.as_deref().unwrap_or(&self.secret), digest, user, UNKNOWN_ITERATIONS)
        })
    }

    fn logged_in(&self, user: String) -> Result<LoggedIn, Refused> {
        let found = |state: &State| state.user(&user).filter(|user| !user.disabled).map(|user| user.generation);
        let generation = Some(self.view.read(found).ok_or(Refused)?);
        Ok(LoggedIn { user, generation, lasts: None })
    }

    /// Whoever bears a good token needs no row among the users. One that has a password is not to be had without.
    async fn bearer(&self, message: &[u8]) -> Result<LoggedIn, TokenError> {
        let malformed = || TokenError::Invalid("the OAUTHBEARER message is malformed".to_owned());
        let (acting, token) = tokens::read(message).ok_or_else(malformed)?;
        let Bearer { name, lasts } = self.tokens.check(token).await?;
        if !acting.is_empty() && acting != name {
            return Err(TokenError::Invalid(format!(
                "the token is for {name:?}, but the authorization id is {acting:?}"
            )));
        }
        let taken = self.view.read(|state| {
            state.user(&name).is_some_and(|user| user.disabled) || state.credentials(&name).next().is_some()
        });
        match taken {
            true => Err(TokenError::Invalid(format!("user {name:?} is disabled, deleted or has a password"))),
            false => Ok(LoggedIn { user: name, generation: None, lasts: Some(lasts) }),
        }
    }

    /// `authorization id NUL user NUL password`.
    async fn plain(&self, token: &[u8]) -> Result<LoggedIn, Refused> {
        let parts: Vec<&[u8]> = token.split(|byte| *byte == 0).collect();
        let [acting, user, password] = parts[..] else { return Err(Refused) };
        let user = std::str::from_utf8(user).map_err(|_| Refused)?.to_owned();
        if user.is_empty() || password.is_empty() || !(acting.is_empty() || acting == user.as_bytes()) {
            return Err(Refused);
        }
        let has =
            |digest| self.view.read(|state| state.credentials(&user).any(|row| digest_of(row.mechanism) == digest));
        let digest = if !has(Digest::Sha256) && has(Digest::Sha512) { Digest::Sha512 } else { Digest::Sha256 };
        let (credential, password) = (self.credential(&user, digest), password.to_vec());
        let _place = self.checks.acquire().await.map_err(|_| Refused)?;
        let fits = tokio::task::spawn_blocking(move || credential.is_of(digest, &password)).await;
        if fits.unwrap_or(false) { self.logged_in(user) } else { Err(Refused) }
    }
}

impl Exchange {
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Why it failed, for the log and the audit.
    pub fn reason(&self) -> &str {
        self.reason.as_deref().unwrap_or("wrong password, or unknown or disabled user")
    }

    /// After a refusal, which takes its time, the exchange is over.
    pub async fn next(&mut self, token: &[u8]) -> Result<Step, Failure> {
        let step = self.step(token).await;
        if step.is_err() {
            tokio::time::sleep(REFUSAL_PAUSE).await;
        }
        step
    }

    async fn step(&mut self, token: &[u8]) -> Result<Step, Failure> {
        let digest = match std::mem::replace(&mut self.state, Stage::Over) {
            Stage::Begun(Mechanism::Plain) => {
                self.user =
                    token.split(|byte| *byte == 0).nth(1).map(|user| String::from_utf8_lossy(user).into_owned());
                return Ok(Step::In { who: self.passwords.plain(token).await?, answer: Vec::new() });
            }
            Stage::Begun(Mechanism::Oauthbearer) => {
                return Ok(match self.passwords.bearer(token).await {
                    Ok(who) => Step::In { who, answer: Vec::new() },
                    Err(TokenError::Unverifiable(reason)) => {
                        self.reason = Some(reason);
                        return Err(Failure::Unavailable);
                    }
                    Err(TokenError::Invalid(reason)) => {
                        self.reason = Some(reason);
                        self.state = Stage::Told;
                        Step::Challenge(tokens::REFUSAL.to_vec())
                    }
                });
            }
            Stage::Begun(Mechanism::ScramSha256) => Digest::Sha256,
            Stage::Begun(Mechanism::ScramSha512) => Digest::Sha512,
            Stage::Challenged(server) => {
                let last = server.check(token)?;
                return Ok(Step::In { who: self.passwords.logged_in(last.user)?, answer: last.answer });
            }
            Stage::Told => return Err(Failure::Token),
            Stage::Over => return Err(Refused.into()),
        };
        let first = First::read(digest, token)?;
        self.user = Some(first.user.clone());
        let credential = self.passwords.credential(&first.user, digest);
        let (server, challenge) = first.challenge(credential, &random().map_err(|_| Refused)?);
        self.state = Stage::Challenged(server);
        Ok(Step::Challenge(challenge))
    }
}

pub fn digest_of(mechanism: Scram) -> Digest {
    match mechanism {
        Scram::ScramSha256 => Digest::Sha256,
        Scram::ScramSha512 => Digest::Sha512,
    }
}

fn of_record(row: &CredentialRecord) -> Credential {
    let keys = Keys { stored: row.stored_key.0.clone(), server: row.server_key.0.clone() };
    Credential { iterations: row.iterations, salt: row.salt.0.clone(), keys }
}
