//! Each mistake that a group could make is caught within a stated number of seeds.

use std::collections::BTreeMap;

use storage::planted::{Bug, Defect, plant};

use super::{run_with_changes, run_with_leader_cut_off, run_with_rings};

fn caught(bug: Bug, limit: u64) {
    caught_by(bug, limit, run_with_changes);
}

fn caught_by(bug: Bug, limit: u64, run: fn(u64) -> BTreeMap<&'static str, u64>) {
    plant(Some(bug));
    let seed = (0..limit).find(|&seed| std::panic::catch_unwind(|| run(seed)).is_err());
    plant(None);
    let seed = seed.unwrap_or_else(|| panic!("{bug:?} is not caught within {limit} seeds"));
    println!("{bug:?} is caught by seed {seed}");
}

#[test]
fn waiter_by_offset() {
    caught(Bug::WaiterByOffset, 100);
}

#[test]
fn leader_outside_its_members() {
    caught(Bug::LeaderOutsideItsMembers, 100);
}

#[test]
fn member_id_reused() {
    caught(Bug::MemberIdReused, 100);
}

#[test]
fn read_without_a_majority() {
    caught_by(Bug::ReadWithoutMajority, 100, run_with_leader_cut_off);
}

fn caught_with_rings(defect: Defect) {
    Defect::plant(Some(defect));
    let seed = (0..100).find(|&seed| std::panic::catch_unwind(|| run_with_rings(seed)).is_err());
    Defect::plant(None);
    println!(
        "{defect:?} is caught by seed {}",
        seed.expect("one of 100 seeds catches it")
    );
}

#[test]
fn ring_replay_ignores_term() {
    caught_with_rings(Defect::RingReplayIgnoresTerm);
}

#[test]
fn ring_ignores_journal_entries() {
    caught_with_rings(Defect::RingIgnoresJournalEntries);
}
