//! Writes what is left of a run of objects into one object.

use esker_cache::{Class, For, Upload};
use esker_cache_core::clean::{Rewriter, Run, Segment};
use esker_cache_core::manifest::LeafEntry;
use esker_cache_core::object::{Encoder, EncoderOptions, Finished, Identity, SegmentFacts};
use esker_gateway_data::storage::pace::Pace;
use esker_metadata_core::{ObjectPlace, PartitionInfo, ReplaceObject, Replaced};
use esker_types::{Entry, SegmentId};

use crate::tiering::compaction::passes::Shared;
use crate::tiering::compaction::{Error, Sink};
use crate::tiering::offload::work::{Failure, Work};

pub(super) struct ObjectSink<'a> {
    pub pace: &'a Pace,
    /// None while a blocking thread has it, and after that thread failed.
    pub encoder: Option<Encoder>,
    pub upload: Upload,
}

impl Work {
    /// Writes the object and reads it back. Returns the entry that is to replace the run in the manifest.
    pub(super) async fn rewrite(
        &self,
        info: &PartitionInfo,
        cleaner: &Shared,
        run: &Run,
    ) -> Result<LeafEntry, Failure> {
        let last = run.segments.last().and_then(Segment::object).expect("the run consists of objects");
        let (first, segment) = (run.first(), SegmentId { partition: info.record.id, n: last.n });
        let footer = self.bucket.reader.footer(segment, &last.place, For::Scan).await?;
        let facts = SegmentFacts { base_offset: first.base_offset, first_ts: first.first_ts, ..footer.facts };
        let key = self.object_name(info, segment, false);
        let mut encoder = Encoder::new(Identity { cluster: self.bucket.cluster, key }, EncoderOptions::default());
        // The first segment can itself stand for several.
        let oldest = run.segments[0].object().expect("the run consists of objects");
        let oldest = self.bucket.reader.footer(SegmentId { n: first.n, ..segment }, &oldest.place, For::Scan).await?;
        encoder.begin_new(facts, oldest.first_n.unwrap_or(first.n)).map_err(Failure::other)?;
        let upload = self.bucket.store.upload(&key.to_string(), Class::Offload)?;
        let mut sink = ObjectSink { pace: &self.gateway.storage.pace, encoder: Some(encoder), upload };
        let sent = async {
            let rewriter = Rewriter::new(segment, facts.seg_epoch, facts.base_offset);
            let kept = self.compactor.copy(&info.record, cleaner, run, rewriter, &mut sink).await?;
            Ok::<_, Error>((kept, sink.end().await?))
        };
        let (kept, (facts, finished)) = match sent.await {
            Ok(sent) => sent,
            Err(error) => {
                sink.upload.abort().await;
                return Err(error.into());
            }
        };
        match sink.upload.finish().await {
            Err(error) if !error.kind.may_have_applied() => return Err(error.into()),
            _ => {}
        }
        let place = finished.parts[0].place(key, finished.len);
        self.check_written(facts, &place).await?;
        self.replace_row(info, facts, &place).await?;
        self.gateway.telemetry.metrics.compaction_written_bytes.inc_by(finished.len);
        cleaner.lock().written(run, facts.digest, kept);
        Ok(LeafEntry::new(&facts, place))
    }

    /// The newest closed segment also has a row, which consumers and new leaders use instead of the manifest.
    pub(super) async fn replace_row(
        &self,
        info: &PartitionInfo,
        facts: SegmentFacts,
        place: &ObjectPlace,
    ) -> Result<(), Failure> {
        let Some(row) = info.chain.iter().find(|row| row.segment == facts.segment) else { return Ok(()) };
        // Bookies drop their replicas only after a second read.
        self.check_written(facts, place).await?;
        let SegmentFacts { last, digest, bytes, max_ts, .. } = facts;
        let (partition, epoch) = (info.record.id, info.record.epoch);
        let of = Replaced { n: row.segment.n, digest: row.digest };
        let command = ReplaceObject { partition, epoch, of, last, digest, bytes, max_ts, place: place.clone() };
        Ok(self.compactor.propose(vec![command.into()]).await?)
    }

    pub(super) async fn check_written(&self, facts: SegmentFacts, place: &ObjectPlace) -> Result<(), Failure> {
        match self.whole_unmetered(facts, place).await? {
            true => Ok(()),
            false => Err(Failure::Other(format!("object {} does not match what was written", place.key))),
        }
    }
}

impl Sink for ObjectSink<'_> {
    async fn write(&mut self, entries: Vec<Entry>) -> Result<(), Error> {
        self.encode(move |encoder| {
            entries.iter().try_for_each(|entry| encoder.push(&entry.bytes)).map_err(|e| e.to_string())
        })
        .await
    }
}

impl ObjectSink<'_> {
    async fn end(&mut self) -> Result<(SegmentFacts, Finished), Error> {
        self.encode(|encoder| Ok((encoder.end_new().map_err(|error| error.to_string())?, encoder.finish()))).await
    }

    /// Compresses on a blocking thread, then uploads the bytes that are ready.
    pub async fn encode<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Encoder) -> Result<T, String> + Send + 'static,
    ) -> Result<T, Error> {
        let mut encoder = self.encoder.take().expect("a sink is not used after an error");
        let encoded = self.pace.blocking(move || work(&mut encoder).map(|result| (encoder, result)));
        let (mut encoder, result) = encoded.await.map_err(Error::Other)?;
        while let Some(chunk) = encoder.take() {
            self.upload.write(chunk).await?;
        }
        self.encoder = Some(encoder);
        Ok(result)
    }
}
