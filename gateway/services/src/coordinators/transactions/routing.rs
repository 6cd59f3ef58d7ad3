//! Questions about transactions go to whoever owns the other side now, here or at another gateway, and again until it answers.

use std::time::Duration;

use esker_gateway_core::ask::{Answer, End, Enrol, Question};
use esker_gateway_core::groups;
use esker_gateway_core::transactions::{Request, Response};
use esker_gateway_data::cluster::{Leader, LeaderApi};
use esker_gateway_data::write::asks::Asked;
use esker_gateway_data::write::shard::Control;
use esker_types::backoff::Backoff;
use esker_types::error::ErrorInfo;
use esker_types::transactions::{EndRequest, EnrolRequest, TransactionAnswer, TransactionQuestion, TransactionRequest};
use esker_types::{ErrorCode, PartitionId, ProducerId, opcode};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{TOPIC, Transactions, hanging};

/// Pauses between tries.
const RETRY: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// A gateway that is silent for longer may have lost the question.
pub(super) const TRANSACTION: LeaderApi = LeaderApi {
    opcode: opcode::gateway::TRANSACTION,
    timeout: Duration::from_secs(10),
    not_sent: ErrorCode::CoordinatorUnavailable,
    no_response: ErrorCode::CoordinatorUnavailable,
};
/// Producers wait for this answer, and ask again by themselves.
const ENROL_PATIENCE: Duration = Duration::from_secs(5);

/// Carries questions until there are no more, or the gateway stops.
pub async fn run(transactions: &Transactions, mut inbox: mpsc::Receiver<Asked>) {
    let cancel = &transactions.shared.cancel;
    while let Some(Some(Asked { question, mut reply })) = cancel.run_until_cancelled(inbox.recv()).await {
        let (transactions, cancel) = (transactions.clone(), cancel.clone());
        transactions.shared.tasks.clone().spawn(async move {
            // Cancel-safe: a question whose answer nobody hears is asked again by whoever needs it.
            tokio::select! {
                biased;
                () = cancel.cancelled() => {}
                () = reply.closed() => {}
                answer = transactions.until_answered(&question) => drop(reply.send(answer)),
            }
        });
    }
}

impl Transactions {
    async fn until_answered(&self, question: &Question) -> Answer {
        let (began, mut pause) = (Instant::now(), Backoff::new(RETRY, RETRY_MAX));
        loop {
            let refused = match self.ask_once(question).await {
                Ok(answer) => return answer,
                Err(error) => error,
            };
            if let Question::Enrol(_) = question {
                let busy = refused.error_code().is_none_or(is_busy);
                if !busy || began.elapsed() >= ENROL_PATIENCE {
                    return Answer::Enrolled(Err(refused.error_code().unwrap_or(ErrorCode::CoordinatorUnavailable)));
                }
            }
            tracing::debug!(?question, reason = refused.message, "a question about a transaction is asked again");
            tokio::time::sleep(pause.take()).await;
        }
    }

    async fn ask_once(&self, question: &Question) -> Result<Answer, ErrorInfo> {
        let gateway = &self.shared.gateway;
        let partition = match question {
            Question::End(end) if self.is_gone(end.partition) => return Ok(Answer::Gone),
            Question::End(end) => Some(end.partition),
            Question::Enrol(enrol) => TOPIC.partition_of(gateway, &enrol.id),
        };
        let partition = partition.ok_or_else(|| {
            ErrorInfo::new(ErrorCode::InvalidProducerMapping, "the transaction topic does not exist yet")
        })?;
        let Leader::Remote(leader) = gateway.cluster.leader(partition)? else {
            return self.answer(question.clone()).await;
        };
        let TransactionAnswer { number } = gateway.cluster.ask_leader(leader, TRANSACTION, &to_wire(question)).await?;
        Ok(match question {
            Question::Enrol(_) => Answer::Enrolled(Ok(number)),
            Question::End(_) => Answer::Ended,
        })
    }

    /// Ids are given out in order: one that was and has no record belongs to a deleted topic.
    fn is_gone(&self, partition: PartitionId) -> bool {
        self.shared.gateway.cluster.view.read(|state| {
            let given_out = state.cluster().is_some_and(|cluster| partition.0 < cluster.next_partition);
            given_out && state.partition(partition).is_none()
        })
    }

    /// Another gateway asks.
    pub async fn serve(&self, request: TransactionRequest) -> Result<TransactionAnswer, ErrorInfo> {
        let bad = || ErrorInfo::new(ErrorCode::InvalidRequest, "cannot parse a transaction request");
        if let Some(TransactionQuestion::TakeBack(request)) = &request.question {
            let (coordinator, identity) = hanging::of_wire(request).ok_or_else(bad)?;
            let number = self.take_back_here(coordinator, identity).await?.into();
            return Ok(TransactionAnswer { number });
        }
        let question = request.question.and_then(from_wire).ok_or_else(bad)?;
        match self.answer(question).await? {
            Answer::Enrolled(Ok(number)) => Ok(TransactionAnswer { number }),
            Answer::Enrolled(Err(code)) => Err(ErrorInfo::new(code, "the producer has no such transaction")),
            Answer::Ended | Answer::Gone => Ok(TransactionAnswer::default()),
        }
    }

    /// Asks the partition or the coordinator, which must be here.
    pub(super) async fn answer(&self, question: Question) -> Result<Answer, ErrorInfo> {
        match question {
            Question::Enrol(enrol) => match self.call(Request::Enrol(enrol)).await {
                Response::Enrolled(Ok(number)) => Ok(Answer::Enrolled(Ok(number))),
                Response::Enrolled(Err(code)) => Err(ErrorInfo::new(code, "the producer has no such transaction")),
                _ => Err(ErrorInfo::new(ErrorCode::Internal, "unexpected response from a coordinator")),
            },
            Question::End(end) if self.shared.groups.keeps(end.partition) => {
                match self.shared.groups.ask(end.partition, groups::Request::End(end)).await {
                    Ok(groups::Response::Ended) => Ok(Answer::Ended),
                    Ok(_) => Err(ErrorInfo::new(ErrorCode::Internal, "unexpected response from a coordinator")),
                    Err(code) => Err(ErrorInfo::new(code, "the group coordinator is not available")),
                }
            }
            Question::End(end) => {
                let (reply, outcome) = oneshot::channel();
                let wall = self.shared.gateway.clock.wall_ms();
                self.shared
                    .gateway
                    .write
                    .shards
                    .tell(end.partition, Control::EndTransaction { end, wall, reply })
                    .await;
                match outcome.await {
                    Ok(Ok(_)) => Ok(Answer::Ended),
                    Ok(Err(refusal)) => Err(ErrorInfo::new(refusal.code, refusal.reason)),
                    Err(_) => Err(self.shared.gateway.cluster.not_owner(end.partition, ErrorCode::NotOwner)),
                }
            }
        }
    }
}

/// Nothing about the transaction: it is asked again.
fn is_busy(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotOwner
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoading
            | ErrorCode::CoordinatorUnavailable
            | ErrorCode::ShuttingDown
    )
}

fn to_wire(question: &Question) -> TransactionRequest {
    let question = match question {
        Question::Enrol(Enrol { id, producer, epoch, partition, joins }) => TransactionQuestion::Enrol(EnrolRequest {
            id: id.to_string(),
            producer: producer.0,
            epoch: (*epoch).into(),
            partition: partition.0,
            joins: *joins,
        }),
        Question::End(end) => TransactionQuestion::End(EndRequest {
            partition: end.partition.0,
            producer: end.producer.0,
            epoch: end.epoch.into(),
            next_epoch: end.next_epoch.into(),
            number: end.number,
            commit: end.commit,
        }),
    };
    TransactionRequest { question: Some(question) }
}

/// None: an epoch that is none.
fn from_wire(question: TransactionQuestion) -> Option<Question> {
    let epoch = |epoch| i16::try_from(epoch).ok().filter(|epoch| *epoch >= 0);
    Some(match question {
        TransactionQuestion::Enrol(r) => Question::Enrol(Enrol {
            id: r.id.into(),
            producer: ProducerId(r.producer),
            epoch: epoch(r.epoch)?,
            partition: PartitionId(r.partition),
            joins: r.joins,
        }),
        TransactionQuestion::End(r) => Question::End(End {
            partition: PartitionId(r.partition),
            producer: ProducerId(r.producer),
            epoch: epoch(r.epoch)?,
            next_epoch: epoch(r.next_epoch)?,
            number: r.number,
            commit: r.commit,
        }),
        TransactionQuestion::TakeBack(_) => return None,
    })
}
