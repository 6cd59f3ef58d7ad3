//! A seeded history of a cluster: the real metadata state machine, and bookies that store real entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use esker_bookie_core::owner::Totals;
use esker_metadata_core::gc::{Verdict, verdict};
use esker_metadata_core::*;
use esker_types::entry::{CHAIN_START, NO_SNAPSHOT};
use esker_types::random::Rng;
use esker_types::segment::MemberRecord;
use esker_types::*;
use prost::Message;

use crate::adopt::{Bookies, ReadFailed};
use crate::partition::SnapshotPayload;

pub const BOOKIES: u64 = 5;
const QUORUM: Quorum = Quorum { write: 3, ack: 2 };

pub struct History {
    random: Rng,
    /// Closed segments are offloaded if true, and compacted on bookies otherwise.
    pub offloads: bool,
    /// Retention deletes segments of the first topic.
    pub expires: bool,
    pub state: State,
    /// Every state that a surviving voter or a backup may have.
    pub past: Vec<State>,
    pub disks: BTreeMap<(Member, SegmentId), Vec<Entry>>,
    pub objects: BTreeMap<SegmentId, (ClosedSegment, Vec<Entry>)>,
    pub acked: BTreeMap<(PartitionId, Offset), u64>,
    /// The highest log start so far. A recovery may bring deleted records back, but need not.
    pub expired: BTreeMap<PartitionId, Offset>,
    /// The entries that the leader has sent to the open segment.
    sent: BTreeMap<PartitionId, Vec<Entry>>,
    /// Gives each record, and each compacted segment, a number of its own.
    serial: u64,
}

pub fn member(n: u64) -> Member {
    Member { bookie: BookieId(n), instance: InstanceId([n as u8; 16]) }
}

/// The offsets and values in an entry.
pub fn records(entry: &Entry) -> Vec<(Offset, u64)> {
    let payload = if entry.header.kind == EntryKind::Data { entry.payload() } else { Bytes::new() };
    let values = payload.chunks(8).map(|value| u64::from_le_bytes(value.try_into().unwrap()));
    (entry.header.base_offset..).zip(values).collect()
}

pub fn totals(entries: &[Entry]) -> Totals {
    let mut totals = Totals::default();
    entries.iter().for_each(|entry| totals.add(entry, entry.header.max_ts));
    totals
}

/// Appends a snapshot if there are no `values`.
fn push(entries: &mut Vec<Entry>, first: EntryHeader, values: &[u64], prologue: Option<SegmentPrologue>) {
    let Totals { bytes, first_ts, max_ts, has_data } = totals(entries);
    let snapshot = SnapshotPayload { prologue, bytes, first_ts, max_ts, has_data, ..SnapshotPayload::default() };
    let (entry, before) = (entries.len() as u64, entries.last().map(|last| last.header));
    let (kind, snap, payload) = match values {
        [] => (EntryKind::Snapshot, entry, snapshot.encode_to_vec()),
        _ => {
            let payload = values.iter().flat_map(|value| value.to_le_bytes()).collect();
            (EntryKind::Data, before.map_or(NO_SNAPSHOT, |before| before.snap), payload)
        }
    };
    let header = EntryHeader {
        origin: esker_types::Origin::Local,
        kind,
        entry,
        snap,
        base_offset: before.map_or(first.base_offset, |before| before.end_offset()),
        count: values.len() as u32,
        max_ts: values.last().map_or(-1, |value| *value as i64),
        len: payload.len() as u32,
        payload_crc: checksum::crc32c(&payload),
        ..first
    };
    entries.push(Entry::assemble(header.sealed(before.map_or(CHAIN_START, |before| before.chain)), &payload));
}

fn first_header(segment: SegmentId, seg_epoch: Epoch, base_offset: Offset) -> EntryHeader {
    let (kind, entry, count, max_ts, snap, len, payload_crc, chain) = (EntryKind::Data, 0, 0, 0, 0, 0, 0, 0);
    EntryHeader {
        kind,
        origin: esker_types::Origin::Local,
        segment,
        seg_epoch,
        entry,
        base_offset,
        count,
        max_ts,
        snap,
        len,
        payload_crc,
        chain,
    }
}

impl Bookies for History {
    fn read(&self, member: Member, segment: SegmentId, from: EntryId, to: EntryId) -> Result<Vec<Entry>, ReadFailed> {
        let entries = self.disks.get(&(member, segment)).into_iter().flatten();
        Ok(entries.filter(|entry| (from..to).contains(&entry.header.entry)).take(3).cloned().collect())
    }
}

impl History {
    pub fn new(seed: u64) -> Self {
        let mut history = Self {
            random: Rng::new(seed),
            offloads: seed.is_multiple_of(3),
            expires: seed % 3 == 1,
            state: State::default(),
            past: Vec::new(),
            disks: BTreeMap::new(),
            objects: BTreeMap::new(),
            acked: BTreeMap::new(),
            expired: BTreeMap::new(),
            sent: BTreeMap::new(),
            serial: 0,
        };
        let (id, version) = (ClusterId([1; 16]), VERSION_MAX);
        history.apply(InitCluster { id, quorum: QUORUM, auto_create_topics: false, default_partitions: 1, version });
        history.register();
        history.create_topic();
        history.past = vec![history.state.clone()];
        history
    }

    /// Continues with recovered metadata.
    pub fn resume(&mut self, state: State) {
        self.state = state;
        self.sent.clear();
        self.register();
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.random.index(bound)
    }

    pub fn step(&mut self) {
        let count = self.state.partitions().len();
        let at = self.below(count);
        let id = self.state.partitions().nth(at).unwrap().id;
        if self.record(id).owner.is_none() {
            self.assign(id);
        }
        match self.below(40) {
            0..=19 => self.write(id),
            20..=25 => self.close(id),
            26..=28 if self.offloads => self.offload(id),
            26..=28 => self.compact(id),
            29 | 33 if self.expires && at == 0 => self.expire(id),
            30..=31 => self.move_replica(id),
            32 if self.state.partitions().len() < 2 && !self.offloads => self.create_topic(),
            _ => {
                let bookie = self.below(BOOKIES as usize) as u64 + 1;
                self.collect_garbage(bookie);
            }
        }
    }

    fn apply(&mut self, command: impl Into<Command>) {
        let command = command.into();
        let result = self.state.apply::<AllRules>(1_000, std::slice::from_ref(&command)).results.remove(0);
        result.unwrap_or_else(|reject| panic!("{command:?}: {reject}"));
        self.past.push(self.state.clone());
    }

    fn record(&self, id: PartitionId) -> Arc<PartitionRecord> {
        self.state.partition(id).unwrap().clone()
    }

    fn register(&mut self) {
        let (boot, zone, version) = (BootId([1; 16]), String::new, VERSION_MAX);
        for n in 1..=BOOKIES {
            self.apply(RegisterBookie {
                name: format!("b{n}"),
                instance: member(n).instance,
                boot,
                expect_boot_no: 0,
                durable_lsn: 0,
                address: String::new(),
                zone: zone(),
                version,
                replaces: None,
            });
        }
        let addresses =
            GatewayAddresses { quic: zone(), kafka: zone(), http: zone(), internal: zone(), listeners: Vec::new() };
        self.apply(RegisterGateway { name: "g".to_owned(), boot, addresses, zone: zone(), version });
    }

    fn create_topic(&mut self) {
        self.serial += 1;
        let retention_ms = if self.expires { "1000" } else { "-1" };
        self.apply(CreateTopic {
            id: TopicId(u128::from(self.serial).to_le_bytes()),
            name: format!("t{}", self.serial),
            partitions: 1,
            replication: None,
            settings: vec![Setting { name: "retention.ms".to_owned(), value: Some(retention_ms.to_owned()) }],
            internal: false,
            validate_only: false,
        });
    }

    fn assign(&mut self, partition: PartitionId) {
        let session = self.state.gateways().next().unwrap().session.unwrap();
        self.apply(Assign { partition, expect_epoch: self.record(partition).epoch, session });
    }

    fn pick_members(&mut self) -> Vec<Member> {
        let first = self.below(BOOKIES as usize) as u64;
        (0..3).map(|at| member((first + at) % BOOKIES + 1)).collect()
    }

    fn stored(&self, member: Member, segment: SegmentId) -> usize {
        self.disks.get(&(member, segment)).map_or(0, Vec::len)
    }

    /// Count of the entries that an ack quorum has.
    fn confirmed(&self, segment: SegmentId, members: &[Member]) -> usize {
        let mut counts: Vec<usize> = members.iter().map(|member| self.stored(*member, segment)).collect();
        counts.sort_unstable();
        counts[1]
    }

    /// Sends one more entry. Each member receives everything so far, or falls behind.
    fn write(&mut self, partition: PartitionId) {
        let record = self.record(partition);
        let Some(open) = &record.open else {
            let next = NextSegment { n: record.next_n, quorum: QUORUM, members: self.pick_members() };
            return self.apply(Open { partition, epoch: record.epoch, prev: record.tail_n(), next });
        };
        let segment = SegmentId { partition, n: open.n };
        let mut sent = self.sent.remove(&partition).unwrap_or_default();
        let count = if sent.is_empty() { 0 } else { self.below(4) as u64 };
        let values: Vec<u64> = (self.serial..self.serial + count).collect();
        self.serial += count;
        let last = record.last.as_ref();
        let prologue = sent.is_empty().then(|| SegmentPrologue {
            write_quorum: 3,
            ack_quorum: 2,
            members: open.members.iter().map(|member| MemberRecord::from(*member)).collect(),
            epoch: open.seg_epoch.0,
            prev_n: last.map_or(0, |last| last.n),
            prev_last: last.map_or(0, |last| last.last),
            prev_end_offset: last.map_or(0, |last| last.end_offset),
            prev_digest: last.map_or(0, |last| last.digest),
        });
        push(&mut sent, first_header(segment, open.seg_epoch, open.base_offset), &values, prologue);
        for member in &open.members {
            if self.below(3) > 0 {
                self.disks.insert((*member, segment), sent.clone());
            }
        }
        let acked = sent[..self.confirmed(segment, &open.members)].iter().flat_map(records);
        for (offset, value) in acked {
            let before = self.acked.insert((partition, offset), value);
            assert!(before.is_none_or(|before| before == value), "offset {offset} was acknowledged with two values");
        }
        self.sent.insert(partition, sent);
    }

    /// Closes at the last acknowledged entry. Entries beyond it stay on bookies, and their offsets get other values.
    fn close(&mut self, partition: PartitionId) {
        let record = self.record(partition);
        let Some(open) = &record.open else { return };
        let segment = SegmentId { partition, n: open.n };
        let mut entries = self.sent.remove(&partition).unwrap_or_default();
        entries.truncate(self.confirmed(segment, &open.members));
        let (last, Totals { bytes, first_ts, max_ts, .. }) = (entries.last().map(|last| last.header), totals(&entries));
        let close = Close {
            n: open.n,
            last: last.map(|last| last.entry),
            end_offset: last.map_or(open.base_offset, |last| last.end_offset()),
            digest: last.map_or(0, |last| last.chain),
            bytes,
            first_ts,
            max_ts,
            holders: open.members.iter().copied().filter(|one| self.stored(*one, segment) >= entries.len()).collect(),
        };
        self.apply(Roll { partition, epoch: record.epoch, close, next: None });
        if self.below(3) == 0 {
            self.assign(partition);
        }
    }

    pub fn entries_of(&self, row: &ClosedSegment) -> Vec<Entry> {
        let on_bookie = row.holders.iter().find_map(|holder| self.disks.get(&(*holder, row.stored())));
        let entries = on_bookie.or(row.object.as_ref().map(|_| &self.objects[&row.segment].1));
        entries.unwrap_or_else(|| panic!("{} is nowhere", row.segment))[..=row.last as usize].to_vec()
    }

    /// The rows whose records bookies must still have.
    fn local_rows(&self, record: &PartitionRecord) -> Vec<Arc<ClosedSegment>> {
        let rows = self.state.chain(record.id).filter(|row| row.segment.n >= record.copies_from);
        rows.filter(|row| row.object.is_none() && row.end_offset > record.log_start).cloned().collect()
    }

    fn offload(&mut self, partition: PartitionId) {
        let record = self.record(partition);
        let Some(row) = self.local_rows(&record).first().cloned() else { return };
        let (n, incarnation) = (row.segment.n, self.state.cluster().unwrap().incarnation);
        let key = ObjectKey { incarnation, partition, n, epoch: record.epoch, attempt: 0, shared: false };
        let place = ObjectPlace { key, position: 0, len: 1, footer_position: 1, footer_len: 1, footer_crc: 0, size: 2 };
        let (digest, end_offset) = (row.digest, row.end_offset);
        self.apply(OffloadCommit { partition, epoch: record.epoch, n, digest, end_offset, place: place.clone() });
        let object = ClosedSegment { members: Vec::new(), holders: Vec::new(), object: Some(place), ..(*row).clone() };
        self.objects.insert(row.segment, (object, self.entries_of(&row)));
        let upto_n = (n + 1).min(record.tail_n().unwrap());
        self.apply(DropBookieCopies { partition, epoch: record.epoch, upto_n });
    }

    /// Rewrites one or two segments and keeps every record. The writer may stop at any entry.
    fn compact(&mut self, partition: PartitionId) {
        let record = self.record(partition);
        let rows = self.local_rows(&record);
        let (first, count) = (self.below(rows.len() + 1), self.below(2) + 1);
        let Some(run) = rows.get(first..first + count) else { return };
        if run[0].end_offset != run[count - 1].base_offset && count > 1 {
            return;
        }
        self.serial += 1;
        let (stored, last) = (SegmentId::rewritten(partition, record.epoch, self.serial as u32), &run[count - 1]);
        let values: Vec<u64> = run
            .iter()
            .flat_map(|row| self.entries_of(row))
            .flat_map(|entry| records(&entry))
            .map(|one| one.1)
            .collect();
        let is_newest = record.last.as_ref().is_some_and(|newest| newest.n == last.segment.n);
        let head = self.entries_of(&run[0]).remove(0);
        let prologue = SnapshotPayload::decode(head.payload()).unwrap().prologue;
        let written = |segment| {
            let (mut entries, first) = (Vec::new(), first_header(segment, record.epoch, run[0].base_offset));
            push(&mut entries, first, &[], prologue.clone());
            values.chunks(2).for_each(|values| push(&mut entries, first, values, None));
            if is_newest {
                push(&mut entries, first, &[], None);
            }
            entries
        };
        let (entries, digest) = (written(stored), written(last.segment).last().unwrap().header.chain);
        let (holders, abandoned) = (self.pick_members(), self.below(3) == 0);
        for member in &holders {
            self.apply(PutIntent { segment: stored, ver: 0, epoch: record.epoch, member: *member, ttl_ms: 1_000 });
            let count = if abandoned { self.below(entries.len()) + 1 } else { entries.len() };
            self.disks.insert((*member, stored), entries[..count].to_vec());
        }
        if abandoned {
            return;
        }
        let (end, sums) = (entries.last().unwrap().header, totals(&entries));
        self.apply(Rewrite {
            partition,
            epoch: record.epoch,
            of: run.iter().map(|row| Replaced { n: row.segment.n, digest: row.digest }).collect(),
            stored_n: stored.n,
            last: end.entry,
            digest,
            stored_digest: end.chain,
            bytes: sums.bytes,
            max_ts: sums.max_ts,
            holders,
        });
    }

    /// Retention deletes the oldest segment.
    fn expire(&mut self, partition: PartitionId) {
        let record = self.record(partition);
        let Some(row) = self.local_rows(&record).first().cloned() else { return };
        let (epoch, upto_n) = (record.epoch, (row.segment.n + 1).min(record.tail_n().unwrap_or(0)));
        // R49 assumes that older garbage is collected before the last records expire.
        if row.end_offset == record.next_offset {
            (1..=BOOKIES).for_each(|bookie| self.collect_garbage(bookie));
        }
        let expired = self.expired.entry(partition).or_default();
        *expired = row.end_offset.max(*expired);
        self.apply(DeleteBegin { partition, epoch, log_start: row.end_offset });
        self.apply(DropBookieCopies { partition, epoch, upto_n });
        self.apply(DeleteDone { partition, epoch, upto_n });
    }

    /// As when a bookie is drained.
    fn move_replica(&mut self, partition: PartitionId) {
        let Some(row) = self.local_rows(&self.record(partition)).pop() else { return };
        let Some(new) = (1..=BOOKIES).map(member).find(|one| !row.names(one.instance)) else { return };
        let (segment, ver, old) = (row.segment, row.ver, row.holders[self.below(row.holders.len())]);
        self.apply(PutIntent { segment, ver, epoch: Epoch(0), member: new, ttl_ms: 1_000 });
        self.disks.insert((new, row.stored()), self.entries_of(&row));
        self.apply(ReplaceMember { segment, ver, old, new });
    }

    /// On one bookie, so the others keep their garbage.
    fn collect_garbage(&mut self, bookie: u64) {
        let bookie = member(bookie);
        let state = &self.state;
        self.disks.retain(|(member, segment), _| {
            *member != bookie || verdict(state, member.instance, *segment) != Verdict::Drop
        });
    }
}
