//! Calls: one request, one answer, several on a stream. The submodules translate the calls that Kafka's protocol also has for
//! [`crate::admin`].

mod groups;
mod members;
mod mirrors;
mod quotas;
mod rights;
mod topics;
mod transactions;

use esker_metadata_core::deletion::Cause;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, opcode};

use super::connection::Client;
use super::frames::{FrameReader, FrameWriter, StreamError};
use crate::admin::{
    Caller, about, bill, bucket, cluster, declare_lost, deletions, force_close, locate, metadata, moves, nodes,
    partitions, quorum, segments, subscriptions, trash, undelete_records, usage,
};

/// Answers one after the other, until the client is done.
pub async fn serve(
    client: &Client,
    first: Frame,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
) -> Result<(), StreamError> {
    let mut next = Some(first);
    while let Some(frame) = next {
        let answer = match answer(client.caller(), &client.quota.client, &frame).await {
            Some(answer) => answer,
            None => unknown_opcode(&frame),
        };
        if writer.write(&answer).await.is_err() {
            return Ok(());
        }
        next = reader.next().await?.map(|received| received.frame);
    }
    writer.finish();
    Ok(())
}

/// None: the opcode is not a call.
async fn answer(caller: Caller<'_>, client_id: &str, frame: &Frame) -> Option<Frame> {
    macro_rules! call {
        ($handler:path $(, $argument:expr)*) => {
            match frame.decode_control() {
                Ok(request) => $handler(caller, request $(, $argument)*).await.map(|answer| frame.answer(&answer)),
                Err(error) => {
                    Err(ErrorInfo::new(ErrorCode::InvalidRequest, format!("the request does not parse: {error}")))
                }
            }
        };
    }
    let answered = match frame.opcode {
        opcode::client::CALL_METADATA => call!(metadata::get),
        opcode::client::CALL_TOPIC_OVERRIDES => call!(metadata::overrides),
        opcode::client::CALL_COORDINATORS => call!(metadata::coordinators),
        opcode::client::CALL_CREATE_TOPIC => call!(topics::create, client_id, false),
        opcode::client::CALL_VALIDATE_CREATE_TOPIC => call!(topics::create, client_id, true),
        opcode::client::CALL_DELETE_TOPIC => call!(topics::delete, client_id),
        opcode::client::CALL_LIST_DELETED_TOPICS => call!(trash::list),
        opcode::client::CALL_UNDELETE_TOPIC => call!(trash::undelete, client_id),
        opcode::client::CALL_PURGE_TOPIC => call!(trash::purge),
        opcode::client::CALL_ALTER_TOPIC => call!(topics::alter, client_id, false),
        opcode::client::CALL_VALIDATE_ALTER_TOPIC => call!(topics::alter, client_id, true),
        opcode::client::CALL_CREATE_MIRROR => call!(mirrors::create, client_id),
        opcode::client::CALL_SET_MIRROR => call!(crate::admin::mirrors::set),
        opcode::client::CALL_LIST_MIRRORS => call!(crate::admin::mirrors::list),
        opcode::client::CALL_DESCRIBE_MIRROR => call!(crate::admin::mirrors::describe),
        opcode::client::CALL_MIRROR_OFFSETS => call!(mirrors::copy_offsets),
        opcode::client::CALL_DELETE_RECORDS => call!(partitions::delete_records, Cause::Request),
        opcode::client::CALL_PURGE_RECORDS => call!(partitions::delete_records, Cause::Purge),
        opcode::client::CALL_UNDELETE_RECORDS => call!(undelete_records::undelete),
        opcode::client::CALL_LIST_DELETIONS => call!(deletions::list),
        opcode::client::CALL_ACKNOWLEDGE_DELETIONS => call!(deletions::acknowledge),
        opcode::client::CALL_INIT_PRODUCER => call!(partitions::init_producer),
        opcode::client::CALL_LIST_OFFSETS => call!(partitions::list_offsets),
        opcode::client::CALL_LIST_SEGMENTS => call!(segments::list),
        opcode::client::CALL_MOVE_PARTITION => call!(moves::move_partition),
        opcode::client::CALL_CLUSTER_STATUS => call!(cluster::status),
        opcode::client::CALL_CHECK => call!(cluster::check),
        opcode::client::CALL_EVENTS => call!(cluster::events),
        opcode::client::CALL_PLAN => call!(cluster::plan),
        opcode::client::CALL_USAGE => call!(usage::get),
        opcode::client::CALL_BILL => call!(bill::get),
        opcode::client::CALL_RECOVERY_POINT => call!(crate::admin::recovery_point::call),
        opcode::client::CALL_ABOUT_NODE => call!(about::node),
        opcode::client::CALL_DRAIN_GATEWAY => call!(nodes::drain_gateway),
        opcode::client::CALL_DRAIN_BOOKIE => call!(nodes::drain_bookie),
        opcode::client::CALL_PLAN_DRAIN => call!(nodes::plan_drain),
        opcode::client::CALL_FORGET_NODE => call!(nodes::forget),
        opcode::client::CALL_REPLACE_BOOKIE => call!(nodes::replace_bookie),
        opcode::client::CALL_LIST_VOTERS => call!(quorum::list),
        opcode::client::CALL_ADD_VOTER => call!(quorum::add),
        opcode::client::CALL_REMOVE_VOTER => call!(quorum::remove),
        opcode::client::CALL_FINALIZE => call!(quorum::finalize),
        opcode::client::CALL_FORCE_CLOSE => call!(force_close::force_close),
        opcode::client::CALL_PLAN_FORCE_CLOSE => call!(force_close::plan),
        opcode::client::CALL_DECLARE_LOST => call!(declare_lost::declare_lost),
        opcode::client::CALL_SWEEP_BUCKET => call!(bucket::sweep),
        opcode::client::CALL_RECLAIM_BUCKET => call!(bucket::reclaim),
        opcode::client::CALL_UNEXPLAINED_OBJECTS => call!(bucket::unexplained),
        opcode::client::CALL_LOCATE => call!(locate::locate),
        opcode::client::CALL_LIST_GROUPS => call!(groups::list),
        opcode::client::CALL_DESCRIBE_GROUP => call!(groups::describe),
        opcode::client::CALL_DELETE_GROUP => call!(groups::delete),
        opcode::client::CALL_RESET_OFFSETS => call!(groups::reset_offsets),
        opcode::client::CALL_CREATE_SUBSCRIPTION => call!(subscriptions::create),
        opcode::client::CALL_LIST_SUBSCRIPTIONS => call!(subscriptions::list),
        opcode::client::CALL_DESCRIBE_SUBSCRIPTION => call!(subscriptions::describe),
        opcode::client::CALL_ALTER_SUBSCRIPTION => call!(subscriptions::alter),
        opcode::client::CALL_DELETE_SUBSCRIPTION => call!(subscriptions::delete),
        opcode::client::CALL_SUBSCRIPTION_STATUS => call!(subscriptions::status),
        opcode::client::CALL_SKIP_RECORDS => call!(subscriptions::skip),
        opcode::client::CALL_RESET_SUBSCRIPTION => call!(subscriptions::reset),
        opcode::client::CALL_REDRIVE_RECORDS => call!(subscriptions::redrive),
        opcode::client::CALL_GROUP_BEAT => call!(members::beat),
        opcode::client::CALL_COMMIT_OFFSETS => call!(members::commit),
        opcode::client::CALL_INIT_TRANSACTIONS => call!(transactions::init),
        opcode::client::CALL_END_TRANSACTION => call!(transactions::end),
        opcode::client::CALL_COMMIT_IN_TRANSACTION => call!(transactions::commit),
        opcode::client::CALL_ALTER_USER => call!(rights::alter_user),
        opcode::client::CALL_LIST_USERS => call!(rights::list_users),
        opcode::client::CALL_CREATE_ACLS => call!(rights::create_acls),
        opcode::client::CALL_LIST_ACLS => call!(rights::list_acls),
        opcode::client::CALL_DELETE_ACLS => call!(rights::delete_acls),
        opcode::client::CALL_ALTER_QUOTA => call!(quotas::alter),
        opcode::client::CALL_LIST_QUOTAS => call!(quotas::list),
        _ => return None,
    };
    Some(answered.unwrap_or_else(|error| frame.error_answer(&error)))
}

/// The outcome of a batch with one item.
fn only<T>(mut outcomes: Vec<Result<T, ErrorInfo>>) -> Result<T, ErrorInfo> {
    outcomes.pop().unwrap_or_else(|| Err(ErrorInfo::new(ErrorCode::Internal, "the operation returned no outcome")))
}

pub fn unknown_opcode(frame: &Frame) -> Frame {
    let message = format!("opcode {} is not supported: the client is newer than this gateway", frame.opcode);
    frame.error_answer(&ErrorInfo::new(ErrorCode::UnknownOpcode, message))
}
