//! Undeleting records that are in their grace period.

use std::sync::Arc;

use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::lookup;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::PartitionRecord;
use esker_metadata_core::deletion::{self, Limits, NewStart};
use esker_metadata_core::index::Retention;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{AllRules, ErrorCode, Offset, PartitionId};
use esker_wire::native::{UndeleteRecords, UndeletedRecords};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::Caller;
use super::deletions::current_topic;

/// Manifests that are read concurrently.
const LOOKUPS: usize = 32;
/// Partitions in one command.
const PARTITIONS_MAX: usize = 1_000;

struct Plan {
    record: Arc<PartitionRecord>,
    wanted: Offset,
    /// The first offset from `wanted` on that retention would keep, at most the log start.
    retained: Offset,
}

/// Requires Alter and Delete on the topic. It checks all partitions before it changes one.
pub async fn undelete(caller: Caller<'_>, request: UndeleteRecords) -> Result<UndeletedRecords, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Topic(&request.topic))?;
    caller.demand(Operation::Delete, Resource::Records(&request.topic))?;
    let (topic, cluster) = (current_topic(caller, &request.topic).await?, &caller.gateway.cluster);
    let ids = match request.partition {
        None => topic.partitions.clone(),
        Some(index) => {
            let id = topic.partitions.get(index as usize).copied();
            vec![id.ok_or_else(|| invalid(format!("topic {:?} has no partition {index}", topic.name)))?]
        }
    };
    let limits = cluster.view.read(|state| Limits::of(&state.effective(&topic)));
    let retention = Retention::under(cluster.ages.now().records, limits);
    let plans = stream::iter(ids).map(|id| plan(caller.gateway, &request, id, retention));
    let plans: Vec<Plan> = plans.buffered(LOOKUPS).try_collect().await?;

    let (mut response, mut starts) = (UndeletedRecords::default(), Vec::new());
    for Plan { record, wanted, retained } in plans {
        response.skipped += record.count(wanted..retained).unsigned_abs();
        if retained < record.log_start {
            response.partitions += 1;
            response.offsets += record.count(retained..record.log_start).unsigned_abs();
            starts.push(NewStart { partition: record.id, log_start: retained });
        }
    }
    for starts in starts.chunks(PARTITIONS_MAX) {
        let principal = caller.principal.name.to_string();
        (response.revision, _) =
            caller.propose(deletion::UndeleteRecords { topic: topic.id, starts: starts.to_vec(), principal }).await?;
    }
    Ok(response)
}

async fn plan(
    gateway: &Gateway,
    request: &UndeleteRecords,
    id: PartitionId,
    retention: Retention,
) -> Result<Plan, ErrorInfo> {
    let index = gateway.cluster.view.read(|state| state.index(id)).ok_or_else(|| unknown_topic(&request.topic))?;
    let record = index.record().clone();
    let (name, kept_from) = (format!("{}/{}", request.topic, record.index), record.kept_from());
    let wanted = request.from.unwrap_or(kept_from).min(record.log_start);
    if wanted < kept_from {
        return Err(invalid(format!("{name} stores no records before offset {kept_from}: undelete from there")));
    }
    let mut retained = wanted;
    while retained < record.log_start {
        let index = index.clone().with_deleted(retained);
        let Some(start) = lookup(&gateway.read, |pages| index.retained_from::<AllRules, _>(retention, pages)).await?
        else {
            break;
        };
        retained = start.min(record.log_start);
    }
    if retained > wanted && !request.skip_expired {
        return Err(invalid(format!(
            "retention would delete offsets [{wanted}, {retained}) of {name} again: raise retention.ms or retention.bytes \
             first, or pass --skip-expired to undelete only the records within the limits"
        )));
    }
    Ok(Plan { record, wanted, retained })
}

fn invalid(message: String) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, message)
}
