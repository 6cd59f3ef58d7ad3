//! Records of several partitions, and offsets of consumers, that count together or not at all.

use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_types::{ErrorClass, ErrorCode, opcode::client as op};
use esker_wire::native::{
    CommitInTransaction, CommitOffsets, CommittedOffset, Done, EndTransaction, InitTransactions, InitializedProducer,
    TRANSACTION_TOPIC,
};

use crate::admin::Admin;
use crate::backoff::Backoff;
use crate::call::Call;
use crate::client::Client;
use crate::error::{Error, SendError};
use crate::member::Member;
use crate::producer::{Delivery, Identity, Ongoing, Producer, ProducerConfig, Record};

/// Epoch of a commit that no member makes.
const NO_MEMBER: i32 = -1;

#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// Idempotent and with acknowledgements, as it is by default.
    pub producer: ProducerConfig,
    /// The cluster aborts a transaction that is open for longer. From 1 ms to the gateways' `transactions.timeout-max` (default 15 minutes).
    pub timeout: Duration,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self { producer: ProducerConfig::default(), timeout: Duration::from_secs(60) }
    }
}

/// Why a transaction did not commit.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum TransactionError {
    /// A record could not be stored, so the transaction was aborted. Begin a new one.
    #[error("the transaction was aborted: {0}")]
    TakenBack(SendError),
    /// Another producer has the transactional id, or the transaction timed out. The transaction is aborted, and this
    /// producer cannot be used any more.
    #[error("{0}")]
    Fenced(String),
    /// The commit timed out: the transaction is either committed or aborted. The next one begins when that is resolved.
    #[error("the outcome of the transaction is unknown: {0}")]
    Unknown(Error),
    /// The cluster is unreachable or rejected the request. The transaction is not committed.
    #[error(transparent)]
    Client(Error),
}

/// Produces transactions, one at a time. A later producer with the same transactional id fences this one.
///
/// ```no_run
/// # async fn example(client: esker_client::Client, member: esker_client::Member) -> Result<(), Box<dyn std::error::Error>> {
/// use esker_client::native::CommittedOffset;
/// use esker_client::{Record, TransactionConfig};
///
/// let mut producer = client.transactional_producer("billing-1", TransactionConfig::default()).await?;
/// let mut transaction = producer.begin().await?;
/// transaction.send("invoices", None, Record::value("42 EUR")).await?;
/// transaction.send("mails", None, Record::value("your invoice")).await?;
/// // The input's offsets are committed only if these records are.
/// let done = CommittedOffset { topic: "orders".to_owned(), partition: 0, offset: 7, leader_epoch: -1, metadata: String::new() };
/// transaction.commit_offsets(&member, vec![done]).await?;
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TransactionalProducer {
    admin: Admin,
    producer: Producer,
    ongoing: Arc<Ongoing>,
    timeout: Duration,
    /// For each end and beginning, over all tries.
    patience: Duration,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// None is open.
    Ready(Identity),
    Open(Identity),
    /// How the last one ended is for the coordinator to say.
    Unknown,
    Fenced,
}

/// An open transaction. Dropping it aborts it.
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    of: &'a mut TransactionalProducer,
    /// It has offsets.
    offsets: bool,
    failure: Option<SendError>,
}

impl Client {
    /// Creates a transactional producer. It fences earlier producers with this transactional id, and aborts their open
    /// transaction.
    ///
    /// # Errors
    /// [`Error::Config`] names the setting that is out of range.
    pub async fn transactional_producer(
        &self,
        id: &str,
        config: TransactionConfig,
    ) -> Result<TransactionalProducer, Error> {
        if !config.producer.idempotent || !config.producer.acks {
            return Err(Error::Config("a transactional producer needs `idempotent` and `acks`".to_owned()));
        }
        let ongoing = Arc::new(Ongoing::new(id.to_owned()));
        let patience = config.producer.delivery_timeout;
        let producer = self.producer_for(config.producer, Some(ongoing.clone()))?;
        let (admin, timeout) = (self.admin(), config.timeout);
        let mut new = TransactionalProducer { admin, producer, ongoing, timeout, patience, state: State::Unknown };
        new.state = State::Ready(new.init().await?);
        Ok(new)
    }
}

impl TransactionalProducer {
    /// Begins a transaction. A previous transaction that was dropped is aborted first.
    pub async fn begin(&mut self) -> Result<Transaction<'_>, TransactionError> {
        if let State::Open(_) = self.state {
            self.end(false).await?;
        }
        let identity = match self.state {
            State::Ready(identity) | State::Open(identity) => identity,
            State::Unknown => self.init().await.map_err(TransactionError::Client)?,
            State::Fenced => return Err(self.fenced()),
        };
        self.state = State::Open(identity);
        self.ongoing.begin(identity);
        Ok(Transaction { of: self, offsets: false, failure: None })
    }

    /// Aborts any open transaction, and closes the producer.
    pub async fn close(mut self) {
        if let State::Open(_) = self.state {
            // If that fails, the transaction's time-out does it.
            let _ = self.end(false).await;
        }
        self.producer.close().await;
    }

    fn fenced(&self) -> TransactionError {
        let id = &self.ongoing.id;
        TransactionError::Fenced(format!(
            "transactional id {id:?}: another producer has taken it over, or a transaction was open for longer than its time-out"
        ))
    }

    async fn init(&self) -> Result<Identity, Error> {
        let timeout_ms = u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX);
        let request = InitTransactions { transactional_id: self.ongoing.id.clone(), timeout_ms };
        let call = Call::new("init transactions", op::CALL_INIT_TRANSACTIONS, &request);
        self.ask(&call).await.map_err(|(error, _)| error)
    }

    /// Asks the coordinator until it answers, or patience ends. With an error comes whether an earlier try may have been heeded.
    async fn ask(&self, call: &Call) -> Result<Identity, (Error, bool)> {
        let deadline = Instant::now() + self.patience;
        let mut backoff = Backoff::new(0);
        let mut heeded = false;
        loop {
            let answer = self.admin.ask_owner_of(TRANSACTION_TOPIC, &self.ongoing.id, call.clone()).await;
            let error = match answer {
                Ok(answer) => return identity(answer).map_err(|error| (error, true)),
                Err(error) => error,
            };
            if error.class() == ErrorClass::Fatal || Instant::now() + backoff.peek() >= deadline {
                return Err((error, heeded));
            }
            heeded |= error.class() == ErrorClass::UnknownOutcome;
            backoff.wait().await;
        }
    }

    /// Ends the transaction that is open. Nothing of it is under way any more.
    async fn end(&mut self, commit: bool) -> Result<(), TransactionError> {
        let State::Open(current) = self.state else { return Ok(()) };
        if !commit {
            self.ongoing.give_up(None);
        }
        self.producer.flush().await;
        // Until the answer is there, or if this future is dropped.
        self.state = State::Unknown;
        let request = EndTransaction {
            transactional_id: self.ongoing.id.clone(),
            producer_id: current.id.unsigned_abs(),
            epoch: current.epoch.unsigned_abs().into(),
            commit,
        };
        let call = Call::new("end a transaction", op::CALL_END_TRANSACTION, &request).telling();
        let (error, heeded) = match self.ask(&call).await {
            Ok(next) => {
                self.state = State::Ready(next);
                return Ok(());
            }
            Err(error) => error,
        };
        let fenced = matches!(error.code(), Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch));
        if fenced {
            self.state = State::Fenced;
        }
        // What nobody asked to commit never counts: its time-out takes it back if nothing else does.
        Err(match commit && (heeded || error.class() != ErrorClass::Fatal) {
            true => TransactionError::Unknown(error),
            false if fenced => self.fenced(),
            false => TransactionError::Client(error),
        })
    }
}

impl Transaction<'_> {
    /// As [`Producer::send`]. Deliveries may be dropped: a transaction in which one failed does not commit.
    pub async fn send(&self, topic: &str, partition: Option<u32>, record: Record) -> Result<Delivery, SendError> {
        self.of.producer.send(topic, partition, record).await
    }

    /// Commits offsets of the member's group as part of the transaction.
    pub async fn commit_offsets(&mut self, member: &Member, offsets: Vec<CommittedOffset>) -> Result<(), Error> {
        self.pend(member.to_commit(offsets)).await
    }

    /// Like [`Transaction::commit_offsets`], for a group without members, whose consumers assign partitions manually.
    pub async fn commit_offsets_of(&mut self, group: &str, offsets: Vec<CommittedOffset>) -> Result<(), Error> {
        let (group, member) = (group.to_owned(), String::new());
        self.pend(CommitOffsets { group, member, epoch: NO_MEMBER, offsets }).await
    }

    async fn pend(&mut self, commit: CommitOffsets) -> Result<(), Error> {
        let State::Open(current) = self.of.state else { return Err(Error::Closed) };
        let group = commit.group.clone();
        let request = CommitInTransaction {
            transactional_id: self.of.ongoing.id.clone(),
            producer_id: current.id.unsigned_abs(),
            epoch: current.epoch.unsigned_abs().into(),
            commit: Some(commit),
        };
        self.offsets = true;
        // Until it is known that they are there, or if this future is dropped.
        let reason = "its offsets were not stored".to_owned();
        let failure = self.failure.replace(SendError::EarlierFailed { reason, may_be_stored: false });
        let call = Call::new("commit offsets in a transaction", op::CALL_COMMIT_IN_TRANSACTION, &request);
        let answer = self.of.admin.ask_coordinator_of::<Done>(&group, call).await;
        match answer {
            Ok(_) => {
                self.failure = failure;
                Ok(())
            }
            Err(error) => {
                self.failure = Some(failure.unwrap_or_else(|| SendError::Client(error.clone())));
                Err(error)
            }
        }
    }

    /// Flushes the transaction's records and commits it. If a record fails, the transaction is aborted.
    pub async fn commit(mut self) -> Result<(), TransactionError> {
        self.of.producer.flush().await;
        let ongoing = &self.of.ongoing;
        if self.failure.is_none() && ongoing.is_whole() {
            return if ongoing.is_empty() && !self.offsets { self.nothing() } else { self.of.end(true).await };
        }
        let failure = self.failure.take().or_else(|| ongoing.failure());
        let failure = failure.unwrap_or(SendError::Closed { may_be_stored: false });
        match self.of.end(false).await {
            Err(fenced @ TransactionError::Fenced(_)) => Err(fenced),
            _ => Err(TransactionError::TakenBack(failure)),
        }
    }

    /// Aborts the transaction.
    pub async fn abort(mut self) -> Result<(), TransactionError> {
        if self.of.ongoing.is_empty() && !self.offsets { self.nothing() } else { self.of.end(false).await }
    }

    /// The coordinator has never heard of it.
    fn nothing(&mut self) -> Result<(), TransactionError> {
        if let State::Open(identity) = self.of.state {
            self.of.state = State::Ready(identity);
        }
        Ok(())
    }
}

fn identity(answer: InitializedProducer) -> Result<Identity, Error> {
    let id = i64::try_from(answer.producer_id).ok();
    let epoch = i16::try_from(answer.epoch).ok();
    let bad =
        || Error::Protocol { server: "a gateway".to_owned(), reason: "it returned an invalid producer id".to_owned() };
    id.zip(epoch).map(|(id, epoch)| Identity { id, epoch }).ok_or_else(bad)
}
