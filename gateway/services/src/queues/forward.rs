//! Copies records to other topics: dead letters, due timers and check-backs. Each copy uses the permissions and the quota of the
//! principal that configured it.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_gateway_core::queue::{Forwarded, Purpose, Target};
use esker_gateway_data::config::Rights;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::ids::random;
use esker_gateway_data::security::Allowance;
use esker_gateway_data::security::auth::{Principal, Resource};
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::telemetry::usage::Door;
use esker_gateway_data::write::append::{Terms, hand_on, submit};
use esker_metadata_core::queues::Forwarder;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::settings::forwarding::{CHECK_TOPIC, DEAD_LETTERS_ENABLE, FORWARD_TO};
use esker_metadata_core::{CreateTopic, QuotaKind, Setting, State, TopicRecord};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset, PartitionId, ProducerId, TopicId};
use esker_wire::batch::Batch;

use super::hosted::Hosted;
use super::peers;
use super::plan::Plan;

/// The client id of forwards, for quotas.
const CLIENT: &str = "esker-forward";
const LOOP_HOPS_MAX: usize = 64;
const RECOVERY_WAIT: Duration = Duration::from_secs(2);

/// What is stored of a principal that configures forwarding.
pub fn forwarder(principal: &Principal) -> Forwarder {
    let host = (principal.rights == Rights::Rules).then(|| principal.host());
    Forwarder { principal: principal.name.to_string(), host }
}

/// The partition of topic `name` that takes this partition's records.
pub async fn route(
    gateway: &Gateway,
    hosted: &Hosted,
    subscription: Option<&str>,
    purpose: Purpose,
    name: &str,
) -> Result<Target, String> {
    let plan = hosted.plan();
    let principal = authorize(gateway, &plan, subscription, name)?;
    let find = || gateway.cluster.view.read(|state| state.topic_by_name(name).cloned());
    if purpose == Purpose::DeadLetter && find().is_none() && name.strip_suffix(".dlq") == Some(plan.topic.name.as_str())
    {
        create_dead_letter_topic(gateway, &principal, &plan.topic, name).await?;
    }
    let topic = find().ok_or("it does not exist; create it")?;
    check_purpose(&topic, purpose)?;
    gateway.cluster.view.read(|state| check_route(state, plan.topic.id, hosted.index, purpose, &topic))?;
    let settings = gateway.cluster.view.read(|state| state.effective(&topic));
    let producer = gateway.write.producer_ids.next(&*gateway.cluster.store).await.map_err(|error| error.message)?;
    Ok(Target {
        partition: topic.partitions[hosted.index as usize % topic.partitions.len()],
        producer: ProducerId(producer),
        batch_bytes_max: settings.max_message_bytes as usize,
        needs_key: settings.cleanup_policy.compacts(),
    })
}

/// Appends a batch to `partition`, at whichever gateway leads it.
pub async fn send(
    gateway: &Gateway,
    hosted: &Hosted,
    subscription: Option<&str>,
    purpose: Purpose,
    partition: PartitionId,
    batch: Batch,
) -> Forwarded {
    let (topic, is_known) = gateway.cluster.view.read(|state| {
        let topic = state.partition(partition).and_then(|record| state.live_topic(record.topic)).cloned();
        (topic, state.cluster().is_some_and(|cluster| partition.0 < cluster.next_partition))
    });
    let topic = match topic {
        Some(topic) => topic,
        None if is_known => return Forwarded::Stale,
        None => return Forwarded::Unavailable("this gateway's metadata does not show it yet".to_owned()),
    };
    let allowed = authorize(gateway, &hosted.plan(), subscription, &topic.name);
    let principal = match allowed.and_then(|principal| check_purpose(&topic, purpose).map(|()| principal)) {
        Ok(principal) => principal.name,
        Err(why) => return Forwarded::Unavailable(why),
    };
    let quota = Allowance { security: gateway.security.clone(), principal, client: CLIENT.to_owned() };
    quota.admit(QuotaKind::ProduceBytes, batch.bytes().len()).await;
    let appended = peers::forward(gateway, partition, batch.into_bytes()).await;
    let Err(error) = appended else { return Forwarded::Committed };
    match error.error_code() {
        Some(ErrorCode::BatchTooLarge | ErrorCode::InvalidBatch | ErrorCode::UnsupportedCompression) => {
            Forwarded::Refused(error.message)
        }
        Some(
            ErrorCode::OutOfOrderSequence
            | ErrorCode::UnknownProducer
            | ErrorCode::ProducerFenced
            | ErrorCode::InvalidProducerEpoch,
        ) => Forwarded::Stale,
        _ => Forwarded::Unavailable(error.message),
    }
}

/// The target leader's side of [`send`]. The batch passes the same checks as a producer's.
pub async fn append_here(gateway: &Gateway, partition: PartitionId, batch: Bytes) -> Result<(), ErrorInfo> {
    let handle = gateway.cluster.owned(partition).await?;
    gateway.cluster.recovered(&handle, RECOVERY_WAIT).await?;
    let terms = Terms { oldest: true, forwarded: true, ..Terms::default() };
    let submitted = submit(&gateway.write, &handle, batch, terms).await.map_err(|refused| refused.error)?;
    match submitted.outcome.await {
        Ok(Ok(completed)) if completed.duplicate => Ok(()),
        Ok(Ok(_)) => {
            handle.counters(&gateway.telemetry.usage).taken(Door::Quic, submitted.amount);
            Ok(())
        }
        Ok(Err(refusal)) => Err(ErrorInfo::new(refusal.code, refusal.reason)),
        Err(_) => Err(gateway.cluster.not_owner(partition, ErrorCode::Moved)),
    }
}

/// Appends a block of the time index to the timer topic itself. Its `max.message.bytes` does not apply.
pub async fn append_index(gateway: &Gateway, handle: &Arc<Handle>, batch: Batch) -> Result<Offset, String> {
    let stopping = || "the gateway is stopping".to_owned();
    let outcome = hand_on(&gateway.write, handle, batch, Terms::default()).await.ok_or_else(stopping)?;
    let outcome = outcome.await.map_err(|_| stopping())?;
    outcome.map(|completed| completed.base_offset).map_err(|refusal| refusal.reason)
}

/// The forwarding principal, if it may read the source and write the target now.
fn authorize(gateway: &Gateway, plan: &Plan, subscription: Option<&str>, target: &str) -> Result<Principal, String> {
    let forwarder = plan.forwarder(subscription).ok_or("no principal is stored for it; set its config again")?;
    let from = SocketAddr::new(forwarder.host.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), 0);
    let mut principal = Principal::anonymous(from, if forwarder.host.is_some() { Rights::Rules } else { Rights::All });
    principal.name = forwarder.principal.into();
    for (operation, topic) in [(Operation::Read, plan.topic.name.as_str()), (Operation::Write, target)] {
        if !gateway.security.allows(&principal, operation, Resource::Topic(topic)) {
            let name = &principal.name;
            return Err(format!("{name}, who configured it, lacks the {operation:?} permission on topic {topic:?}"));
        }
    }
    Ok(principal)
}

/// What config changes check can change later: either topic can grow, be recreated or be undeleted.
fn check_route(
    state: &State,
    source: TopicId,
    index: u32,
    purpose: Purpose,
    target: &TopicRecord,
) -> Result<(), String> {
    // The plan can still have the name from before an undelete, and the machine keeps a route once it has one.
    let source = state.live_topic(source).ok_or("the topic of these records was deleted")?;
    let publishes = || source.settings.forwarding().is_some_and(|timers| leads_to(state, &target.name, &timers.to));
    match purpose {
        Purpose::Timer if leads_to(state, &target.name, &source.name) => {
            Err(format!("it forwards back to this topic; remove {FORWARD_TO} from one of them"))
        }
        Purpose::Timer if index as usize >= target.partitions.len() => {
            Err(format!("it has no partition {index}; increase its partition count to {}", source.partitions.len()))
        }
        Purpose::Check if publishes() => {
            Err(format!("undecided records would reach the topic of {FORWARD_TO}; set {CHECK_TOPIC} to another topic"))
        }
        _ => Ok(()),
    }
}

/// Whether timer topics carry a record from `from` to `to`.
fn leads_to(state: &State, from: &str, to: &str) -> bool {
    let target = |name: &String| Some(state.topic_by_name(name)?.settings.forwarding()?.to);
    std::iter::successors(Some(from.to_owned()), target).take(LOOP_HOPS_MAX).any(|name| name == to)
}

fn check_purpose(target: &TopicRecord, purpose: Purpose) -> Result<(), String> {
    match purpose != Purpose::DeadLetter || target.settings.takes_dead_letters() {
        true => Ok(()),
        false => Err(format!("it does not accept dead letters; set {DEAD_LETTERS_ENABLE}=true on it")),
    }
}

/// `TOPIC.dlq` is created when its first dead letter is due.
async fn create_dead_letter_topic(
    gateway: &Gateway,
    principal: &Principal,
    source: &TopicRecord,
    name: &str,
) -> Result<(), String> {
    let may_create = |resource| gateway.security.allows(principal, Operation::Create, resource);
    if !may_create(Resource::Cluster) && !may_create(Resource::Topic(name)) {
        return Err(format!(
            "it does not exist, and {} lacks the Create permission; create it with {DEAD_LETTERS_ENABLE}=true",
            principal.name
        ));
    }
    // A dead letter is the original with some more headers.
    let bytes_max = gateway.cluster.view.read(|state| state.effective(source).max_message_bytes);
    let bytes_max = (bytes_max + (16 << 10)).min(esker_metadata_core::settings::MAX_MESSAGE_BYTES_MAX);
    let setting = |name: &str, value: String| Setting { name: name.to_owned(), value: Some(value) };
    let command = CreateTopic {
        id: TopicId::from_random(random().map_err(|error| error.message)?),
        name: name.to_owned(),
        partitions: 1,
        replication: Some(source.settings.quorum.write.into()),
        settings: vec![
            setting(DEAD_LETTERS_ENABLE, true.to_string()),
            setting("max.message.bytes", bytes_max.to_string()),
        ],
        internal: false,
        validate_only: false,
    };
    match gateway.cluster.propose_one(command.into()).await {
        Ok(_) if gateway.config.has_access_control() => {
            let what = format!("create topic {name} for the dead letters of {}", source.name);
            gateway.security.audit.operation(&principal.name, "", &what);
            Ok(())
        }
        Err(error) if error.error_code() != Some(ErrorCode::TopicExists) => {
            Err(format!("it cannot be created: {}", error.message))
        }
        _ => Ok(()),
    }
}
