//! Calls: one request, one answer, on a stream of their own.

use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_types::{ErrorClass, Frame};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout_at;

use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::{Error, RemoteError};
use crate::stream::write_frame;

/// Lane of calls in the pool: apart from the first lanes of producers only if there are several connections.
const LANE: u64 = 0;

/// A request that can be sent more than once.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    what: &'static str,
    opcode: u16,
    control: Bytes,
    /// Time for one try, if less than for all together.
    try_for: Duration,
    /// Then another server is asked as well, and the first answer counts.
    patience: Duration,
    /// Doing it twice is as good as doing it once.
    repeatable: bool,
    /// Ask each server once and then give up.
    one_round: bool,
}

impl Call {
    pub(crate) fn new(what: &'static str, opcode: u16, message: &impl prost::Message) -> Self {
        let control = message.encode_to_vec().into();
        Self {
            what,
            opcode,
            control,
            try_for: Duration::from_secs(5),
            patience: Duration::MAX,
            repeatable: true,
            one_round: false,
        }
    }

    pub(crate) fn with_try(mut self, limit: Duration) -> Self {
        self.try_for = limit;
        self
    }

    /// For questions that change nothing: servers may be dead, and whoever asks is in a hurry.
    pub(crate) fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// For what must not be done twice: after an unknown outcome the caller decides.
    pub(crate) fn once(mut self) -> Self {
        self.repeatable = false;
        self.try_for = Duration::MAX;
        self
    }

    /// An answer that does not tell the outcome goes to the caller, who repeats it.
    pub(crate) fn telling(mut self) -> Self {
        self.repeatable = false;
        self
    }

    pub(crate) fn one_round(mut self) -> Self {
        self.one_round = true;
        self
    }

    pub(crate) fn may_repeat(&self, after: &Error) -> bool {
        match after.class() {
            ErrorClass::Retry | ErrorClass::RefreshMetadata => true,
            ErrorClass::UnknownOutcome => self.repeatable,
            ErrorClass::Fatal => false,
        }
    }

    /// There is no answer: it may have been done.
    pub(crate) fn interrupted(&self, reason: String) -> Error {
        Error::Interrupted { what: self.what, reason, may_have_applied: true }
    }

    fn frame(&self) -> Frame {
        let mut frame = Frame::new(self.opcode, 1, &());
        frame.control = self.control.clone();
        frame
    }
}

/// Asks any gateway, one after the other until one answers or the call's time is over. One that takes longer than the call's
/// patience is not waited for alone.
pub(crate) async fn any<M: prost::Message + Default>(
    cluster: &Cluster,
    call: Call,
    avoid: Option<&str>,
) -> Result<M, Error> {
    let deadline = Instant::now() + cluster.pool.config.call_timeout;
    let mut backoff = Backoff::new(u64::from(call.opcode));
    let mut trouble: Vec<String> = Vec::new();
    loop {
        let servers = cluster.servers(avoid);
        let mut strangers = 0;
        let (mut others, mut asked) = (servers.iter(), FuturesUnordered::new());
        loop {
            if asked.is_empty() {
                let Some(server) = others.next() else { break };
                asked.push(one(cluster, server, &call, deadline));
            }
            let outcome = tokio::select! {
                biased;
                Some(outcome) = asked.next() => outcome,
                () = tokio::time::sleep(call.patience), if others.len() > 0 => {
                    asked.extend(others.next().map(|server| one(cluster, server, &call, deadline)));
                    continue;
                }
            };
            let error = match outcome {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if is_stranger(&error) && (call.repeatable || matches!(error, Error::Certificate(_))) {
                // It says nothing about the others.
                strangers += 1;
                if strangers == servers.len() {
                    return Err(error);
                }
            } else if !call.may_repeat(&error) {
                return Err(error);
            }
            let no_more = call.one_round && asked.is_empty() && others.len() == 0;
            if no_more || Instant::now() + backoff.peek() >= deadline {
                return Err(last_word(error, trouble));
            }
            note(&mut trouble, &error);
        }
        backoff.wait().await;
    }
}

/// Asks `server`, once.
pub(crate) async fn one<M: prost::Message + Default>(
    cluster: &Cluster,
    server: &str,
    call: &Call,
    deadline: Instant,
) -> Result<M, Error> {
    let connection = cluster.pool.connection(server, LANE).await?;
    let heard = connection.heard();
    let until = Instant::now().checked_add(call.try_for).map_or(deadline, |until| until.min(deadline));
    let answer = match timeout_at(until.into(), exchange(&connection, call)).await {
        Ok(answer) => answer?,
        Err(_) => {
            cluster.give_up_if_silent(&connection, heard);
            return Err(call.interrupted(format!("{server} did not respond in time")));
        }
    };
    let malformed = |e: prost::DecodeError| Error::Protocol { server: server.to_owned(), reason: e.to_string() };
    if answer.is_error() {
        return Err(Error::Refused(RemoteError::of(&answer).map_err(malformed)?));
    }
    answer.decode_control().map_err(malformed)
}

async fn exchange(connection: &Connection, call: &Call) -> Result<Frame, Error> {
    let interrupted = |reason: String| call.interrupted(format!("{}: {reason}", connection.server));
    let (mut send, mut receive) = connection.open_stream().await?;
    write_frame(&mut send, &call.frame()).await.map_err(|e| interrupted(e.to_string()))?;
    // An error here shows again while reading the answer.
    let _ = send.finish();
    match receive.next().await {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => Err(interrupted("the stream ended without a response".to_owned())),
        Err(e) => Err(interrupted(e.to_string())),
    }
}

/// Whoever has that address now is not of the cluster, or not of this time.
fn is_stranger(error: &Error) -> bool {
    matches!(error, Error::Certificate(_) | Error::Protocol { .. })
}

/// If no gateway could even be reached, tells about all of them.
fn last_word(error: Error, mut trouble: Vec<String>) -> Error {
    if !matches!(error, Error::Unreachable(_)) && !is_stranger(&error) {
        return error;
    }
    note(&mut trouble, &error);
    Error::Unreachable(trouble.join("; "))
}

fn note(trouble: &mut Vec<String>, error: &Error) {
    let text = match error {
        Error::Unreachable(text) => text.clone(),
        error if is_stranger(error) => error.to_string(),
        _ => return,
    };
    if trouble.len() < 8 && !trouble.contains(&text) {
        trouble.push(text);
    }
}
