//! The safety rules that can be switched off in the simulator, to prove that it notices.
//!
//! Production code is generic over `R: Rules` and instantiated with [`AllRules`], so every check compiles to a
//! constant. A *mutant* breaks one rule; the simulator must find a violation for each.

/// What must hold. Each can be broken in tests alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// R4: a fence is answered only after its own record is fsynced.
    FenceDurable,
    /// R4: a fence is queued behind the ADDs that were accepted before it, so its answer counts them.
    FenceBehindAdds,
    /// R7: recovery waits for Qw-Qa+1 answers.
    RecoveryCoverage,
    /// R7, R9: an answer in limbo counts neither for coverage nor for the ack quorum.
    LimboExcluded,
    /// R83: if the responses of restarted members are needed, recovery keeps the longest replica.
    RestartKeepsLongest,
    /// R83: in that case it first waits for the members that have not responded.
    RestartAwaitsMembers,
    /// R84: a holder's replica that is shorter than its closed segment goes into limbo.
    ShortReplicaIsLimbo,
    /// R11: a wiped bookie can't come back as the same instance.
    InstanceIdentity,
    /// R6: after the freeze, late acks neither move the LAC nor complete clients.
    FreezeBeforeRoll,
    /// R7: the suffix is written back to an ack quorum before the close.
    WriteBack,
    /// R7: write-back goes in order, the whole suffix per member; an entry-by-entry quorum is not enough.
    WriteBackWholeSuffix,
    /// R6: "not applied" in a read never unfreezes; only the committed record decides.
    StayFrozenWhileUnknown,
    /// R6: a handover freezes first.
    HandoverFreezes,
    /// R6: a process writes an OPEN segment only if it started it itself.
    OwnStartOnly,
    /// R18: a snapshot folds exactly the entries before it, never the live table.
    SnapshotFoldsPrefix,
    /// R8, I8: the fence table outlives the files that its records were in.
    FencesSurviveGc,
    /// R94: the source of a sorted journal file is freed only after a durable LiveSet names the sorted file.
    SortKeepsSource,
    /// R19: a force-close waits for every member that is not gone for good.
    ForceWaitsForMembers,
    /// R19: offsets behind a force-close jump, so that none is given out again.
    LostOffsetsJump,
    /// R5: ADD is answered after its fsync.
    AckAfterFsync,
    /// R10: in limbo a missing entry is Unknown, not NO_SUCH_ENTRY.
    LimboIsUnknown,
    /// R9: a torn tail is cut without limbo.
    TornIsCut,
    /// R9: damage below the durable evidence is limbo, never cut.
    CorruptIsLimbo,
    /// I1: Open and Roll leave at most one OPEN segment.
    OneOpenSegment,
    /// R17: OFFSET_OUT_OF_RANGE only from a recovered owner.
    RangeNeedsRecovery,
    /// R18: dedupe looks at pending batches too.
    DedupePending,
    /// R18: a duplicate is answered with the original offset.
    DuplicateKeepsOffset,
    /// R11: a bookie reads the epochs of all partitions from metadata at every boot.
    EpochsReadAtBoot,
    /// R12: an object is committed only after it was read back whole.
    OffloadVerified,
    /// R12: copies on bookies go only after a second read of the object.
    DropAfterSecondRead,
    /// R16: what a manifest no longer reaches is deleted a grace after the change, for those who still read it.
    DeleteAfterGrace,
    /// R16: the sweep deletes what no manifest reaches, never what has no record.
    SweepByReachability,
    /// R16: nothing is deleted before metadata has let go of it.
    DeleteAfterMetadata,
    /// R16: an object with segments of several partitions is deleted by the sweep alone, never by one partition's grave.
    GravesSpareShared,
    /// R16: the sweep takes a shared object only if none of the segments in it is reached.
    SweepAsksAllSegments,
    /// R16: what the log start passed is freed a grace later, however fast it moves on.
    GivenUpIsFreed,
    /// R31: retention by time begins at the oldest segment, also if only the manifest lists it.
    RetentionSeesManifest,
    /// R40: placement gives no zone an ack quorum of a segment's members.
    ZoneLimit,
    /// R41: an open segment with an ack quorum in one zone is rolled.
    MisplacedRolls,
    /// R42: recovery takes a substitute from another zone than that of the remaining replicas.
    SubstituteSpansZones,
    /// R43: a replica of a closed segment moves from a zone that has two to a zone that has none.
    RepairSpreadsZones,
    /// R20: a transaction ends in its partitions only when it is in the log how it ends.
    EndAfterDecision,
    /// R21: a transaction is over when every one of its markers is in the log.
    OverAfterMarkers,
    /// R22: a partition takes a first batch of a transaction only when its coordinator knows of it.
    EnrolledFirst,
    /// R22: that answer rests on an append of the coordinator's, which one that was replaced can't make.
    EnrolmentAppended,
    /// R22: an answer about a transaction that has ended in the partition since counts for nothing.
    EndVoidsEnrolment,
    /// R23: an end says which transaction of the producer's epoch it means.
    EndNamesTransaction,
    /// R24: up to where all is decided follows from acked entries alone.
    StableFromAcked,
    /// R25: who takes a transaction from its producer raises the epoch in the same record.
    FenceRaisesEpoch,
    /// R32: below a lost range, the leader's list of aborted transactions is treated as incomplete.
    AbortsOutliveLoss,
    /// R32: no transaction stays open across the offset jump of a restore or a force-close.
    LossEndsTransactions,
    /// M1: a mirror append names the end that it continues.
    MirrorNamesEnd,
    /// M2: a mirror copies only batches below the source's last stable offset.
    MirrorCopiesDecided,
    /// M2: the outcome of a batch comes from the source's list of aborted transactions, not from markers.
    MirrorOutcomeFromList,
    /// M3: mirrored entries leave no producer state, also in replay.
    ForeignLeavesNoState,
    /// M4: a leader takes mirrored or produced batches, never both in one state.
    MirrorOrProducers,
    /// M5: the source's end is read after the fence, with no transaction open.
    MirrorEndAfterFence,
    /// M6: the last record is compared after each change of the source's leader.
    MirrorComparesLast,
    /// M7: a mirrored group offset is at most the end of the mirrored records.
    MirroredOffsetsClamped,
    /// M7: a mirrored group offset never replaces a local commit.
    LocalCommitsStay,
    /// M8: a fence keeps a topic open only if the operator or every broker states that it is open.
    FenceNeverWidens,
    /// M9: a cut-over closes one cluster to producers before it opens the other.
    CutOverClosesFirst,
    /// R93: a commit with an older member epoch is accepted only for partitions that the member has held ever since.
    OlderEpochKeptPartition,
    /// R65: a cut starts only when no commit is waiting for its markers.
    CutWaitsForMarkers,
    /// R65: a cut is discarded if a commit was decided while it was taken.
    CutSeesNoCommit,
    /// R66: a cut reads committed offsets before the ends of the partitions.
    CutReadsOffsetsFirst,
    /// R66: a cut is discarded if a report came from a leader that has been replaced.
    CutChecksEpochs,
    /// R67: a recovery point is written only when all its records are in the bucket.
    PointAfterOffload,
    /// R68: a consistent restore drops the records after the cut.
    RestoreEndsAtCut,
    /// R68: a consistent restore aborts the transactions that were open at the cut.
    RestoreAbortsOpen,
    /// R26: what was taken back replaces no record of its key.
    AbortedReplaceNothing,
    /// R27: a tombstone stays for its time after all that it replaced is gone.
    TombstonesStay,
    /// R28: the newest closed segment is not cleaned, nor what bookies still have.
    NewestStays,
    /// R29: what an object replaced is deleted only when a copy of the metadata in the bucket names what stands in its place.
    GravesWaitForCopy,
    /// R30: what compaction wrote takes the place of segments when an ack quorum holds all of it, not before.
    RewrittenWhole,
    /// R55: the objects of a purged topic are deleted only after a metadata backup in the bucket records the purge.
    PurgeWaitsForBackup,
    /// R78: a backup is compared with the metadata by lineage, because revisions catch up after a rollback.
    BackupLineage,
    /// R78: while the bucket is ahead, the metadata accepts no command that deletes records or assigns a leader.
    AheadFreezes,
    /// R80: the sweep deletes an unreferenced object only if the metadata accounts for its offsets.
    SweepNeedsProof,
    /// R81: a restore selects objects by offsets and generation, not by ordinal.
    RestoreByOffsets,
    /// R86: erasure removes only released offsets, never those that can still be undeleted.
    ErasesOnlyReleased,
    /// R56: a purge names the deletion that it ends, and is rejected if the topic was undeleted since.
    PurgeNamesDeletion,
    /// R57: retention is paused while a deleted topic is in its grace period.
    TrashPausesRetention,
    /// R70: the state machine rejects a trim that rests on outdated configs.
    TrimChecksTopic,
    /// R71: deleted records are released only when their grace period is over.
    ReleaseAfterGrace,
    /// R72: an undelete raises the epoch, which fences the trims and releases in flight.
    UndeleteRaisesEpoch,
    /// R73: deleted records that cannot be offloaded are released when a disk fills.
    UndoYieldsSpace,
    /// R74: after a restore or a gap in time nothing is released for one grace period.
    DeletionWaitsAfterGap,
    /// R75: the first compaction of a written topic waits for one grace period.
    FirstCompactionWaits,
    /// S1: only the holder of a lease acks its records.
    QueueAckNeedsLease,
    /// S2: an ack is answered when it is committed.
    QueueAckAfterCommit,
    /// S3: after an append with an unknown outcome, the state log is read up to a barrier.
    QueueLoadsToBarrier,
    /// S4: `read_committed` subscriptions and timers stop at the last stable offset.
    QueueStopsAtStable,
    /// S5: `next` passes a record in the append that lists it as unacked.
    QueueNextWithUnacked,
    /// S6: after a load, the unacked records of a key come before its others.
    QueueLoadKeepsOrder,
    /// S7: a nack revokes the later leases on its key.
    QueueNackRevokes,
    /// S8: a forward intent is committed before it is sent.
    QueueIntentCommitted,
    /// S8: a new leader repeats a forward intent unchanged.
    QueueIntentRepeated,
    /// S9: a forwarded record is acked after its copy is committed.
    QueueAckAfterCopy,
    /// S10: timers leave the state in the append that names their committed index block.
    TimerBlockCommitted,
    /// S11: a timer fires only after the log was read as far as it went at the timer's time.
    TimerReadsFirst,
    /// S12: a lease that was loaded from the log has a deadline.
    QueueLeaseHasDeadline,
    /// S13: a busy key does not stop the reader.
    QueueBusyKeySkipped,
    /// S14: retention waits until the subscriptions are loaded.
    QueueRetentionWaits,
    /// S15: a key moves to another consumer only after its acks are committed.
    QueueKeyAfterCommit,
    /// S16: an offset without a record counts as acked.
    QueueGapIsAcked,
    /// S17: a subscription whose state was lost restarts at its start, not at the end of the log.
    QueueLossRestarts,
    /// R89: a dead letter that its topic cannot take waits.
    DeadLetterWaits,
    /// R90: timers hold back retention while they are paused.
    PausedTimersHold,
    /// R91: a promoted mirror skips only the timers that its source has forwarded.
    MirroredTimersStay,
    /// R92: a mirror that follows its source's log start has no retention of its own.
    MirrorHasNoRetention,
    /// R14: copies that have no record are set aside, and too many of them stop the collection.
    OrphansKept,
    /// I9: after a restore no ordinal of a segment is given out that the lost past may have used.
    OrdinalsJumpAtRestore,
    /// R45: a bookie that a metadata recovery has fenced rejects every epoch of earlier incarnations.
    AdoptionFences,
    /// R45: that bookie deletes nothing until it has restarted under the recovered metadata.
    FencedBookieKeepsAll,
    /// R46: the new incarnation is above every incarnation that a bookie has seen.
    IncarnationAboveBookies,
    /// R47: an adopted segment ends where the first entry of its successor says.
    SuccessorEndsSegment,
    /// R47: compacted segments that the source does not know are adopted.
    RewrittenAdopted,
    /// R48: a replica that is missing, in limbo or rolled back may have acknowledged any entry of the last segment.
    TailCountsMissing,
    /// R49: offsets jump if acknowledged records may exist that no surveyed bookie has.
    UncertainTailJumps,
    /// R50: a partition that the source does not know becomes a topic of its own.
    UnknownPartitionsKept,
    /// R12: a 409 says that two requests met, not who won: what is stored there decides.
    ConflictIsNoAnswer,
    /// I13: what a cache holds is verified on every hit.
    CacheChecked,
    /// Z1: a follower reads an open segment only below the LAC of a mark for that segment.
    FollowerBelowLac,
    /// Z2: the last stable offset and the newest abort marker come from one mark.
    FollowerOneMark,
    /// Z3: a follower reports an offset as out of range only by a mark that is newer than the fetch.
    FollowerFreshRange,
    /// Z4: a follower trims its cache as the mark says, and empties it with a new epoch.
    FollowerTrims,
    /// Z5: a follower whose leader is silent stops serving.
    FollowerExpires,
    /// Z6: an entry with staged records is stored only if its CRC matches.
    StagedIsVerified,
    /// Z6: an entry that is sent again has no staged records.
    ResendIsWhole,
    /// Z7: the batches of a connection reach a partition in order, whatever their path.
    ForwardInOrder,
    /// Z8: the entry gateway resends a batch only if it is idempotent or was certainly not stored.
    ForwardResendsSafely,
    /// Z9: the entry gateway decides which batch is its producer's oldest.
    EntryNamesOldest,
    /// Z10: a transaction request is relayed only on a link that was open before the client sent it.
    RelayLinkFirst,
    /// Z11: a relayed request is authorized for its client, not for the entry gateway.
    RelayKeepsClient,
}

/// Which rules are in force.
pub trait Rules: Copy + Default + std::fmt::Debug + Send + Sync + 'static {
    /// For messages.
    const NAME: &'static str;

    fn holds(rule: Rule) -> bool;
}

/// Production: every rule holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllRules;

impl Rules for AllRules {
    const NAME: &'static str = "all rules";

    #[inline(always)]
    fn holds(_: Rule) -> bool {
        true
    }
}
