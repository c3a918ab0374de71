//! Bugs that tests plant, to show that they would be caught.
//!
//! A bug acts only in the thread that planted it. Planting needs the feature `test-support` and, in a release build, also
//! `planted-bugs`. In any other build [`is_planted`] is constant `false`, and the compiler removes the hooks.

/// `cargo run` enables `test-support` to share its build with `cargo test`, which must not add hooks to `cargo run --release`.
#[cfg(feature = "test-support")]
const ENABLED: bool = cfg!(any(debug_assertions, feature = "planted-bugs"));

#[cfg(feature = "test-support")]
fn require_hooks() {
    if !ENABLED {
        panic!("planting a bug in a release build needs `--features weir-storage/planted-bugs`");
    }
}

/// One mistake that the code could make.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// A produce with acks=all is answered once its batch is written.
    AckBeforeSync,
    /// The high watermark moves to the end of what is written.
    WatermarkAboveSyncedEnd,
    /// Damage below the synced mark is cut like a torn tail.
    CutBelowSyncedMark,
    /// A start forgets the idempotent producers.
    DedupeStateLostAtRestart,
    /// The offset index answers the entry after the right one.
    IndexOffByOne,
    /// An offset commit is answered before its record is committed.
    OffsetCommitAnsweredEarly,
    /// A flush syncs new files, and not the directories with their names.
    NewFileWithoutDirectorySync,
    /// The entry that begins a term is not written to the journal.
    JournalEntryLost,
    /// Retention removes the active segment with the expired ones.
    RetentionDeletesActiveEnd,
    /// Compaction drops the latest record of a key with the earlier ones.
    LatestRecordDropped,
    /// Compaction drops a tombstone in the round that meets it first.
    TombstoneDroppedAtOnce,
    /// A cleaned segment takes the place of the old ones before it is synced.
    CleanedWithoutSync,
    /// A cleaned segment takes the place of the old ones before the journal has synced that Raft begins behind it.
    CleanedBeforeJournal,
    /// The last batch of a producer goes with its records.
    LastBatchOfProducerDropped,
    /// A coordinator's word lets a transaction begin though a marker has come since.
    GuardOutlivesMarker,
    /// A transaction is stable once its marker is written.
    StableBeforeMarkerCommitted,
    /// A transaction whose marker was cut off does not hold readers back again.
    CutMarkerStillEnds,
    /// A `.txnindex` counts as it is found.
    TxnIndexTrusted,
    /// The cleaner lets an aborted record take the place of its key's earlier ones.
    AbortedRecordMapped,
    /// The cleaner drops a marker whose transaction still has records.
    MarkerDroppedEarly,
    /// An EndTxn of version 2 that comes late ends its producer's next transaction (KAFKA-17754).
    LateEndHitsNext,
    /// A commit that comes after the coordinator's abort is answered like a repeat.
    AbortTakenForRepeat,
    /// A coordinator takes a transaction that it loads as decided for one that has its markers.
    MarkersNotResumed,
    /// A marker that was ordered counts as written.
    FailedMarkerCounts,
    /// The markers of a producer id's last transaction name the id that follows it.
    MarkersNameNextId,
    /// A producer's successor gets the same epoch.
    SuccessorSharesEpoch,
    /// A producer's successor begins while its transaction is open.
    SuccessorLeavesOpen,
    /// Partitions that are added take the place of those that the transaction had.
    AddForgetsPartitions,
    /// A coordinator vouches for partitions that are not in the transaction.
    UnlistedVouchedFor,
    /// A transaction that times out leaves its producer the epoch.
    TimeOutKeepsEpoch,
    /// An open transaction that is loaded never times out.
    LoadedNeverTimesOut,
    /// The offsets of an aborted transaction count.
    AbortedOffsetsCount,
    /// A checkpoint lacks the offsets that are pending.
    PendingNotInCheckpoint,
    /// Who asks for stable offsets is answered though some are pending.
    PendingTakenForStable,
    /// A member of a consumer group gets a partition of its target that another still holds.
    HeldPartitionGiven,
    /// Its next heartbeat counts as its word that it has given up partitions, whatever that says.
    RevocationTakenForDone,
    /// A member is told of a change of its group before that is committed.
    MemberToldEarly,
    /// A member commits with an earlier epoch for a partition that it has not held since then.
    StaleEpochCommits,
    /// A member that is loaded has no session until its next heartbeat.
    LoadedMemberNeverExpires,
    /// A checkpoint lacks the groups that the coordinator assigns for.
    MembersNotInCheckpoint,
    /// A task is made active at a member while it is still so at another.
    HeldTaskGiven,
    /// A member that does not say which tasks it has is taken to have given them up.
    SilenceTakenForRevocation,
    /// A thread gets a task that another thread of its process still has.
    TaskTwiceInProcess,
    /// A member's earlier epoch commits for tasks that it does not have.
    OldEpochCommitsAnyTask,
    /// A member whose answer was lost is not told its tasks again.
    TasksToldOnce,
    /// A share consumer's verdict counts for a record that another holds.
    VerdictOfOtherCounts,
    /// A lock that is renewed ends when it would have.
    RenewalInVain,
    /// A queue takes what has changed while it was saved for saved, too.
    SaveCoversLaterChanges,
    /// Records that are held are saved as if they were settled.
    HeldSavedAsSettled,
    /// A new leader delivers again what is accepted behind the start.
    AcceptedLoadedAsAvailable,
    /// A share group that reads what is committed gets aborted records.
    AbortedRecordShared,
    /// It gets those of open transactions.
    OpenRecordShared,
    /// A partition that the disk refuses to open counts as damaged.
    RefusalTakenForDamage,
    /// Who waits for a batch is told once the watermark has passed its offset, whoever's batch stands there.
    WaiterByOffset,
    /// The same of a block of producer ids, and of all else in the metadata.
    IdBlockByOffset,
    /// A voter answers before its vote is synced.
    VoteBeforeSync,
    /// A replica that journals a membership change does not journal that the one before is committed.
    NoCommitBesideEntries,
    /// It journals that, and takes it back with its next mark.
    CommitTakenBack,
    /// A leader that is no member any more stays in office.
    LeaderOutsideItsMembers,
    /// A follower keeps in mind the batches that its disk refuses, though there is no leader any more.
    RefusedBatchesKept,
    /// A follower forgets producers by the time of their records, and not of their coming.
    ProducersByRecordTime,
    /// A replica that has left, and forgotten its vote, comes back as the same member.
    MemberIdReused,
    /// Files that take the place of a replica's log count before they are synced.
    InstallBeforeSync,
    /// What has come of a transfer that broke off takes that place.
    PartialInstall,
    /// A replica forgets its vote with the log that files take the place of.
    InstallDropsVote,
    /// A node makes and removes replicas before its journal has that the metadata which says so is committed.
    DeedsNotNoted,
    /// Nodes that are not in a partition's new target go at once, though its group may still need them.
    TargetDropsMembers,
    /// A leader changes its group's members by metadata that is older than its election.
    MoveByOldMetadata,
    /// A coordinator answers what is committed though another may have taken its place.
    DeposedCoordinatorAnswers,
    /// A leader deletes records, and the others do not.
    DeletionKeptToItself,
    /// A controller decides on what its last lead had appended, and lost.
    DecidedOnLostRecords,
    /// A leader lets others read without asking a majority whether it still leads.
    ReadWithoutMajority,
    /// A replica whose power was cut votes as if it had all that it has reported.
    LossForgotten,
    /// Such a replica goes on in the term of a leader that counts on what it has reported.
    LeaderNotToldOfLoss,
    /// A replica that is to be made anew goes on with the log and the vote of the member before it.
    SuccessorKeepsLog,
    /// An empty disk opens the replicas that its node had on the one before, and votes in their name.
    EmptyDiskVotes,
    /// A change of the members is said to be over before an entry behind it is committed.
    SettledWithoutConfirmation,
    /// A leader knows no producer of which it has only heard as a follower.
    DedupeLostAtFailover,
    /// A table answers by its keydir alone, whatever is committed and not applied.
    TableWithoutWindow,
    /// A table takes in the records of aborted transactions.
    AbortedRowApplied,
    /// A list of keys has them.
    AbortedRowListed,
    /// A table's own write is checked and appended behind an open transaction.
    WriteBehindOpenTransaction,
    /// A write is refused for a row that can still be lost.
    RefusalAnsweredEarly,
    /// A search by an index does not look at what was written since it began.
    SearchLooksOnce,
    /// A row that is written while an index is built does not enter it.
    EntryLostWhileBuilt,
    /// A client's turn is written whatever has become of the rows that it has read.
    TurnRestsOnNothing,
    /// A row that a commit over several partitions is about to write is read as it was.
    HeldRowRead,
    /// A producer writes such a row all the same.
    HeldRowWritten,
    /// A unique value that such a row is about to have is given to another.
    HeldValueTaken,
    /// A search that a commit rests on does not see that such a row is about to come.
    HeldRowNotSought,
    /// A commit is written whatever its searches would find by now.
    SearchRestsOnNothing,
    /// A commit over several partitions is decided before all is committed that it rests on.
    DecidedOnUncommitted,
    /// A start writes the rows of a decision again that are there.
    DecisionCarriedOutTwice,
    /// Who takes a unique value is checked against the index alone, and not against what is appended and not in it.
    UniqueWithoutWindow,
    /// A unique index is looked through for rows that share a value before writes are checked.
    SharedValuesSoughtFirst,
    /// A repeat of a producer's batch is checked for unique values that others have taken since.
    RepeatCheckedAgain,
    /// A list of keys counts though its segment is another one by now.
    KeyListOfAnotherState,
    /// A list of keys has no deletions.
    DeletionNotListed,
    /// A saved index counts though the log has lost what it was made of.
    SavedIndexOfAnotherLog,
    /// A share group assigns a partition whose state is only asked for.
    ShareAssignedWithoutState,
    /// A share group asks for a state again in the epoch in which it has asked before.
    ShareStateAskedInSameEpoch,
    /// A share group orders states before its record of that is committed.
    ShareOrderBeforeRecord,
    /// States that are made begin no epoch of their share group.
    ShareNewStatesUnassigned,
    /// A share group that is loaded does not go on with deleting its states.
    ShareDeletionNotResumed,
    /// Rows that were written since an index was saved do not enter it.
    RowsSinceSavedLost,
    /// The header of an encrypted file is not written again with its first byte.
    HeaderWrittenOnce,
    /// A read of an encrypted file past the page cache takes the header from the cache.
    HeaderOfTheCacheTrusted,
    /// A start uses the keyring that it finds, whose name may not be durable.
    KeyringUsedUnsynced,
    /// A log has moved to another directory before the last of its copy is synced.
    MovedBeforeSync,
    /// The directory that a log has moved out of goes before the journal has synced that.
    MovedBeforeJournal,
    /// A file that is encrypted or decrypted takes the place of the old one before it is synced.
    ConvertedWithoutSync,
    /// A link goes on at the end of its copy without a look at the source's batch before it.
    LinkResumesUnseen,
}

#[cfg(feature = "test-support")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in this thread, or takes it out.
#[cfg(feature = "test-support")]
pub fn plant(bug: Option<Bug>) {
    require_hooks();
    PLANTED.set(bug);
}

/// Whether this bug is to act.
#[cfg(feature = "test-support")]
#[inline]
pub fn is_planted(bug: Bug) -> bool {
    ENABLED && PLANTED.get() == Some(bug)
}

/// Whether this bug is to act: never.
#[cfg(not(feature = "test-support"))]
#[inline(always)]
pub const fn is_planted(_: Bug) -> bool {
    false
}

/// Like [`Bug`], which is released as an exhaustive enum and cannot grow. New bugs go here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Defect {
    /// Retention and compaction act on settings that the controller has not confirmed.
    DeletesOnUnconfirmedSettings,
    /// Recovery cuts what a failed sync has lost, and leaves no trace of that for a start that follows before the journal has it.
    FailedSyncCutUnmarked,
    /// An unlisted node keeps its vote on the metadata after the listed node is back.
    SubstituteKeepsVote,
    /// Each controller chooses the metadata's voters by its own node list.
    QuorumFollowsOwnList,
    /// The metadata log is trimmed up to a snapshot whose footer is not synced yet.
    TrimmedBeforeSnapshotIsSynced,
    /// A node that loads a metadata snapshot does not learn which topics were deleted before it.
    SnapshotLosesDeletions,
    /// A static member of a streams group stays in it after its successor has taken its tasks.
    StaticPredecessorKept,
    /// The write-ahead ring is freed before the segments are synced.
    RingFreedBeforeSync,
    /// The write-ahead ring is freed although the sync of a segment has failed.
    RingFreedAfterFailedSync,
    /// Frames of the write-ahead ring are overwritten before a durable frame says that they are free.
    RingReusedBeforeTailIsDurable,
    /// Batches are written to the write-ahead ring without regard to the journal's entries between them.
    RingIgnoresJournalEntries,
    /// Recovery takes a batch of another term from the write-ahead ring: one that was truncated.
    RingReplayIgnoresTerm,
    /// Recovery does not sync what it takes from the write-ahead ring.
    RingReplayUnsynced,
    /// The write-ahead ring of the last run is removed while a partition that needs it cannot be opened.
    RingRemovedBeforeReplay,
    /// A partition that is reopened while the node runs does not read the write-ahead ring.
    RingSkippedAtReopen,
    /// A corrupt frame of the write-ahead ring is taken for a torn write.
    RingCorruptionTakenForTornWrite,
    /// A torn write at the end of the write-ahead ring is taken for corruption.
    RingTornWriteTakenForCorruption,
    /// The checksums of the write-ahead ring's frames are not verified.
    RingChecksumIgnored,
    /// Frames of the write-ahead ring that were freed, in this lap or an earlier one, are read back.
    RingFreedFramesRead,
    /// Recovery gives a partition the batches of another topic: one that was deleted.
    RingReplayIgnoresTopicId,
    /// Recovery appends batches from below the log's end: ones that were deleted, compacted, moved or replaced by an install.
    RingReplayIgnoresLogEnd,
    /// A log is set aside without the batches that only the write-ahead ring has.
    RingSkippedForStray,
    /// A start after a power cut, or from a volume snapshot, goes on without a write-ahead ring that is missing or corrupt.
    RingLossIgnored,
    /// The write-ahead ring is written in plain text on an encrypted disk.
    RingNotEncrypted,
    /// Encrypting or decrypting a directory leaves its write-ahead ring as it is.
    RingNotConverted,
    /// Offline tools do not see the write-ahead rings.
    RingIgnoredByTools,
    /// A repair gives out offsets again that only the write-ahead ring knows of.
    RingOffsetsReusedByRepair,
    /// The metadata uses the write-ahead ring, where `weir cluster recover` does not look.
    RingTakesMetadata,
    /// The format of a directory with a write-ahead ring does not keep older releases out.
    RingFormatNotRaised,
    /// A write-ahead ring that is not needed any more stays, and keeps older releases out after an orderly stop.
    RingNeverRemoved,
    /// The file of a write-ahead ring is removed while `weir.meta` still lists it.
    RingRemovedBeforeUnlisted,
    /// A rebalance moves a partition that an operator is reassigning.
    RebalanceOverridesReassignment,
    /// A rebalance empties a broker as soon as it is fenced.
    RebalanceSkipsGracePeriod,
    /// A tie-breaker that has won an election stays the leader.
    TieBreakerKeepsLeadership,
    /// `min.insync.replicas` above 2 also requires the tie-breaker.
    MinIsrRequiresTieBreaker,
    /// A write is acknowledged when only the leader and a tie-breaker in the same rack have it.
    AckedInOneRack,
    /// A node of a group of two voters stops without waiting for its demotion.
    StopSkipsDemotion,
    /// A demoted replica stays a learner after its node is back.
    DemotedReplicaNotPromoted,
    /// Recovery replays only the write-ahead ring of the first log directory.
    FurtherRingNotReplayed,
    /// A leader uploads before the first entry of its epoch is committed.
    RemoteRoundBeforeEstablished,
    /// Closed segments are uploaded although they are not committed.
    RemoteUploadAboveWatermark,
    /// Records are uploaded before their transaction has ended.
    RemoteUploadOfOpenTransaction,
    /// Records are uploaded that only the page cache has.
    RemoteUploadUnsynced,
    /// A segment whose PUT failed or timed out is named in the manifest.
    RemoteFailedPutCounts,
    /// The manifest is written while its segments are still being uploaded.
    RemoteManifestBeforeSegments,
    /// A remote segment's name has only its base offset.
    RemoteNameWithoutRound,
    /// A remote segment lists only the aborted transactions whose markers it has.
    RemoteAbortsByMarkerOnly,
    /// A pointer is proposed in a later epoch than that of its round.
    RemotePointerInLaterEpoch,
    /// A leader begins the next round while its last pointer may still be committed.
    RemoteProposalTimesOut,
    /// A new leader does not look for manifests that are newer than its pointer.
    RemoteUncommittedManifestIgnored,
    /// A leader deletes the remote log by settings that the controller has not confirmed.
    RemoteDisabledOnUnconfirmedSettings,
    /// A round does not check that the store belongs to this cluster.
    RemoteOwnerUnchecked,
    /// Objects that a round drops are deleted before its pointer is committed.
    RemoteDeleteBeforeCommit,
    /// A sweep deletes objects of later rounds than its manifest.
    RemoteSweepOfLaterRounds,
    /// A sweep continues without a page that it cannot read.
    RemoteSweepWithoutPage,
    /// The controller deletes the objects of a topic id that it does not know.
    RemoteUnknownTopicSwept,
    /// A leader removes local segments by a pointer that is only proposed.
    RemoteRemovalByUncommittedPointer,
    /// A local segment is removed once its first offset is uploaded.
    RemoteRemovalByBaseOffset,
    /// The topic's configuration, not the pointer, says that local retention applies.
    RemoteRetentionByConfig,
    /// `retention.bytes` counts records twice that are in both tiers.
    RemoteSizeCountedTwice,
    /// Checkpoints lack the pointer.
    RemotePointerNotJournaled,
    /// The files for a new replica come without the pointer.
    RemoteInstallWithoutPointer,
    /// A replica whose local log begins above the remote end keeps the earlier log start offset.
    RemoteGapIgnored,
    /// A follower with a full disk does not learn newer pointers.
    RemoteFullFollowerNotTold,
    /// A failed remote read is reported as an offset out of range.
    RemoteErrorAsOutOfRange,
    /// A download is discarded if no fetch waits for it any more.
    RemoteDownloadCanceled,
    /// The checksums of remote blocks are not verified.
    RemoteChecksumIgnored,
    /// A lookup by time returns a remote record below the log start offset.
    RemoteTimeLookupBelowStart,
    /// A share group starts at the local start offset.
    RemoteRecordsSkippedByQueue,
    /// The local cleaner compacts records that are not uploaded yet.
    RemoteCleanerAboveEnd,
    /// The first upload of a compacted log ends before the last stable offset.
    RemoteFirstUploadPartial,
    /// A replica that lacks the front of a compacted log serves the segments that it has cleaned.
    RemoteCleanedReadLocally,
    /// Remote compaction begins at the first dirty segment.
    RemoteCompactionSkipsFront,
    /// An unclean recovery continues with the pointer of the surviving replica.
    RemoteRecoveryKeepsPointer,
    /// A log that is recovered from the bucket lacks the markers of transactions that were open at its end.
    RemoteRecoveryLeavesTransactions,
    /// Rebuilding producer state without a snapshot skips a segment that is unreadable or corrupt.
    ProducerReplaySkipsSegment,
    /// A write-ahead ring of another size takes over while batches are durable only in the old one.
    RingReplacedWhilePinned,
}

#[cfg(feature = "test-support")]
thread_local! {
    static DEFECT: std::cell::Cell<Option<Defect>> = const { std::cell::Cell::new(None) };
}

impl Defect {
    /// Plants a defect in this thread, or removes it.
    #[cfg(feature = "test-support")]
    pub fn plant(defect: Option<Defect>) {
        require_hooks();
        DEFECT.set(defect);
    }

    /// Whether this defect is planted in this thread.
    #[inline]
    pub fn is_planted(self) -> bool {
        #[cfg(feature = "test-support")]
        return ENABLED && DEFECT.get() == Some(self);
        #[cfg(not(feature = "test-support"))]
        false
    }
}
