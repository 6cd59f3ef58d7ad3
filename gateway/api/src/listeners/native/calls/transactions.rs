//! Transactional producers that come by the native door: the same coordinators as behind the other one.

use esker_gateway_core::ask::Enrol;
use esker_gateway_core::groups::{Pend, Request as GroupRequest};
use esker_gateway_core::transactions::{End, Identity, Init, Request, Response};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId, ProducerId};
use esker_wire::native::{CommitInTransaction, Done, EndTransaction, InitTransactions, InitializedProducer};

use super::groups::{failed, unexpected};
use super::members;
use crate::admin::producers::check_transactional;
use crate::admin::{Caller, groups};

pub async fn init(caller: Caller<'_>, request: InitTransactions) -> Result<InitializedProducer, ErrorInfo> {
    check_transactional(caller, &request.transactional_id)?;
    let connection = caller.transactions.number();
    let coordinator = caller.transactions.coordinator_of(&request.transactional_id).await;
    coordinator.map_err(|code| told(&request.transactional_id, code))?;
    let init = Init {
        id: request.transactional_id,
        timeout_ms: i32::try_from(request.timeout_ms).unwrap_or(i32::MAX),
        had: None,
        fresh: fresh(caller).await?,
        connection,
    };
    ask(caller, Request::Init(init)).await
}

pub async fn end(caller: Caller<'_>, request: EndTransaction) -> Result<InitializedProducer, ErrorInfo> {
    check_transactional(caller, &request.transactional_id)?;
    let connection = caller.transactions.number();
    let end = End {
        identity: identity(request.producer_id, request.epoch)?,
        id: request.transactional_id,
        commit: request.commit,
        raises: true,
        fresh: fresh(caller).await?,
        connection,
    };
    let id = end.id.clone();
    // A coordinator that goes may have heeded the request: who asks again must know that.
    ask(caller, Request::End(end)).await.map_err(|error| match error.error_code() {
        Some(ErrorCode::NotOwner) => caller.transactions.elsewhere(&id, ErrorCode::Moved),
        Some(ErrorCode::CoordinatorLoading) => ErrorInfo::new(ErrorCode::TimedOutUnknown, error.message),
        _ => error,
    })
}

pub async fn commit(caller: Caller<'_>, request: CommitInTransaction) -> Result<Done, ErrorInfo> {
    check_transactional(caller, &request.transactional_id)?;
    let commit =
        request.commit.ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidRequest, "the request has no offsets"))?;
    let Identity { producer, epoch } = identity(request.producer_id, request.epoch)?;
    // The admin layer fills in the partition.
    let enrol = Enrol { id: request.transactional_id.into(), producer, epoch, partition: PartitionId(0), joins: true };
    let group = commit.group.clone();
    let response =
        groups::call_or_create(caller, GroupRequest::Pend(Pend { commit: members::to_commit(commit), enrol })).await;
    members::committed(caller, &group, response.map_err(|refusal| failed(caller, &group, refusal))?)
}

fn identity(producer: u64, epoch: u32) -> Result<Identity, ErrorInfo> {
    let epoch = i16::try_from(epoch);
    let epoch = epoch.map_err(|_| ErrorInfo::new(ErrorCode::InvalidRequest, "a producer's epoch is 0 to 32767"))?;
    Ok(Identity { producer: ProducerId(producer), epoch })
}

async fn fresh(caller: Caller<'_>) -> Result<ProducerId, ErrorInfo> {
    caller.gateway.write.producer_ids.next(&*caller.gateway.cluster.store).await.map(ProducerId)
}

async fn ask(caller: Caller<'_>, request: Request) -> Result<InitializedProducer, ErrorInfo> {
    let id = request.id().unwrap_or_default().to_owned();
    match caller.transactions.call(request).await {
        Response::Identity(Ok(Identity { producer, epoch })) => {
            Ok(InitializedProducer { producer_id: producer.0, epoch: epoch.unsigned_abs().into() })
        }
        Response::Identity(Err(ErrorCode::NotCoordinator)) => {
            Err(caller.transactions.elsewhere(&id, ErrorCode::NotOwner))
        }
        Response::Identity(Err(code)) => Err(told(&id, code)),
        // A later request overtook this one. That fences nobody: only the epoch does.
        Response::Late => Err(ErrorInfo::new(
            ErrorCode::ConcurrentTransactions,
            format!("transactional id {id:?}: a concurrent request was served first: try again"),
        )),
        _ => Err(unexpected()),
    }
}

fn told(id: &str, code: ErrorCode) -> ErrorInfo {
    let why = match code {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "another producer has taken it over, or the transaction was open for longer than its time-out"
        }
        ErrorCode::ConcurrentTransactions => "its last transaction is being ended: try again",
        ErrorCode::CoordinatorLoading => "its coordinator is loading: try again",
        ErrorCode::CoordinatorUnavailable => "its coordinator is not available: try again",
        ErrorCode::InvalidTransactionTimeout => {
            "the timeout must be between 1 ms and the gateway's transactions.timeout-max"
        }
        ErrorCode::InvalidTransactionState => "it has no transaction that can be ended like this",
        ErrorCode::InvalidProducerMapping => {
            "the producer id no longer belongs to this transactional id: initialize the producer again"
        }
        _ => "refused",
    };
    ErrorInfo::new(code, format!("transactional id {id:?}: {why}"))
}
