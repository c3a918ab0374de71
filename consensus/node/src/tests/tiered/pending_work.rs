//! The work that a node lists for the watchdog: each kind is pending while it is held up, and no longer afterwards.

use super::*;
use crate::fixture::batch;
use crate::watchdog::Delays;

fn pending(rig: &Fixture) -> Vec<&'static str> {
    let delays = Delays {
        retention_ms: 0,
        cleaner_ms: Some(0),
        transaction_ms: 0,
    };
    rig.node
        .pending_work(delays)
        .iter()
        .map(|it| it.task.work.kind)
        .collect()
}

fn set(rig: &Fixture, name: &str, value: &str) {
    rig.commit_metadata(|_| vec![Record::config(ResourceType::Topic, "t", name, Some(&value.to_owned()))]);
}

#[test]
fn commits_and_transactions_are_pending_until_they_end() {
    let rig = Fixture::with(&[], &[Entry::Record(0), Entry::InTxn(7), Entry::Record(2)]);
    assert_eq!(pending(&rig), ["transaction_stalled"]);
    rig.append(Entry::Abort(7));
    assert_eq!(pending(&rig), [""; 0]);
    rig.node.append(&rig.partition(), &batch(b"unflushed")).unwrap();
    assert!(pending(&rig).contains(&"commit_stalled"));
    rig.run_for(1_000);
    assert_eq!(pending(&rig), [""; 0]);
}

#[test]
fn work_is_pending_if_tiering_stops_without_an_error() {
    let rig = Fixture::with(&[], &HISTORY);
    assert_eq!(pending(&rig), [""; 0]);
    rig.node.stop_tiering();
    rig.append(Entry::Record(7));
    assert_eq!(pending(&rig), ["upload_stalled"]);
    set(&rig, "local.retention.bytes", "1");
    assert_eq!(pending(&rig), ["upload_stalled", "retention_stalled"]);
    rig.node.run_retention();
    rig.run_for(3_000);
    assert_eq!(pending(&rig), ["upload_stalled"]);
    set(&rig, "retention.ms", "1");
    assert_eq!(pending(&rig), ["upload_stalled", "retention_stalled"]);
    set(&rig, "remote.storage.enable", "false");
    assert_eq!(pending(&rig), ["tiering_stalled"]);
}

#[test]
fn compaction_is_pending_in_both_tiers_if_nothing_runs_it() {
    let configs = [TABLE, &[("min.cleanable.dirty.ratio", "1")]].concat();
    let rig = Fixture::with(&configs, &HISTORY);
    assert_eq!(pending(&rig), [""; 0]);
    rig.node.stop_tiering();
    set(&rig, "min.cleanable.dirty.ratio", "0.1");
    assert_eq!(pending(&rig), ["compaction_stalled"; 2]);
}
