//! Transactions: between Kafka's encodings and the coordinators' plain requests. Whatever a coordinator decides is decided there.

mod producer;
mod tools;

use esker_gateway_core::transactions::Identity;
use esker_kafka::{Request, Response};
use esker_types::ProducerId;

use super::session::{Call, Session};

pub use self::producer::init;

/// Answers a request about transactions. None: it is of another API.
pub async fn answer(session: &Session, call: &Call, request: Request) -> Option<Response> {
    Some(match request {
        Request::AddPartitionsToTxn(r) => Response::AddPartitionsToTxn(producer::join(session, r).await),
        Request::AddOffsetsToTxn(r) => Response::AddOffsetsToTxn(producer::join_group(session, r).await),
        Request::EndTxn(r) => Response::EndTxn(producer::end(session, call, r).await),
        Request::TxnOffsetCommit(r) => Response::TxnOffsetCommit(producer::commit(session, call, r).await),
        Request::DescribeProducers(r) => Response::DescribeProducers(tools::producers(session, r).await),
        Request::DescribeTransactions(r) => Response::DescribeTransactions(tools::describe(session, r).await),
        Request::WriteTxnMarkers(r) => Response::WriteTxnMarkers(tools::take_back(session, r).await),
        Request::ListTransactions(r) => Response::ListTransactions(tools::list(session, r).await),
        _ => return None,
    })
}

/// None: the client has none.
fn identity(producer_id: i64, epoch: i16) -> Option<Identity> {
    let producer = ProducerId(u64::try_from(producer_id).ok()?);
    (epoch >= 0).then_some(Identity { producer, epoch })
}
