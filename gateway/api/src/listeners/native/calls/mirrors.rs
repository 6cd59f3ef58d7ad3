use esker_types::error::ErrorInfo;
use esker_wire::native::{CreateMirror, CreatedTopic, MirrorOffsets, MirroredOffsets};

use super::groups::failed;
use super::topics::{options, set};
use crate::admin::topics::NewTopic;
use crate::admin::trash::topic_id;
use crate::admin::{Caller, mirrors};

pub async fn create(caller: Caller<'_>, request: CreateMirror, client_id: &str) -> Result<CreatedTopic, ErrorInfo> {
    let topic = NewTopic {
        name: request.name,
        id: topic_id(&request.topic_id)?,
        partitions: Some(request.partitions),
        replication_factor: None,
        configs: set(request.settings).collect(),
    };
    let created =
        mirrors::create(caller, topic, request.source, request.archive, &mut options(client_id, false)).await?;
    Ok(CreatedTopic { topic_id: created.id.0.to_vec(), partitions: created.partitions, revision: created.revision })
}

pub async fn copy_offsets(caller: Caller<'_>, request: MirrorOffsets) -> Result<MirroredOffsets, ErrorInfo> {
    let copied = match request.share_offsets.is_empty() {
        true => mirrors::copy_offsets(caller, &request.group, request.offsets, request.version).await,
        false => mirrors::copy_share_offsets(caller, &request.group, request.share_offsets).await,
    };
    copied.map_err(|refusal| failed(caller, &request.group, refusal))
}
