//! Checks that the node and cluster simulations detect each planted bug with the seeds listed beside it. Bugs in Raft's
//! own invariants have separate tests in `consensus/src/replica/tests/cluster`. To trace a seed, set `WEIR_SIM_SEED`,
//! `WEIR_CLUSTER_SEED`, `WEIR_TRANSACTIONS_SEED`, `WEIR_COMBINED_SEED` or `WEIR_PLOTS_SEED`.

use std::ops::Range;

use storage::planted::Bug;
use weir_coordinator::service::planted::ServiceBug;
use weir_tests::cluster::{
    FIRST_COMBINED, FIRST_WITH_SCENARIO, FIRST_WITH_TRANSACTIONS, Options, Scenario, Workload, run_from,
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

fn in_a_node_with_a_ring(bug: Bug, seeds: Range<u64>) {
    assert_caught(bug, seeds, "WEIR_SIM_RING", |seed, is_verbose| {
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

/// Expects the bug to be caught by a combined run that satisfies `has_feature`.
fn combined(bug: impl Plantable, seed: u64, has_feature: fn(Options) -> bool) {
    let seeds = candidates(seed).filter(|it| has_feature(Options::of(FIRST_COMBINED + it)));
    assert_caught(bug, seeds, "WEIR_COMBINED", run_from(FIRST_COMBINED));
}

fn with_tie_breakers(bug: impl Plantable, seed: u64) {
    combined(bug, seed, |it| it.has_tie_breakers && it.tiered.is_none());
}

fn with_two_rings(bug: Bug, seed: u64) {
    combined(bug, seed, |it| it.has_second_dir && it.has_rings);
}

fn with_snapshots(bug: Bug, seed: u64) {
    combined(bug, seed, |it| it.has_snapshots && it.tiered.is_none());
}

/// Bugs of the sweep and the reader have tests in `consensus/tiered-storage/tests/remote`.
fn with_tiering(bug: Bug, seed: u64) {
    combined(bug, seed, |it| it.tiered.is_some());
}

fn with_write_caching(bug: Bug, seed: u64) {
    combined(bug, seed, |it| it.tiered == Some(Workload::Cached));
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
    catches_ack_before_sync: AckBeforeSync in 0..5,
    catches_watermark_above_synced_end: WatermarkAboveSyncedEnd in 0..5,
    catches_truncation_below_synced_mark: CutBelowSyncedMark in 0..50,
    catches_producer_state_lost_at_restart: DedupeStateLostAtRestart in 0..5,
    catches_index_off_by_one: IndexOffByOne in 0..5,
    catches_new_file_without_directory_sync: NewFileWithoutDirectorySync in 0..20,
    catches_journal_entry_lost: JournalEntryLost in 0..5,
    catches_deletion_of_active_segment: RetentionDeletesActiveEnd in 0..60,
    catches_latest_record_dropped: LatestRecordDropped in 0..5,
    catches_tombstone_dropped_before_horizon: TombstoneDroppedAtOnce in 0..20,
    catches_segment_swap_before_sync: CleanedWithoutSync in 0..60,
    catches_segment_swap_before_journal_sync: CleanedBeforeJournal in 0..60,
    catches_last_batch_of_producer_dropped: LastBatchOfProducerDropped in 0..20,
    catches_io_error_treated_as_corruption: RefusalTakenForDamage in 0..40,
}

caught! {
    in_a_cluster:
    catches_ack_before_sync_in_a_cluster: AckBeforeSync in 1,
    catches_unreplicated_delete_records: DeletionKeptToItself in 1,
    catches_replica_change_before_journaled_commit: ReplicaChangesNotJournaled in 17,
    catches_removed_leader_not_stepping_down: LeaderOutsideItsMembers in 1,
    catches_early_removal_of_old_replicas: TargetDropsMembers in 1,
    catches_install_before_sync: InstallBeforeSync in 3,
    catches_decision_on_truncated_metadata: DecidedOnLostRecords in 2,
    catches_vote_after_losing_entries: LossForgotten in 51,
    catches_unchanged_term_after_losing_entries: LossNotReportedToLeader in 8,
    catches_recreated_replica_keeping_old_log: SuccessorKeepsLog in 44,
    catches_producer_state_lost_at_failover: DedupeLostAtFailover in 0,
    catches_vote_lost_in_snapshot_install: InstallDropsVote in 1,
    catches_membership_change_without_journaled_commit: MembershipWithoutCommit in 8,
    catches_lowered_commit_index: CommitTakenBack in 3,
    catches_member_id_reused: MemberIdReused in 3,
    catches_ack_of_overwritten_batch: WaiterByOffset in 1,
    catches_partial_install: PartialInstall in 3,
    catches_vote_from_empty_disk: EmptyDiskVotes in 23,
}

caught! {
    with_tie_breakers:
    catches_acked_in_one_rack: AckedInOneRack in 43,
}

caught! {
    with_tie_breakers:
    catches_ack_before_sync_with_tie_breakers: AckBeforeSync in 23,
}

caught! {
    with_snapshots:
    catches_trimmed_before_snapshot_is_synced: TrimmedBeforeSnapshotIsSynced in 211,
    catches_snapshot_loses_deletions: SnapshotLosesDeletions in 3,
}

caught! {
    with_transactions:
    catches_late_end_txn_ending_next_transaction: LateEndHitsNext in 5,
    catches_commit_acknowledged_after_abort: AbortTakenForRepeat in 2,
    catches_markers_not_resumed: MarkersNotResumed in 0,
    catches_ignored_marker_failure: FailedMarkerCounts in 1,
    catches_markers_with_next_producer_id: MarkersNameNextId in 1,
    catches_init_without_epoch_bump: SuccessorSharesEpoch in 1,
    catches_init_with_transaction_still_open: SuccessorLeavesOpen in 4,
    catches_add_partitions_replacing_list: AddForgetsPartitions in 0,
    catches_verification_of_unlisted_partition: UnlistedPartitionVerified in 1,
    catches_timeout_without_epoch_bump: TimeOutKeepsEpoch in 6,
    catches_loaded_transaction_without_timeout: LoadedNeverTimesOut in 1,
    catches_aborted_offsets_applied: AbortedOffsetsCount in 1,
    catches_checkpoint_without_pending_offsets: PendingNotInCheckpoint in 5,
    catches_pending_offsets_treated_as_stable: PendingTakenForStable in 1,
    catches_verification_guard_valid_after_marker: GuardOutlivesMarker in 28,
    catches_compaction_by_aborted_record: AbortedRecordMapped in 2,
    catches_marker_dropped_early: MarkerDroppedEarly in 39,
}

caught! {
    with_transactions, ServiceBug:
    catches_marker_acknowledged_before_commit: MarkerAcknowledgedBeforeCommit in 38,
    catches_remote_marker_error_ignored: RemoteMarkerErrorIgnored in 3,
    catches_remote_verification_error_ignored: RemoteVerificationErrorIgnored in 1,
}

caught! {
    with_two_rings:
    catches_second_ring_not_replayed: SecondaryRingNotReplayed in 47,
}

caught! {
    with_tiering:
    catches_upload_before_leader_commits: RemoteRoundBeforeEstablished in 59,
    catches_remote_upload_above_watermark: RemoteUploadAboveWatermark in 1,
    catches_remote_upload_of_open_transaction: RemoteUploadOfOpenTransaction in 1,
    catches_ignored_upload_failure: RemoteFailedPutCounts in 4,
    catches_remote_manifest_before_segments: RemoteManifestBeforeSegments in 12,
    catches_remote_name_without_round: RemoteNameWithoutRound in 0,
    catches_remote_aborts_by_marker_only: RemoteAbortsByMarkerOnly in 1,
    catches_remote_pointer_in_later_epoch: RemotePointerInLaterEpoch in 60,
    catches_remote_uncommitted_manifest_ignored: RemoteUncommittedManifestIgnored in 63,
    catches_remote_disabled_on_unconfirmed_settings: RemoteDisabledOnUnconfirmedSettings in 61,
    catches_remote_hold_ignored: RemoteHoldIgnored in 53,
    catches_remote_owner_unchecked: RemoteOwnerUnchecked in 4,
    catches_remote_delete_before_commit: RemoteDeleteBeforeCommit in 0,
    catches_remote_unknown_topic_swept: RemoteUnknownTopicSwept in 0,
    catches_remote_removal_by_uncommitted_pointer: RemoteRemovalByUncommittedPointer in 60,
    catches_remote_removal_by_base_offset: RemoteRemovalByBaseOffset in 1,
    catches_remote_retention_by_config: RemoteRetentionByConfig in 1,
    catches_remote_size_counted_twice: RemoteSizeCountedTwice in 4,
    catches_remote_pointer_not_journaled: RemotePointerNotJournaled in 36,
    catches_remote_install_without_pointer: RemoteInstallWithoutPointer in 5,
    catches_remote_gap_ignored: RemoteGapIgnored in 9,
    catches_remote_error_as_out_of_range: RemoteErrorAsOutOfRange in 0,
    catches_remote_cleaner_above_end: RemoteCleanerAboveEnd in 33,
    catches_remote_first_upload_partial: RemoteFirstUploadPartial in 58,
    catches_remote_cleaned_read_locally: RemoteCleanedReadLocally in 0,
    catches_remote_compaction_skips_front: RemoteCompactionSkipsFront in 0,
}

caught! {
    in_a_scenario:
    catches_reassignment_on_stale_metadata: MoveByOldMetadata in Scenario::CancelledMove,
    catches_membership_change_reported_early: SettledWithoutConfirmation in Scenario::MissedMoveEnd,
    catches_ack_of_overwritten_producer_id_block: IdBlockByOffset in Scenario::IsolatedController,
    catches_stale_coordinator_serving_offsets: DeposedCoordinatorAnswers in Scenario::PausedCoordinator,
    catches_vote_before_sync: VoteBeforeSync in Scenario::PowerCutAfterVote,
}

caught! {
    with_write_caching:
    catches_remote_upload_unsynced: RemoteUploadUnsynced in 36,
}

#[test]
fn catches_deletion_on_unconfirmed_settings() {
    in_a_scenario(Bug::DeletesOnUnconfirmedSettings, Scenario::StaleLeader);
}

#[test]
fn catches_compaction_on_unconfirmed_settings() {
    in_a_scenario(Bug::DeletesOnUnconfirmedSettings, Scenario::StaleCleaner);
}

#[test]
fn catches_ring_freed_before_sync() {
    in_a_node_with_a_ring(Bug::RingFreedBeforeSync, 0..100);
}

#[test]
fn catches_batch_with_acks_1_left_in_the_tail() {
    in_a_node_with_a_ring(Bug::TailAckedByLeader, 0..100);
}
