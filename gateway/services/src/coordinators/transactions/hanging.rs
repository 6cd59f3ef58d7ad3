//! Transactions that nobody ends, because the log of their coordinator was lost. Readers of committed records would wait behind them
//! for ever.

use std::collections::HashMap;
use std::time::Duration;

use esker_gateway_core::ask::{End, Question};
use esker_gateway_core::transactions::{Identity, Request, Response};
use esker_gateway_data::cluster::Leader;
use esker_types::error::ErrorInfo;
use esker_types::transactions::{TakeBackRequest, TransactionAnswer, TransactionQuestion, TransactionRequest};
use esker_types::{ErrorCode, Offset, PartitionId, ProducerId};
use tokio::time::Instant;

use super::routing::TRANSACTION;
use super::{TOPIC, Transactions};

const INTERVAL: Duration = Duration::from_secs(60);

/// Looks for partitions whose last stable offset stands still, until the gateway stops.
pub async fn run(transactions: &Transactions) {
    // Longer than a transaction may take.
    let patience = transactions.shared.gateway.config.transactions.timeout_max.0 + INTERVAL;
    let mut still: HashMap<PartitionId, (Offset, Instant)> = HashMap::new();
    while transactions.shared.cancel.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
        let mut seen = HashMap::new();
        for handle in transactions.shared.gateway.storage.handles.all() {
            let news = handle.news();
            if !news.is_ready() || news.last_stable >= news.high_watermark {
                continue;
            }
            let known = still.get(&handle.id).filter(|(offset, _)| *offset == news.last_stable).copied();
            let (offset, since) = known.unwrap_or((news.last_stable, Instant::now()));
            seen.insert(handle.id, (offset, since));
            if since.elapsed() >= patience
                && let Some(identity) = transactions.who_began(handle.id, offset).await
                && let Err(error) = transactions.take_back(handle.id, identity).await
            {
                let (partition, reason) = (handle.id.0, error.message);
                tracing::warn!(partition, offset, reason, "cannot abort a hanging transaction yet");
            }
        }
        still = seen;
    }
}

impl Transactions {
    async fn who_began(&self, partition: PartitionId, offset: Offset) -> Option<Identity> {
        let known = self.shared.gateway.write.shards.look(partition, |core| core.producers()).await?;
        let found = known.into_iter().find(|producer| producer.open == Some(offset))?;
        Some(Identity { producer: found.id, epoch: found.epoch })
    }

    /// Has a transaction that is open in a partition of this gateway taken back: by its coordinator, or here if none knows of it.
    ///
    /// # Errors
    /// Some coordinator can't be asked now, and it may be the one.
    pub async fn take_back(&self, partition: PartitionId, identity: Identity) -> Result<(), ErrorInfo> {
        for coordinator in TOPIC.partitions(&self.shared.gateway) {
            if self.ask_to_take_back(coordinator, identity).await? {
                return Ok(());
            }
        }
        let Identity { producer, epoch } = identity;
        tracing::warn!(
            partition = partition.0,
            producer = producer.0,
            "aborting a hanging transaction that no coordinator knows"
        );
        // Whatever its number is, it is the last one of this epoch.
        let (next_epoch, number) = (epoch.saturating_add(1), i32::MAX);
        self.answer(Question::End(End { partition, producer, epoch, next_epoch, number, commit: false }))
            .await
            .map(drop)
    }

    /// Whether this coordinator has the transaction; then it ends.
    async fn ask_to_take_back(&self, coordinator: PartitionId, identity: Identity) -> Result<bool, ErrorInfo> {
        let cluster = &self.shared.gateway.cluster;
        let Leader::Remote(leader) = cluster.leader(coordinator)? else {
            return self.take_back_here(coordinator, identity).await;
        };
        let Identity { producer, epoch } = identity;
        let request = TakeBackRequest { coordinator: coordinator.0, producer: producer.0, epoch: epoch.into() };
        let question = TransactionRequest { question: Some(TransactionQuestion::TakeBack(request)) };
        Ok(cluster.ask_leader::<TransactionAnswer>(leader, TRANSACTION, &question).await?.number != 0)
    }

    /// Another gateway asks, or this one.
    pub(super) async fn take_back_here(&self, at: PartitionId, identity: Identity) -> Result<bool, ErrorInfo> {
        let answer = self.send(at, Request::Abort(identity)).await;
        match answer.unwrap_or_else(|(request, code)| request.refuse(code)) {
            Response::Aborted(Ok(())) => Ok(true),
            Response::Aborted(Err(ErrorCode::UnknownTransactionalId)) => Ok(false),
            Response::Aborted(Err(code)) => Err(ErrorInfo::new(code, "a transaction coordinator is not available")),
            _ => Err(ErrorInfo::new(ErrorCode::Internal, "unexpected response from a coordinator")),
        }
    }
}

/// None: an epoch that is none.
pub fn of_wire(request: &TakeBackRequest) -> Option<(PartitionId, Identity)> {
    let epoch = i16::try_from(request.epoch).ok().filter(|epoch| *epoch >= 0)?;
    Some((PartitionId(request.coordinator), Identity { producer: ProducerId(request.producer), epoch }))
}
