//! Seeded runs of a model cluster: a cut is taken while transactions commit and leaders change, then the cluster is restored
//! from it. Each rule that is switched off must produce an inconsistent restore.

use std::collections::BTreeMap;
use std::ops::Range;

use esker_cache_core::point::{Cut, Leaders, PartitionCut, Retry, Role, Step, Trim};
use esker_types::points::{Commits, CutReport, OpenTransaction};
use esker_types::random::Rng;
use esker_types::testing::{OneBroken, without};
use esker_types::transactions::Aborted;
use esker_types::{AllRules, Epoch, Offset, PartitionId, ProducerId, Rule, Rules};

const SEEDS: u64 = 3_000;
/// Partitions 0 to 2 hold data, 3 is the group coordinator, and producer `p` has transaction coordinator `4 + p`.
const DATA: usize = 3;
const GROUPS: usize = 3;
const PRODUCERS: usize = 2;
const PARTITIONS: usize = 4 + PRODUCERS;

#[derive(Clone, Copy, PartialEq)]
enum Record {
    Plain,
    Of(usize),
    Marker(usize),
}

#[derive(Default)]
struct Transaction {
    producer: usize,
    /// Partition and offset.
    writes: Vec<(usize, Offset)>,
    commit: Option<bool>,
    /// Partitions that have no marker yet. Every transaction also commits an offset.
    unmarked: Vec<usize>,
}

#[derive(Default)]
struct Log {
    records: Vec<Record>,
    closed: Vec<Range<Offset>>,
    /// How many of `closed` are in the bucket.
    offloaded: usize,
}

#[derive(Default)]
struct World {
    random: Rng,
    logs: [Log; DATA],
    transactions: Vec<Transaction>,
    current: [Option<usize>; PRODUCERS],
    decided: [u64; PRODUCERS],
    /// Per producer: 1 + the last transaction whose offset is committed. Then a plain consumer's offset per data partition.
    offsets: [u16; PRODUCERS + DATA],
    epochs: [u32; PARTITIONS],
    /// What a replaced leader still reports.
    stale: BTreeMap<usize, CutReport>,
    holds_commits: bool,
}

impl Log {
    fn end(&self) -> Offset {
        self.records.len() as Offset
    }

    fn open_from(&self) -> Offset {
        self.closed.last().map_or(0, |last| last.end)
    }

    fn offset_of(&self, record: Record) -> Option<Offset> {
        self.records.iter().position(|one| *one == record).map(|at| at as Offset)
    }
}

impl World {
    fn below(&mut self, n: usize) -> usize {
        self.random.index(n)
    }

    fn run(&mut self, steps_max: usize) {
        for _ in 0..self.below(steps_max) {
            let (partition, producer) = (self.below(DATA), self.below(PRODUCERS));
            match self.below(100) {
                0..60 => self.transact(producer, partition),
                60..70 => self.logs[partition].records.push(Record::Plain),
                70..80 => self.offsets[PRODUCERS + partition] = self.logs[partition].end() as u16,
                80..88 => self.roll(partition),
                88..99 => self.offload(partition),
                _ => {
                    let moved = self.below(PARTITIONS);
                    self.stale.insert(moved, self.report(moved));
                    self.epochs[moved] += 1;
                }
            }
        }
    }

    fn transact(&mut self, producer: usize, partition: usize) {
        let id = *self.current[producer].get_or_insert(self.transactions.len());
        if id == self.transactions.len() {
            self.transactions.push(Transaction { producer, unmarked: vec![GROUPS], ..Transaction::default() });
        }
        let (ends, commit) = (self.below(3) == 0, self.below(4) > 0);
        let transaction = &mut self.transactions[id];
        match transaction.commit {
            None if ends && !(commit && self.holds_commits) => {
                transaction.commit = Some(commit);
                self.decided[producer] += u64::from(commit);
            }
            None => {
                transaction.writes.push((partition, self.logs[partition].end()));
                self.logs[partition].records.push(Record::Of(id));
                if !transaction.unmarked.contains(&partition) {
                    transaction.unmarked.push(partition);
                }
            }
            Some(commit) => {
                match transaction.unmarked.swap_remove(partition % transaction.unmarked.len()) {
                    GROUPS if commit => self.offsets[producer] = id as u16 + 1,
                    GROUPS => {}
                    marked => self.logs[marked].records.push(Record::Marker(id)),
                }
                if transaction.unmarked.is_empty() {
                    self.current[producer] = None;
                }
            }
        }
    }

    fn roll(&mut self, partition: usize) {
        let log = &mut self.logs[partition];
        if log.open_from() < log.end() {
            log.closed.push(log.open_from()..log.end());
        }
    }

    /// Only decided segments are offloaded.
    fn offload(&mut self, partition: usize) {
        let open = self.report(partition).open;
        let log = &mut self.logs[partition];
        if log.closed.get(log.offloaded).is_some_and(|next| open.iter().all(|open| open.first >= next.end)) {
            log.offloaded += 1;
        }
    }

    fn leaders(&self) -> Leaders {
        let role = |partition| match partition {
            0 => Role::Compacted,
            1 | 2 => Role::Plain,
            GROUPS => Role::Groups,
            _ => Role::Transactions,
        };
        Leaders((0..PARTITIONS).map(|at| (PartitionId(at as u64), (role(at), Epoch(self.epochs[at])))).collect())
    }

    fn report(&self, partition: usize) -> CutReport {
        let mut report = CutReport { partition: partition as u64, epoch: self.epochs[partition], ..Default::default() };
        if let Some(log) = self.logs.get(partition) {
            report.end = log.end();
            for id in self.current.iter().flatten().filter(|id| log.offset_of(Record::Marker(**id)).is_none()) {
                let producer = self.transactions[*id].producer as u64;
                report.open.extend(log.offset_of(Record::Of(*id)).map(|first| OpenTransaction { producer, first }));
            }
        } else if partition == GROUPS {
            report.offsets = self.offsets.iter().flat_map(|offset| offset.to_le_bytes()).collect();
        } else {
            let producer = partition - GROUPS - 1;
            let in_flight = self.current[producer].is_some_and(|id| self.transactions[id].commit == Some(true));
            report.commits = Some(Commits { loaded: 0, decided: self.decided[producer], in_flight });
        }
        report
    }

    /// The hold on commits can expire at any step, and a replaced leader can respond.
    fn cut<R: Rules>(&mut self) -> Result<(Vec<PartitionCut>, Vec<u16>), Retry> {
        let mut cut = Cut::<R>::new(self.leaders());
        self.holds_commits = true;
        while let Some(step) = cut.step() {
            self.holds_commits &= self.below(12) > 0;
            let Step::Ask(_, partitions) = step else {
                cut.on_metadata(self.leaders())?;
                continue;
            };
            let mut reports = Vec::new();
            for partition in partitions.into_iter().map(|id| id.0 as usize) {
                self.run(8);
                let stale = self.stale.remove(&partition);
                reports.push(stale.unwrap_or_else(|| self.report(partition)));
            }
            match cut.on_reports(reports) {
                Err(Retry::InFlight) => {}
                result => result?,
            }
        }
        let (partitions, groups) = cut.finish();
        Ok((partitions, groups[0].offsets.chunks(2).map(|two| u16::from_le_bytes([two[0], two[1]])).collect()))
    }

    /// The list in the footer of an offloaded segment.
    fn aborted(&self, partition: usize, segment: &Range<Offset>) -> Vec<Aborted> {
        let log = &self.logs[partition];
        let aborted = self.transactions.iter().enumerate().filter(|(_, one)| one.commit == Some(false));
        let aborted = aborted.filter_map(|(id, one)| {
            let (first, marker) = (log.offset_of(Record::Of(id))?, log.offset_of(Record::Marker(id))?);
            Some(Aborted { producer: ProducerId(one.producer as u64), first, marker })
        });
        aborted.filter(|one| one.first < segment.end && one.marker >= segment.start).collect()
    }

    /// For each restored offset, whether a `read_committed` consumer receives its record.
    fn restore<R: Rules>(&self, cut: &PartitionCut) -> Vec<bool> {
        let (log, mut visible) = (&self.logs[cut.partition as usize], Vec::new());
        for segment in &log.closed[..log.offloaded] {
            let listed = self.aborted(cut.partition as usize, segment);
            let (end, aborted) = match cut.trim::<R>(segment.clone()) {
                Trim::Keep => (segment.end, listed),
                Trim::Rewrite(end) => (end, cut.aborted::<R>(end, &listed)),
                Trim::Drop => continue,
            };
            visible.extend((segment.start..end).map(|offset| match log.records[offset as usize] {
                Record::Of(id) => {
                    let producer = ProducerId(self.transactions[id].producer as u64);
                    !aborted.iter().any(|one| one.producer == producer && (one.first..one.marker).contains(&offset))
                }
                record => record == Record::Plain,
            }));
        }
        visible
    }
}

fn check<R: Rules>(seed: u64) -> Result<(), String> {
    let mut world = World { random: Rng::new(seed), ..World::default() };
    world.run(120);
    let acked = world.logs.each_ref().map(Log::end);
    let committed: Vec<bool> = world.transactions.iter().map(|one| one.commit == Some(true)).collect();
    let (mut cuts, offsets) = (0..200).find_map(|_| world.cut::<R>().ok()).expect("a cut succeeds eventually");
    world.holds_commits = false;
    cuts.sort_by_key(|cut| cut.partition);
    for (partition, cut) in cuts.iter().enumerate() {
        let local = |log: &Log| log.closed.get(log.offloaded).map(|segment| segment.start);
        while cut.pending::<R>(Some(world.logs[partition].open_from()), local(&world.logs[partition])).is_some() {
            world.run(8);
        }
    }
    let visible: Vec<Vec<bool>> = cuts.iter().map(|cut| world.restore::<R>(cut)).collect();
    for (partition, restored) in visible.iter().enumerate() {
        if (restored.len() as Offset) < acked[partition] {
            return Err(format!("partition {partition} lost records that were acked before the cut"));
        }
        if usize::from(offsets[PRODUCERS + partition]) > restored.len() {
            return Err(format!("a committed offset is ahead of partition {partition}"));
        }
    }
    for (id, transaction) in world.transactions.iter().enumerate() {
        let included = transaction.commit == Some(true) && usize::from(offsets[transaction.producer]) > id;
        if committed.get(id) == Some(&true) && !included {
            return Err(format!("transaction {id} was committed before the cut and is lost"));
        }
        let is_visible =
            |(partition, offset): &(usize, Offset)| visible[*partition].get(*offset as usize) == Some(&true);
        if transaction.writes.iter().any(|write| is_visible(write) != included) {
            return Err(format!("transaction {id} is torn; its offset is restored: {included}"));
        }
    }
    Ok(())
}

#[test]
fn every_restore_from_a_cut_is_consistent() {
    for seed in 0..SEEDS {
        assert_eq!(check::<AllRules>(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_mutant_of_the_cut_dies() {
    for rule in [
        Rule::CutWaitsForMarkers,
        Rule::CutSeesNoCommit,
        Rule::CutReadsOffsetsFirst,
        Rule::CutChecksEpochs,
        Rule::PointAfterOffload,
        Rule::RestoreEndsAtCut,
        Rule::RestoreAbortsOpen,
    ] {
        let found = without(rule, || (0..SEEDS).find_map(|seed| Some((seed, check::<OneBroken>(seed).err()?))));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{rule:?} survived {SEEDS} seeds"));
        println!("{rule:?}: seed {seed}: {violation}");
    }
}
