use esker_gateway_services::coordinators::transactions::Transactions;
use esker_kafka::{code, init_producer_id};

use super::session::Session;
use super::{errors, transactions};
use crate::admin::producers;

/// An id for an idempotent producer, or a higher epoch for one that has an id. Partitions learn of a higher epoch from
/// the batches that carry it, so that raising it needs no one else.
pub async fn init(session: &Session, mut request: init_producer_id::Request) -> init_producer_id::Response {
    let refuse = |error_code| init_producer_id::Response { error_code, producer_epoch: -1, ..Default::default() };
    if let Some(id) = request.transactional_id.take() {
        return match Transactions::are_served(session.gateway()) {
            true => transactions::init(session, id, &request).await,
            false => refuse(code::INVALID_REQUEST),
        };
    }
    if let Err(denied) = producers::authorize_idempotent(session.caller()) {
        return refuse(errors::denied(denied));
    }
    let (producer_id, epoch) = (request.producer_id, request.producer_epoch);
    if producer_id < -1 || epoch < -1 || (producer_id == -1) != (epoch == -1) {
        return refuse(code::INVALID_REQUEST);
    }
    // The last epoch stays free, as Kafka has it: then a new id is given.
    if let Some(producer_epoch) = epoch.checked_add(1).filter(|next| producer_id >= 0 && *next < i16::MAX) {
        return init_producer_id::Response { producer_id, producer_epoch, ..Default::default() };
    }
    match session.gateway().write.producer_ids.next(&*session.gateway().cluster.store).await {
        Ok(id) => {
            let producer_id = i64::try_from(id).unwrap_or(-1);
            init_producer_id::Response { producer_id, producer_epoch: 0, ..Default::default() }
        }
        Err(error) => refuse(errors::general(&error)),
    }
}
