//! Requests to the leaders of partitions: how they are sent, and how they are served.

use std::time::Duration;

use esker_gateway_data::cluster::{Leader, LeaderApi};
use esker_gateway_data::write::shard::Control;
use esker_types::error::ErrorInfo;
use esker_types::points::{CutAction, CutReport, CutReports, CutRequest, OpenTransaction};
use esker_types::{Epoch, ErrorCode, PartitionId, opcode};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use prost::Message;

use super::{Points, name};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Offset backups write to the bucket.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Partitions that one gateway reads at a time.
const CONCURRENCY: usize = 64;
/// Partitions in one request; the ids then fit the control part of a frame.
const PARTITIONS_MAX: usize = 50_000;

impl Points {
    /// Sends the action to the leaders of `partitions`. A partition that its leader cannot serve has no report. The error is
    /// the first of a gateway or a partition that could not be asked; all others were asked anyway.
    pub(super) async fn ask(
        &self,
        action: CutAction,
        partitions: &[PartitionId],
        hold: Duration,
    ) -> Result<Vec<CutReport>, String> {
        let cluster = &self.gateway.cluster;
        let (by_leader, offline) = cluster.by_leader(partitions.iter().map(|id| (*id, id.0)));
        let mut failure =
            offline.first().map(|id| format!("{} has no leader", cluster.view.read(|state| name(state, *id))));
        // The offsets of one coordinator can fill a frame.
        let per_request = if action == CutAction::Offsets { 1 } else { PARTITIONS_MAX };
        let hold_ms = u64::try_from(hold.as_millis()).unwrap_or(u64::MAX);
        let mut calls = Vec::new();
        for (leader, ids) in &by_leader {
            for ids in ids.chunks(per_request) {
                calls.push(self.call(*leader, CutRequest { action: action.into(), partitions: ids.to_vec(), hold_ms }));
            }
        }
        let mut reports = Vec::new();
        for response in join_all(calls).await {
            match response {
                Ok(response) => reports.extend(response.reports),
                Err(reason) => _ = failure.get_or_insert(reason),
            }
        }
        failure.map_or(Ok(reports), Err)
    }

    async fn call(&self, leader: Leader, request: CutRequest) -> Result<CutReports, String> {
        let cluster = &self.gateway.cluster;
        let timeout = if request.action() == CutAction::BackUpOffsets { BACKUP_TIMEOUT } else { TIMEOUT };
        let Leader::Remote(leader) = leader else {
            let served = tokio::time::timeout(timeout, self.serve(request)).await;
            let served = served.map_err(|_| "a coordinator on this gateway does not respond".to_owned())?;
            return served.map_err(|error| error.message);
        };
        let called = cluster.call_leader(leader, LeaderApi::new(opcode::gateway::CUT, timeout), &request, Vec::new());
        let frame = called.await.map_err(|error| error.message)?;
        CutReports::decode(frame.payload_bytes()).map_err(|error| format!("cannot parse a leader's response: {error}"))
    }

    /// Carries out a request of the gateway that takes the points.
    pub async fn serve(&self, request: CutRequest) -> Result<CutReports, ErrorInfo> {
        let invalid = |message: &str| ErrorInfo::new(ErrorCode::InvalidRequest, message);
        let action =
            CutAction::try_from(request.action).map_err(|_| invalid("unknown action: upgrade this gateway"))?;
        let bucket = self.gateway.storage.bucket.as_ref().ok_or_else(|| invalid("objects.url is not set"))?;
        let partitions: Vec<PartitionId> = request.partitions.into_iter().map(PartitionId).collect();
        let mut reports = Vec::new();
        match action {
            CutAction::Hold => self.transactions.hold_commits(Duration::from_millis(request.hold_ms)),
            CutAction::Commits | CutAction::Offsets | CutAction::Ends => {
                let read = stream::iter(partitions).map(|partition| self.report(action, partition));
                let read: Vec<Option<CutReport>> = read.buffer_unordered(CONCURRENCY).collect().await;
                reports.extend(read.into_iter().flatten());
            }
            CutAction::Roll => {
                for partition in partitions {
                    self.gateway.write.shards.tell(partition, Control::Flush(partition)).await;
                }
            }
            CutAction::Offload => bucket.points.set_urgent(partitions),
            CutAction::BackUpOffsets => {
                for partition in partitions {
                    self.groups.back_up(bucket, partition).await.map_err(|reason| {
                        let reason = reason.unwrap_or_else(|| "the coordinator is not ready".to_owned());
                        ErrorInfo::new(ErrorCode::Internal, format!("cannot back up group offsets: {reason}"))
                    })?;
                }
            }
        }
        Ok(CutReports { reports })
    }

    /// None: the partition is not ready here, or its epoch changed meanwhile.
    async fn report(&self, action: CutAction, partition: PartitionId) -> Option<CutReport> {
        let epoch = self.ready_epoch(partition)?;
        let mut report = CutReport { partition: partition.0, epoch: epoch.0, ..CutReport::default() };
        match action {
            CutAction::Commits => report.commits = Some(self.transactions.commits(partition).await?),
            CutAction::Offsets => report.offsets = self.groups.gather(partition).await.ok()?.into(),
            _ => {
                let looked = self.gateway.write.shards.look(partition, |core| {
                    let open = core.transactions()?.open();
                    let open = open.map(|(first, producer)| OpenTransaction { producer: producer.0, first });
                    Some((core.bounds().ok()?.high_watermark, open.collect::<Vec<_>>()))
                });
                (report.end, report.open) = looked.await??;
            }
        }
        (self.ready_epoch(partition) == Some(epoch)).then_some(report)
    }

    fn ready_epoch(&self, partition: PartitionId) -> Option<Epoch> {
        let news = self.gateway.storage.handles.get(partition)?.news();
        news.is_ready().then_some(news.epoch)
    }
}
