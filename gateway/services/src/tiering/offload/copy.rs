//! Segments from bookies to the bucket, and back to see that they are there.

use std::ops::Range;

use bytes::Bytes;
use esker_bookie_client::ReadRange;
use esker_cache::{Class, Error, Kind};
use esker_cache_core::object::{
    Directory, Encoder, EncoderOptions, Finished, Footer, HEAD_LEN, Identity, SegmentFacts, TRAILER_LEN, Trailer,
    Verifier, parse_head,
};
use esker_metadata_core::ObjectPlace;
use esker_types::entry::CHAIN_START;
use esker_types::transactions::Aborted;
use esker_types::{Entry, Member, ObjectKey, SegmentId};
use futures_util::stream::{FuturesOrdered, StreamExt};
use tokio::task::JoinError;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::entries::{Entries, Response};
use super::meter::Metered;
use super::work::{Failed, Failure, Work};

/// Read back from the bucket at once.
const VERIFY_BYTES: u64 = 8 << 20;
/// An object's end: trailer, directory, and most footers.
const END_BYTES: u64 = 64 << 10;

/// A segment to be copied, and who holds it.
pub(super) struct Source {
    pub facts: SegmentFacts,
    pub copies: Vec<Member>,
    /// Under which name, and the first segment that it stands for, if compaction wrote it.
    pub rewritten: Option<(SegmentId, u64)>,
    /// Transactions that were taken back in it.
    pub aborted: Vec<Aborted>,
}

impl Work {
    /// Streams the segments, one after the other, into an object named `key`. Gives their places. Whether they are there
    /// is for [`Work::whole`] to say: an upload whose outcome is unknown counts as written.
    pub(super) async fn write(&self, sources: &[Source], key: ObjectKey) -> Result<Vec<ObjectPlace>, Failed> {
        let identity = Identity { cluster: self.bucket.cluster, key };
        let mut encoder = Encoder::new(identity, EncoderOptions::default());
        let mut upload = self.bucket.store.upload(&key.to_string(), Class::Offload).map_err(Failed::store)?;
        let sent = async {
            for (at, source) in sources.iter().enumerate() {
                let by = |error: &dyn std::fmt::Display| Failed { by: Some(at), failure: Failure::other(error) };
                encoder.begin(source.facts).map_err(|error| by(&error))?;
                encoder.set_aborted(source.aborted.clone());
                let (facts, metered) = (&source.facts, self.meter.start(source.facts.bytes));
                let mut moved = source.rewritten.map(|(_, first_n)| {
                    encoder.set_first_n(first_n);
                    (facts.segment, CHAIN_START)
                });
                let segment = source.rewritten.map_or(facts.segment, |(stored, _)| stored);
                let read = |replicas, range| self.read(replicas, range);
                let mut stored = Entries::new(segment, facts.last + 1, facts.bytes, source.copies.clone(), read);
                while let Some(entries) = stored.next().await.map_err(|error| by(&error))? {
                    metered.copied(entries.iter().map(Bytes::len).sum());
                    let (back, chunks, chain) = encode(encoder, entries, moved).await.map_err(|error| by(&error))?;
                    (encoder, moved) = (back, chain);
                    for chunk in chunks {
                        let bytes = chunk.len();
                        metered.wait(upload.write(chunk)).await.map_err(Failed::store)?;
                        metered.transferred(bytes);
                    }
                }
                encoder.end().map_err(|error| by(&error))?;
                while let Some(chunk) = encoder.take() {
                    upload.write(chunk).await.map_err(Failed::store)?;
                }
            }
            let finished = encoder.finish();
            while let Some(chunk) = encoder.take() {
                upload.write(chunk).await.map_err(Failed::store)?;
            }
            Ok::<Finished, Failed>(finished)
        };
        let finished = match sent.await {
            Ok(finished) => finished,
            Err(failed) => {
                upload.abort().await;
                return Err(failed);
            }
        };
        let metered = self.meter.start(sources.iter().map(|source| source.facts.bytes).max().unwrap_or(0));
        match metered.wait(upload.finish()).await {
            Err(error) if !error.kind.may_have_applied() => return Err(Failed::store(error)),
            _ => {}
        }
        Ok(finished.parts.iter().map(|part| part.place(key, finished.len)).collect())
    }

    /// Starts a read on the threads that own the connections to bookies.
    fn read(&self, replicas: Vec<Member>, range: ReadRange) -> AbortOnDropHandle<Response> {
        let (bookies, reads) = (self.gateway.storage.bookies.clone(), self.reads.clone());
        AbortOnDropHandle::new(self.gateway.storage.replay_threads.usual().spawn(async move {
            // The semaphore is never closed.
            let _permit = reads.acquire().await;
            let began = Instant::now();
            (bookies.read(&replicas, range).await, began.elapsed())
        }))
    }

    /// Reads the segment back, every entry of it, with the object's two ends; of a shared object not the others. False:
    /// it is not there, or is not the segment.
    pub(super) async fn whole(&self, facts: SegmentFacts, place: &ObjectPlace) -> Result<bool, Failure> {
        match self.verify(facts, place, None).await {
            Err(error) if error.kind.is_loss() => Ok(false),
            verified => Ok(verified?),
        }
    }

    /// [`Work::whole`] for compaction, whose time says nothing about offload's capacity.
    pub(super) async fn whole_unmetered(&self, facts: SegmentFacts, place: &ObjectPlace) -> Result<bool, Failure> {
        match self.verify_metered(facts, place, None, Metered::OFF).await {
            Err(error) if error.kind.is_loss() => Ok(false),
            verified => Ok(verified?),
        }
    }

    /// `object`: all its bytes, if they were just read.
    pub(super) async fn verify(
        &self,
        facts: SegmentFacts,
        place: &ObjectPlace,
        object: Option<Bytes>,
    ) -> Result<bool, Error> {
        self.verify_metered(facts, place, object, self.meter.start(facts.bytes)).await
    }

    async fn verify_metered(
        &self,
        facts: SegmentFacts,
        place: &ObjectPlace,
        object: Option<Bytes>,
        metered: Metered<'_>,
    ) -> Result<bool, Error> {
        let (store, key) = (&self.bucket.store, place.key.to_string());
        let (end, size) = match object {
            Some(object) => (object.clone(), object.len() as u64),
            None => metered.wait(store.read_end(&key, END_BYTES, Class::Offload)).await?,
        };
        let identity = Identity { cluster: self.bucket.cluster, key: place.key };
        let trailer = match Trailer::parse(&end, size) {
            Ok(trailer) if trailer.identity == identity && size == place.size => trailer,
            _ => return Ok(false),
        };
        let footer_end = place.footer_position.saturating_add(u64::from(place.footer_len));
        if place.footer_len as usize > Footer::LEN_MAX || footer_end > trailer.directory_position {
            return Ok(false);
        }
        // What the end did not hold takes one more read each; a segment alone has its footer next to the directory.
        let directory = self.near_end(&key, &end, size, trailer.directory_position..size - TRAILER_LEN as u64).await?;
        let footer = self.near_end(&key, &end, size, place.footer_position..footer_end).await?;
        let Ok(directory) = Directory::decode(&trailer, &directory) else { return Ok(false) };
        let Ok(footer) = Footer::decode(&identity, facts.segment, place.footer_position, &footer) else {
            return Ok(false);
        };
        let verifier = match place.key.shared {
            true => {
                // Only who has nothing but the object needs its head.
                let head = self.near_end(&key, &end, size, 0..size.min(HEAD_LEN as u64)).await?;
                if parse_head(&head).ok() != Some(identity) {
                    return Ok(false);
                }
                Verifier::place(&trailer, &directory, place, footer, &facts)
            }
            false => Verifier::new(&trailer, &directory, vec![footer], &[facts]),
        };
        let Ok(mut verifier) = verifier else { return Ok(false) };
        let (mut at, needed) = (if place.key.shared { place.position } else { 0 }, verifier.needs_up_to());
        if needed > size {
            return Ok(false);
        }
        let mut reads = FuturesOrdered::new();
        loop {
            while at < needed && reads.len() < self.gateway.config.objects.cache.store.parts_in_flight as usize {
                let to = needed.min(at + VERIFY_BYTES);
                reads.push_back(self.near_end(&key, &end, size, at..to));
                at = to;
            }
            let Some(bytes) = metered.wait(reads.next()).await.transpose()? else { break };
            metered.transferred(bytes.len());
            let pushed = tokio::task::spawn_blocking(move || {
                let seen = verifier.push(bytes);
                (verifier, seen)
            });
            let stopped = |error: JoinError| Error::new(Kind::Shutdown, "verify", &key, error.to_string());
            let (back, seen) = pushed.await.map_err(stopped)?;
            if let Err(error) = seen {
                tracing::error!(%key, segment = %facts.segment, %error, "an object does not hold its segment");
                return Ok(false);
            }
            verifier = back;
        }
        Ok(verifier.finish().is_ok())
    }

    /// Bytes of an object of which `end`, the last ones, were read before.
    async fn near_end(&self, key: &str, end: &Bytes, size: u64, range: Range<u64>) -> Result<Bytes, Error> {
        let have = size - end.len() as u64;
        match range.start.checked_sub(have) {
            // What `end` holds fits into memory.
            Some(from) => Ok(end.slice(from as usize..(range.end - have) as usize)),
            None => self.bucket.store.read(key, range, Class::Offload).await,
        }
    }
}

/// The segment that entries are sealed for, and the `chain` of the one before. None: they are its own.
type Moved = Option<(SegmentId, u64)>;

/// Compression takes milliseconds: not for a thread that serves clients.
async fn encode(
    mut encoder: Encoder,
    mut entries: Vec<Bytes>,
    mut moved: Moved,
) -> Result<(Encoder, Vec<Bytes>, Moved), String> {
    let encoded = tokio::task::spawn_blocking(move || {
        if let Some((segment, chain)) = &mut moved {
            for bytes in &mut entries {
                // One that does not parse is refused below.
                let Ok(entry) = Entry::parse(bytes.clone()) else { break };
                let entry = entry.moved_to(*segment, *chain);
                (*bytes, *chain) = (entry.bytes, entry.header.chain);
            }
        }
        let pushed = entries.iter().try_for_each(|entry| encoder.push(entry));
        let mut chunks = Vec::new();
        while let Some(chunk) = encoder.take() {
            chunks.push(chunk);
        }
        (encoder, chunks, moved, pushed)
    });
    let (encoder, chunks, moved, pushed) = encoded.await.map_err(|error| error.to_string())?;
    pushed.map_err(|error| error.to_string())?;
    Ok((encoder, chunks, moved))
}
