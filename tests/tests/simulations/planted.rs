//! Checks that the node and cluster simulations detect each planted bug with the seeds listed beside it. Bugs in Raft's
//! own invariants have separate tests in `consensus/src/replica/tests/cluster`. To trace a seed, set `WEIR_SIM_SEED`,
//! `WEIR_CLUSTER_SEED`, `WEIR_TRANSACTIONS_SEED`, `WEIR_GROUPS_SEED`, `WEIR_COMBINED_SEED` or `WEIR_PLOTS_SEED`.

use std::cell::Cell;
use std::ops::Range;

use storage::planted::{Bug, Defect};
use weir_coordinator::service::planted::ServiceBug;
use weir_tests::cluster::{
    FIRST_COMBINED, FIRST_WITH_GROUPS, FIRST_WITH_SCENARIO, FIRST_WITH_TRANSACTIONS, Options, SEEDS_WITH_GROUPS,
    Scenario, Workload, run_from,
};
use weir_tests::seeds::{Plantable, assert_caught, env_number};
use weir_tests::simulation;

fn in_a_node(bug: Bug, seeds: Range<u64>) {
    assert_caught(bug, seeds, "WEIR_SIM", |seed, is_verbose| {
        let options = simulation::Options {
            is_verbose,
            ..simulation::Options::default()
        };
        simulation::run(seed, options)
    });
}

fn in_a_node_with_a_ring(defect: Defect, seeds: Range<u64>) {
    assert_caught(defect, seeds, "WEIR_SIM_RING", |seed, is_verbose| {
        simulation::run(seed, simulation::Options::with_ring(seed, is_verbose))
    });
}

/// Any change to the nodes changes what a seed does. A stale seed fails at once; `./test reseed` searches for a replacement.
fn candidates(seed: u64) -> impl Iterator<Item = u64> {
    std::iter::once(seed).chain(0..env_number("WEIR_SEARCH_SEEDS").unwrap_or(0))
}

fn in_a_cluster(bug: Bug, seed: u64) {
    assert_caught(bug, candidates(seed), "WEIR_CLUSTER", run_from(0));
}

fn with_transactions(bug: impl Plantable, seed: u64) {
    let seeds = candidates(seed);
    assert_caught(bug, seeds, "WEIR_TRANSACTIONS", run_from(FIRST_WITH_TRANSACTIONS));
}

fn with_groups(bug: impl Plantable, seed: u64) {
    let seeds = candidates(seed);
    let has_failed = Cell::new(false);
    assert_caught(bug, seeds, "WEIR_GROUPS", |seed, is_verbose| {
        // Skip the control run without the bug for the default seeds, which another test covers.
        match !has_failed.get() || seed >= SEEDS_WITH_GROUPS {
            true => run_from(FIRST_WITH_GROUPS)(seed, is_verbose).inspect_err(|_| has_failed.set(true)),
            false => Ok(simulation::Report::default()),
        }
    });
}

fn with_restarts(defect: Defect, seed: u64) {
    let run = run_from(weir_tests::cluster::FIRST_WITH_RESTARTS);
    assert_caught(defect, candidates(seed), "WEIR_RESTARTS", run);
}

/// Expects the bug to be caught by a combined run that satisfies `has_feature`.
fn combined(bug: impl Plantable, seed: u64, has_feature: fn(Options) -> bool) {
    let seeds = candidates(seed).filter(|it| has_feature(Options::of(FIRST_COMBINED + it)));
    assert_caught(bug, seeds, "WEIR_COMBINED", run_from(FIRST_COMBINED));
}

fn with_tie_breakers(bug: impl Plantable, seed: u64) {
    combined(bug, seed, |it| it.has_tie_breakers && it.tiered.is_none());
}

fn with_rebalancing(defect: Defect, seed: u64) {
    combined(defect, seed, |it| it.rebalances);
}

fn with_two_rings(defect: Defect, seed: u64) {
    combined(defect, seed, |it| it.has_second_dir && it.has_rings);
}

fn with_quorum(defect: Defect, seed: u64) {
    combined(defect, seed, |it| it.has_quorum);
}

fn with_snapshots(defect: Defect, seed: u64) {
    combined(defect, seed, |it| it.has_snapshots && it.tiered.is_none());
}

/// Defects of the sweep and the reader have tests in `consensus/remote/tests/remote`.
fn with_tiering(defect: Defect, seed: u64) {
    combined(defect, seed, |it| it.tiered.is_some());
}

fn with_write_caching(defect: Defect, seed: u64) {
    combined(defect, seed, |it| it.tiered == Some(Workload::Cached));
}

/// For bugs that random faults would need hundreds of seeds to expose.
fn in_a_scenario(bug: impl Plantable, scenario: Scenario) {
    let seeds = (scenario as u64..).step_by(Scenario::ALL.len()).take(20);
    assert_caught(bug, seeds, "WEIR_PLOTS", run_from(FIRST_WITH_SCENARIO));
}

macro_rules! caught {
    ($seeds_to_catch:ident: $($rest:tt)*) => {
        caught! { $seeds_to_catch, Bug: $($rest)* }
    };
    ($seeds_to_catch:ident, $kind:ident: $($name:ident: $bug:ident in $seeds:expr,)*) => {
        $(#[test]
        fn $name() {
            $seeds_to_catch($kind::$bug, $seeds);
        })*
    };
}

caught! {
    in_a_node:
    ack_before_sync: AckBeforeSync in 0..5,
    watermark_above_synced_end: WatermarkAboveSyncedEnd in 0..5,
    cut_below_synced_mark: CutBelowSyncedMark in 0..50,
    dedupe_state_lost_at_restart: DedupeStateLostAtRestart in 0..5,
    index_off_by_one: IndexOffByOne in 0..5,
    offset_commit_answered_early: OffsetCommitAnsweredEarly in 0..5,
    new_file_without_directory_sync: NewFileWithoutDirectorySync in 0..20,
    journal_entry_lost: JournalEntryLost in 0..5,
    retention_deletes_active_end: RetentionDeletesActiveEnd in 0..60,
    latest_record_dropped: LatestRecordDropped in 0..5,
    tombstone_dropped_at_once: TombstoneDroppedAtOnce in 0..20,
    cleaned_without_sync: CleanedWithoutSync in 0..60,
    cleaned_before_journal: CleanedBeforeJournal in 0..60,
    last_batch_of_producer_dropped: LastBatchOfProducerDropped in 0..20,
    refusal_taken_for_damage: RefusalTakenForDamage in 0..40,
}

caught! {
    in_a_cluster:
    ack_before_sync_in_a_cluster: AckBeforeSync in 1,
    offset_commit_answered_early_in_a_cluster: OffsetCommitAnsweredEarly in 0,
    deletion_kept_to_itself: DeletionKeptToItself in 1,
    deeds_not_noted: DeedsNotNoted in 42,
    leader_outside_its_members: LeaderOutsideItsMembers in 1,
    target_drops_members: TargetDropsMembers in 1,
    install_before_sync: InstallBeforeSync in 3,
    decided_on_lost_records: DecidedOnLostRecords in 2,
    loss_forgotten: LossForgotten in 140,
    leader_not_told_of_loss: LeaderNotToldOfLoss in 35,
    successor_keeps_log: SuccessorKeepsLog in 33,
    dedupe_lost_at_failover: DedupeLostAtFailover in 0,
    install_drops_vote: InstallDropsVote in 2,
    no_commit_beside_entries: NoCommitBesideEntries in 8,
    commit_taken_back: CommitTakenBack in 69,
    member_id_reused: MemberIdReused in 1,
    waiter_by_offset: WaiterByOffset in 90,
    partial_install: PartialInstall in 3,
    empty_disk_votes: EmptyDiskVotes in 2,
}

caught! {
    with_tie_breakers, Defect:
    acked_in_one_rack: AckedInOneRack in 43,
    tie_breaker_keeps_leadership: TieBreakerKeepsLeadership in 67,
    min_isr_requires_tie_breaker: MinIsrRequiresTieBreaker in 31,
}

caught! {
    with_restarts, Defect:
    stop_skips_demotion: StopSkipsDemotion in 0,
    demoted_replica_not_promoted: DemotedReplicaNotPromoted in 0,
}

caught! {
    with_tie_breakers:
    ack_before_sync_with_tie_breakers: AckBeforeSync in 7,
}

caught! {
    with_quorum, Defect:
    substitute_keeps_vote: SubstituteKeepsVote in 39,
    quorum_follows_own_list: QuorumFollowsOwnList in 95,
}

caught! {
    with_snapshots, Defect:
    trimmed_before_snapshot_is_synced: TrimmedBeforeSnapshotIsSynced in 87,
    snapshot_loses_deletions: SnapshotLosesDeletions in 3,
}

caught! {
    with_transactions:
    late_end_hits_next: LateEndHitsNext in 5,
    abort_taken_for_repeat: AbortTakenForRepeat in 6,
    markers_not_resumed: MarkersNotResumed in 0,
    failed_marker_counts: FailedMarkerCounts in 1,
    markers_name_next_id: MarkersNameNextId in 1,
    successor_shares_epoch: SuccessorSharesEpoch in 1,
    successor_leaves_open: SuccessorLeavesOpen in 4,
    add_forgets_partitions: AddForgetsPartitions in 0,
    unlisted_vouched_for: UnlistedVouchedFor in 2,
    time_out_keeps_epoch: TimeOutKeepsEpoch in 6,
    loaded_never_times_out: LoadedNeverTimesOut in 1,
    aborted_offsets_count: AbortedOffsetsCount in 1,
    pending_not_in_checkpoint: PendingNotInCheckpoint in 6,
    pending_taken_for_stable: PendingTakenForStable in 3,
    guard_outlives_marker: GuardOutlivesMarker in 21,
    aborted_record_mapped: AbortedRecordMapped in 1,
    marker_dropped_early: MarkerDroppedEarly in 25,
}

caught! {
    with_groups:
    group_gives_held_partition: HeldPartitionGiven in 0,
    group_takes_revocation_for_done: RevocationTakenForDone in 2,
    group_tells_member_early: MemberToldEarly in 3,
    group_takes_stale_commit: StaleEpochCommits in 1,
    group_keeps_loaded_member: LoadedMemberNeverExpires in 0,
    group_not_in_checkpoint: MembersNotInCheckpoint in 5,
    share_verdict_of_other_counts: VerdictOfOtherCounts in 24,
    share_renewal_in_vain: RenewalInVain in 2,
    share_save_covers_later_changes: SaveCoversLaterChanges in 4,
    share_held_saved_as_settled: HeldSavedAsSettled in 1,
    share_accepted_loaded_as_available: AcceptedLoadedAsAvailable in 0,
    share_aborted_record: AbortedRecordShared in 0,
    share_open_record: OpenRecordShared in 0,
    streams_held_task_given: HeldTaskGiven in 1,
    streams_silence_taken_for_revocation: SilenceTakenForRevocation in 30,
    streams_old_epoch_commits_any_task: OldEpochCommitsAnyTask in 5,
}

caught! {
    with_transactions, ServiceBug:
    marker_acknowledged_before_commit: MarkerAcknowledgedBeforeCommit in 33,
    remote_marker_error_ignored: RemoteMarkerErrorIgnored in 3,
    remote_verification_error_ignored: RemoteVerificationErrorIgnored in 0,
}

caught! {
    with_groups, ServiceBug:
    share_state_truncated_on_load: ShareStateTruncatedOnLoad in 0,
    share_failed_save_ignored: FailedShareSaveIgnored in 0,
    share_failed_dead_letter_ignored: FailedDeadLetterIgnored in 7,
}

caught! {
    with_rebalancing, Defect:
    rebalance_overrides_reassignment: RebalanceOverridesReassignment in 3,
    rebalance_skips_grace_period: RebalanceSkipsGracePeriod in 25,
}

caught! {
    with_two_rings, Defect:
    further_ring_not_replayed: FurtherRingNotReplayed in 271,
}

caught! {
    with_tiering, Defect:
    remote_round_before_established: RemoteRoundBeforeEstablished in 59,
    remote_upload_above_watermark: RemoteUploadAboveWatermark in 1,
    remote_upload_of_open_transaction: RemoteUploadOfOpenTransaction in 1,
    remote_failed_put_counts: RemoteFailedPutCounts in 42,
    remote_manifest_before_segments: RemoteManifestBeforeSegments in 1,
    remote_name_without_round: RemoteNameWithoutRound in 0,
    remote_aborts_by_marker_only: RemoteAbortsByMarkerOnly in 1,
    remote_pointer_in_later_epoch: RemotePointerInLaterEpoch in 60,
    remote_proposal_times_out: RemoteProposalTimesOut in 59,
    remote_uncommitted_manifest_ignored: RemoteUncommittedManifestIgnored in 63,
    remote_disabled_on_unconfirmed_settings: RemoteDisabledOnUnconfirmedSettings in 61,
    remote_owner_unchecked: RemoteOwnerUnchecked in 0,
    remote_delete_before_commit: RemoteDeleteBeforeCommit in 0,
    remote_unknown_topic_swept: RemoteUnknownTopicSwept in 0,
    remote_removal_by_uncommitted_pointer: RemoteRemovalByUncommittedPointer in 60,
    remote_removal_by_base_offset: RemoteRemovalByBaseOffset in 1,
    remote_retention_by_config: RemoteRetentionByConfig in 1,
    remote_size_counted_twice: RemoteSizeCountedTwice in 4,
    remote_pointer_not_journaled: RemotePointerNotJournaled in 0,
    remote_install_without_pointer: RemoteInstallWithoutPointer in 1,
    remote_gap_ignored: RemoteGapIgnored in 9,
    remote_full_follower_not_told: RemoteFullFollowerNotTold in 62,
    remote_error_as_out_of_range: RemoteErrorAsOutOfRange in 0,
    remote_cleaner_above_end: RemoteCleanerAboveEnd in 20,
    remote_first_upload_partial: RemoteFirstUploadPartial in 58,
    remote_cleaned_read_locally: RemoteCleanedReadLocally in 0,
    remote_compaction_skips_front: RemoteCompactionSkipsFront in 0,
}

caught! {
    in_a_scenario:
    move_by_old_metadata: MoveByOldMetadata in Scenario::CancelledMove,
    settled_without_confirmation: SettledWithoutConfirmation in Scenario::MissedMoveEnd,
    id_block_by_offset: IdBlockByOffset in Scenario::IsolatedController,
    deposed_coordinator_answers: DeposedCoordinatorAnswers in Scenario::PausedCoordinator,
    vote_before_sync: VoteBeforeSync in Scenario::PowerCutAfterVote,
}

caught! {
    with_write_caching, Defect:
    remote_upload_unsynced: RemoteUploadUnsynced in 36,
}

#[test]
fn catches_deletion_on_unconfirmed_settings() {
    in_a_scenario(Defect::DeletesOnUnconfirmedSettings, Scenario::StaleLeader);
}

#[test]
fn catches_compaction_on_unconfirmed_settings() {
    in_a_scenario(Defect::DeletesOnUnconfirmedSettings, Scenario::StaleCleaner);
}

#[test]
fn catches_ring_freed_before_sync() {
    in_a_node_with_a_ring(Defect::RingFreedBeforeSync, 0..100);
}
