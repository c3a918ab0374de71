//! Bugs that tests plant, to show that they would be caught.
//!
//! A bug acts only in the thread that planted it. Planting needs the feature `test-support` and, in a release build, also
//! `planted-bugs`. In any other build [`Bug::is_planted`] is constant `false`, and the compiler removes the hooks.

/// `cargo run` enables `test-support` to share its build with `cargo test`, which must not add hooks to `cargo run --release`.
#[cfg(feature = "test-support")]
const ENABLED: bool = cfg!(any(debug_assertions, feature = "planted-bugs"));

/// A bug that a test can plant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// An `acks=all` produce is acknowledged before its batch is synced.
    AckBeforeSync,
    /// The high watermark advances to the log end, past the synced end.
    WatermarkAboveSyncedEnd,
    /// Corruption below the synced mark is truncated like a torn tail.
    CutBelowSyncedMark,
    /// Recovery drops the idempotent producers' state.
    DedupeStateLostAtRestart,
    /// An offset index lookup returns the entry after the correct one.
    IndexOffByOne,
    /// A flush syncs new files but not their directories.
    NewFileWithoutDirectorySync,
    /// The entry that begins a term is not written to the journal.
    JournalEntryLost,
    /// Retention removes the active segment with the expired ones.
    RetentionDeletesActiveEnd,
    /// Compaction drops the latest record of a key with the earlier ones.
    LatestRecordDropped,
    /// Compaction drops a tombstone without waiting for its delete horizon.
    TombstoneDroppedAtOnce,
    /// A cleaned segment is swapped in before it is synced.
    CleanedWithoutSync,
    /// A cleaned segment is swapped in before its journal record is synced.
    CleanedBeforeJournal,
    /// Compaction drops a producer's last batch once it is empty.
    LastBatchOfProducerDropped,
    /// A coordinator's partition verification (KIP-890) stays valid after a marker is written.
    GuardOutlivesMarker,
    /// A transaction becomes stable when its marker is written, before that is committed.
    StableBeforeMarkerCommitted,
    /// Truncating a transaction's marker does not reopen the transaction.
    CutMarkerStillEnds,
    /// A `.txnindex` is used without validation.
    TxnIndexTrusted,
    /// The cleaner lets an aborted record supersede earlier records of its key.
    AbortedRecordMapped,
    /// The cleaner drops a marker whose transaction still has records.
    MarkerDroppedEarly,
    /// A delayed EndTxn (transaction version 2) ends the producer's next transaction (KAFKA-17754).
    LateEndHitsNext,
    /// A commit that arrives after the coordinator's abort is acknowledged as a retry.
    AbortTakenForRepeat,
    /// A coordinator does not resend the markers of a prepared transaction after loading it.
    MarkersNotResumed,
    /// A marker counts as written even if the write failed.
    FailedMarkerCounts,
    /// The markers of a producer id's last transaction carry the next producer id.
    MarkersNameNextId,
    /// A new producer instance gets the same epoch as the previous one.
    SuccessorSharesEpoch,
    /// A new producer instance starts while the previous one's transaction is still open.
    SuccessorLeavesOpen,
    /// Adding partitions to a transaction replaces its existing partitions.
    AddForgetsPartitions,
    /// Partition verification succeeds for partitions that are not in the transaction.
    UnlistedPartitionVerified,
    /// A transaction timeout does not bump the producer epoch.
    TimeOutKeepsEpoch,
    /// An open transaction that is loaded never times out.
    LoadedNeverTimesOut,
    /// Offset commits of an aborted transaction take effect.
    AbortedOffsetsCount,
    /// A coordinator checkpoint omits pending transactional offsets.
    PendingNotInCheckpoint,
    /// An offset fetch that requires stable offsets succeeds although some are pending.
    PendingTakenForStable,
    /// A transient I/O error while opening a partition is treated as corruption.
    RefusalTakenForDamage,
    /// An append is acknowledged once the high watermark passes its offset, even if another batch has replaced it.
    WaiterByOffset,
    /// Like `WaiterByOffset`, for producer id blocks and other metadata records.
    IdBlockByOffset,
    /// A voter responds before its vote is synced.
    VoteBeforeSync,
    /// A replica that journals a membership change does not journal that the one before is committed.
    MembershipWithoutCommit,
    /// A replica journals that commit index, but lowers it again with its next synced mark.
    CommitTakenBack,
    /// A leader does not step down after it is removed from the group.
    LeaderOutsideItsMembers,
    /// A removed replica, whose vote was deleted, rejoins with the same member id.
    MemberIdReused,
    /// A snapshot is installed before its files are synced.
    InstallBeforeSync,
    /// An incompletely transferred snapshot is installed.
    PartialInstall,
    /// Installing a snapshot drops the replica's vote.
    InstallDropsVote,
    /// A node creates and removes replicas before journaling that the corresponding metadata is committed.
    ReplicaChangesNotJournaled,
    /// Replicas outside a partition's new assignment are removed at once, although its Raft group may still need them.
    TargetDropsMembers,
    /// A leader changes its group's membership based on metadata older than its election.
    MoveByOldMetadata,
    /// A coordinator serves committed offsets although it may have been replaced.
    DeposedCoordinatorAnswers,
    /// DeleteRecords is applied on the leader but not on followers.
    DeletionKeptToItself,
    /// A controller bases decisions on records from its previous term that were truncated.
    DecidedOnLostRecords,
    /// A leader allows reads without confirming its leadership with a majority.
    ReadWithoutMajority,
    /// After a power loss, a replica votes as if it still had all entries that it acknowledged.
    LossForgotten,
    /// After a power loss, a replica stays in the term of a leader that relies on its earlier acknowledgements.
    LossNotReportedToLeader,
    /// A recreated replica keeps the previous member's log and vote.
    SuccessorKeepsLog,
    /// A node with an empty replacement disk reopens its old replicas and votes as them.
    EmptyDiskVotes,
    /// A membership change is reported as complete before a later entry is committed.
    SettledWithoutConfirmation,
    /// A new leader loses the producer state that it built as a follower.
    DedupeLostAtFailover,
    /// A table reads only its keydir, ignoring committed records that are not yet applied.
    TableWithoutWindow,
    /// A table applies the records of aborted transactions.
    AbortedRowApplied,
    /// A segment's key list includes aborted records.
    AbortedRowListed,
    /// A table write is validated and appended while an earlier transaction is still open.
    WriteBehindOpenTransaction,
    /// A write is rejected because of a row that is not yet committed.
    RefusalAnsweredEarly,
    /// A client's batch of commands is committed without checking the rows that it read for conflicts.
    BatchReadsUnchecked,
    /// A read returns the old value of a row locked by a cross-partition commit.
    HeldRowRead,
    /// A producer can write a row locked by a cross-partition commit.
    HeldRowWritten,
    /// A commit's predicate reads ignore rows locked by a cross-partition commit.
    LockedRowNotSearched,
    /// A commit does not revalidate its predicate reads.
    SearchRestsOnNothing,
    /// A cross-partition commit is decided before the data it depends on is committed.
    DecidedOnUncommitted,
    /// Recovery reapplies rows of a commit decision that are already written.
    DecisionCarriedOutTwice,
    /// The header of an encrypted file is not written again with its first byte.
    HeaderWrittenOnce,
    /// An uncached read of an encrypted file uses the cached header.
    HeaderOfTheCacheTrusted,
    /// Startup uses an existing keyring without syncing its directory.
    KeyringUsedUnsynced,
    /// A move to another log directory completes before the copy is fully synced.
    MovedBeforeSync,
    /// The source of a log directory move is deleted before the journal has synced the move.
    MovedBeforeJournal,
    /// An encrypted or decrypted copy replaces the original file before it is synced.
    ConvertedWithoutSync,
    /// Retention and compaction act on settings that the controller has not confirmed.
    DeletesOnUnconfirmedSettings,
    /// Recovery truncates data lost to a failed sync without writing the `.failedsync` marker first.
    FailedSyncCutUnmarked,
    /// The metadata log is trimmed up to a snapshot whose footer is not synced yet.
    TrimmedBeforeSnapshotIsSynced,
    /// A node that loads a metadata snapshot does not learn which topics were deleted before it.
    SnapshotLosesDeletions,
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
    /// A corrupt frame of the write-ahead ring is treated as a torn write.
    RingCorruptionTakenForTornWrite,
    /// A torn write at the end of the write-ahead ring is treated as corruption.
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
    /// A start after a crash, or from a volume snapshot, goes on without a write-ahead ring that is missing or corrupt.
    RingLossIgnored,
    /// The write-ahead ring is written in plain text on an encrypted disk.
    RingNotEncrypted,
    /// Encrypting or decrypting a directory leaves its write-ahead ring as it is.
    RingNotConverted,
    /// Offline tools do not see the write-ahead rings.
    RingIgnoredByTools,
    /// A repair reuses offsets that exist only in the write-ahead ring.
    RingOffsetsReusedByRepair,
    /// The metadata uses the write-ahead ring, where `weir cluster recover` does not look.
    RingTakesMetadata,
    /// The file of a write-ahead ring is removed while `weir.meta` still lists it.
    RingRemovedBeforeUnlisted,
    /// A write is acknowledged when only the leader and a tie-breaker in the same rack have it.
    AckedInOneRack,
    /// Recovery replays only the write-ahead ring of the first log directory.
    SecondaryRingNotReplayed,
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
    /// Journal checkpoints omit the remote log pointer.
    RemotePointerNotJournaled,
    /// The snapshot for a new replica omits the remote log pointer.
    RemoteInstallWithoutPointer,
    /// A replica whose local log begins above the remote end keeps the earlier log start offset.
    RemoteGapIgnored,
    /// A failed remote read is reported as an offset out of range.
    RemoteErrorAsOutOfRange,
    /// The checksums of remote blocks are not verified.
    RemoteChecksumIgnored,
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
    /// An unclean recovery keeps a transaction open whose marker may have been lost.
    RecoveryLeavesTransactionsOpen,
    /// Rebuilding producer state without a snapshot skips a segment that is unreadable or corrupt.
    ProducerReplaySkipsSegment,
    /// A flush syncs a segment without writing its tail first.
    TailUnwrittenAtFlush,
    /// A segment is sealed without writing its tail first.
    TailUnwrittenAtRoll,
    /// A batch with `acks=1` is acknowledged while it is only in the tail.
    TailAckedByLeader,
    /// After a switch to write caching, batches count that are only in the tail.
    TailAckedWhenCaching,
    /// A truncation leaves the removed batches in the tail.
    TailSurvivesTruncation,
    /// The tail of a closed log is written into a file that a reopened log has taken over.
    TailWrittenAfterClose,
    /// A round appends a client's request although it has declined an earlier one.
    RoundOvertakesDeclined,
    /// The write-ahead ring is freed although a tail could not be written.
    RingFreedWithUnwrittenTail,
    /// A replica removes uploaded segments although the leader may be disabling tiering.
    RemoteHoldIgnored,
    /// A fetch that must verify checksums takes a range that was read ahead without that.
    ReadAheadSkipsChecksum,
}

#[cfg(feature = "test-support")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in this thread, or removes it with `None`.
#[cfg(feature = "test-support")]
pub fn plant(bug: Option<Bug>) {
    if !ENABLED {
        panic!("planting a bug in a release build needs `--features weir-storage/planted-bugs`");
    }
    PLANTED.set(bug);
}

impl Bug {
    /// Whether this bug is planted in this thread.
    #[inline(always)]
    pub fn is_planted(self) -> bool {
        #[cfg(feature = "test-support")]
        return ENABLED && PLANTED.get() == Some(self);
        #[cfg(not(feature = "test-support"))]
        false
    }
}
