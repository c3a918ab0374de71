//! The simulation must catch each planted bug within a fixed number of seeds.

use std::collections::BTreeMap;

use storage::planted::{Bug, plant};

use super::{run_with_changes, run_with_isolated_leader, run_with_rings};

fn assert_caught(bug: Bug, limit: u64) {
    assert_caught_by(bug, limit, run_with_changes);
}

fn assert_caught_by(bug: Bug, limit: u64, run: fn(u64) -> BTreeMap<&'static str, u64>) {
    plant(Some(bug));
    let seed = (0..limit).find(|&seed| std::panic::catch_unwind(|| run(seed)).is_err());
    plant(None);
    let seed = seed.unwrap_or_else(|| panic!("{bug:?} is not caught within {limit} seeds"));
    println!("{bug:?} is caught by seed {seed}");
}

#[test]
fn catches_commit_wait_that_ignores_epoch() {
    assert_caught(Bug::WaiterByOffset, 100);
}

#[test]
fn catches_removed_leader_not_stepping_down() {
    assert_caught(Bug::LeaderOutsideItsMembers, 100);
}

#[test]
fn catches_reused_member_id() {
    assert_caught(Bug::MemberIdReused, 100);
}

#[test]
fn catches_read_without_quorum() {
    assert_caught_by(Bug::ReadWithoutMajority, 100, run_with_isolated_leader);
}

fn assert_caught_with_rings(bug: Bug) {
    plant(Some(bug));
    let seed = (0..100).find(|&seed| std::panic::catch_unwind(|| run_with_rings(seed)).is_err());
    plant(None);
    println!(
        "{bug:?} is caught by seed {}",
        seed.expect("one of 100 seeds catches it")
    );
}

#[test]
fn catches_ring_replay_ignoring_term() {
    assert_caught_with_rings(Bug::RingReplayIgnoresTerm);
}

#[test]
fn catches_ring_ignoring_journal_entries() {
    assert_caught_with_rings(Bug::RingIgnoresJournalEntries);
}
