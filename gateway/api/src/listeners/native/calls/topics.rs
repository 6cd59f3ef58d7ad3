use esker_metadata_core::Setting;
use esker_types::error::ErrorInfo;
use esker_wire::native::{AlterTopic, CreateTopic, CreatedTopic, DeleteTopic, Done, KeyValue};

use super::only;
use crate::admin::placement::MADE_WAIT;
use crate::admin::topics::{self, NewTopic, Options, TopicRef};
use crate::admin::trash::topic_id;
use crate::admin::{Caller, Mutations, OverQuota};

/// The replication factor arrives as the config `esker.write.quorum`.
pub async fn create(
    caller: Caller<'_>,
    request: CreateTopic,
    client_id: &str,
    validate_only: bool,
) -> Result<CreatedTopic, ErrorInfo> {
    let topic = NewTopic {
        name: request.name,
        id: topic_id(&request.topic_id)?,
        partitions: Some(request.partitions).filter(|count| *count > 0),
        replication_factor: None,
        configs: set(request.settings).collect(),
    };
    let created = only(topics::create(caller, vec![Ok(topic)], &mut options(client_id, validate_only)).await)?;
    let topic_id = if validate_only { Vec::new() } else { created.id.0.to_vec() };
    Ok(CreatedTopic { topic_id, partitions: created.partitions, revision: created.revision })
}

pub async fn delete(caller: Caller<'_>, request: DeleteTopic, client_id: &str) -> Result<Done, ErrorInfo> {
    let topic = match topic_id(&request.topic_id)? {
        Some(id) => TopicRef::Both(request.name, id),
        None => TopicRef::Name(request.name),
    };
    let deleted = only(topics::delete(caller, vec![Ok(topic)], &mut Mutations::new(client_id, OverQuota::Wait)).await)?;
    Ok(Done { revision: deleted.revision })
}

pub async fn alter(
    caller: Caller<'_>,
    request: AlterTopic,
    client_id: &str,
    validate_only: bool,
) -> Result<Done, ErrorInfo> {
    let reset = request.reset.into_iter().map(|name| Setting { name, value: None });
    let changes = set(request.set).chain(reset).collect();
    let total = Some(request.partitions).filter(|total| *total > 0);
    let revision = topics::alter(caller, &request.name, total, changes, &mut options(client_id, validate_only)).await?;
    Ok(Done { revision })
}

pub(super) fn options(client_id: &str, validate_only: bool) -> Options<'_> {
    Options { validate_only, leader_wait: MADE_WAIT, mutations: Mutations::new(client_id, OverQuota::Wait) }
}

pub(super) fn set(settings: Vec<KeyValue>) -> impl Iterator<Item = Setting> {
    settings.into_iter().map(|setting| Setting { name: setting.key, value: Some(setting.value) })
}
