//! Reads what the sweep needs to decide on one name: manifest pages, the object's footers, and its successors (R80).

use std::collections::BTreeMap;

use esker_cache::{Class, Error, For};
use esker_cache_core::manifest::{LoadedPages, Need};
use esker_cache_core::object::Directory;
use esker_cache_core::select::Held;
use esker_cache_core::steps::{Candidate, Proof, Successor, Verdict, is_failed_upload, proof, verdict};
use esker_metadata_client::View;
use esker_metadata_core::State;
use esker_types::{AllRules, ObjectKey, SegmentId};

use super::Bucket;

/// Manifest pages that are kept between names: 60 KiB each at most, on the wire.
const PAGES_MAX: usize = 512;

pub(super) enum Judged {
    Keep,
    Garbage,
    /// With a description of its contents.
    Unexplained(String),
}

/// The view must show everything that was committed before the names were listed.
pub(super) struct Judge<'a> {
    view: &'a View,
    bucket: &'a Bucket,
    pages: LoadedPages,
    /// Successors that were read in full: whether each is compacted, or None if it is unreadable.
    verified: BTreeMap<(ObjectKey, SegmentId), Option<bool>>,
}

impl<'a> Judge<'a> {
    pub fn new(view: &'a View, bucket: &'a Bucket) -> Self {
        Self { view, bucket, pages: LoadedPages::default(), verified: BTreeMap::new() }
    }

    pub async fn judge(&mut self, found: Candidate) -> Result<Judged, Error> {
        if self.pages.count() > PAGES_MAX {
            self.pages = LoadedPages::default();
        }
        match self.decide(found).await {
            // The object is gone, or a manifest is unreadable and may list it.
            Err(error) if error.kind.is_loss() => Ok(Judged::Keep),
            judged => judged,
        }
    }

    async fn decide(&mut self, found: Candidate) -> Result<Judged, Error> {
        if self.is_referenced(found, None).await? {
            return Ok(Judged::Keep);
        }
        let Candidate::Object(key) = found else { return Ok(Judged::Garbage) };
        let Some((directory, size)) = self.bucket.directory(key).await? else {
            self.bucket.store.size(&key.to_string(), Class::Background).await?;
            // Any partition can reference a shared object, and read it without the directory.
            let segment = SegmentId { partition: key.partition, n: key.n };
            return Ok(if key.shared { Judged::Keep } else { self.corrupt(key, segment) });
        };
        if self.is_referenced(found, Some(&directory)).await? {
            return Ok(Judged::Keep);
        }
        let (mut waits, mut unexplained) = (false, Vec::new());
        for part in &directory.parts {
            let judged = match self.bucket.held(part.segment, part.place(key, size)).await? {
                Some(held) => self.segment(&held).await?,
                None => self.corrupt(key, part.segment),
            };
            match judged {
                Judged::Keep => waits = true,
                Judged::Garbage => {}
                Judged::Unexplained(contents) => unexplained.push(contents),
            }
        }
        Ok(match unexplained.as_slice() {
            [] if waits => Judged::Keep,
            [] => Judged::Garbage,
            [only] => Judged::Unexplained(only.clone()),
            [first, more @ ..] => Judged::Unexplained(format!("{first}, and {} more segments", more.len())),
        })
    }

    async fn is_referenced(&mut self, found: Candidate, directory: Option<&Directory>) -> Result<bool, Error> {
        Ok(self.ask(|state, pages| verdict::<AllRules>(&found, state, directory, pages)).await? == Verdict::Keep)
    }

    async fn segment(&mut self, held: &Held) -> Result<Judged, Error> {
        let contents = format!("offsets {:?} of {}", held.offsets(), self.name(held.facts.segment));
        let successors = match self.ask(|state, pages| proof::<AllRules>(held, state, pages)).await? {
            Proof::Garbage(successors) => successors,
            Proof::Later => return Ok(Judged::Keep),
            Proof::Unexplained => return Ok(Judged::Unexplained(contents)),
        };
        for Successor { segment, place, must_be_compacted } in successors {
            let is_compacted = match self.verified.get(&(place.key, segment)) {
                Some(known) => *known,
                None => self.bucket.verified(segment, &place).await?.map(|footer| footer.is_compacted()),
            };
            self.verified.insert((place.key, segment), is_compacted);
            let problem = match is_compacted {
                None => "is unreadable",
                Some(false) if must_be_compacted => "holds other records",
                Some(_) => continue,
            };
            return Ok(Judged::Unexplained(format!("{contents}, whose current object {} {problem}", place.key)));
        }
        Ok(Judged::Garbage)
    }

    fn corrupt(&self, key: ObjectKey, segment: SegmentId) -> Judged {
        match self.view.read(|state| is_failed_upload(&key, segment, state)) {
            true => Judged::Garbage,
            false => Judged::Unexplained(format!("a corrupt segment of {}", self.name(segment))),
        }
    }

    fn name(&self, segment: SegmentId) -> String {
        let name = self.view.read(|state| {
            let record = state.partition(segment.partition)?;
            Some(format!("{}/{}", state.topic(record.topic)?.name, record.index))
        });
        name.unwrap_or_else(|| format!("unknown partition {}", segment.partition))
    }

    async fn ask<T>(&mut self, question: impl Fn(&State, &LoadedPages) -> Result<T, Need>) -> Result<T, Error> {
        loop {
            let of = match self.view.read(|state| question(state, &self.pages)) {
                Ok(answer) => return Ok(answer),
                Err(Need(of)) => of,
            };
            let page = self.bucket.reader.page(&of, For::Scan).await?;
            self.pages.insert(of.key, page);
        }
    }
}
