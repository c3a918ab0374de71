//! The work that a node lists for the watchdog: each kind is pending while it is held up, and no longer afterwards.

use super::*;
use crate::fixture::batch;
use crate::watchdog::Delays;

fn pending(fixture: &Fixture) -> Vec<&'static str> {
    let delays = Delays {
        retention_ms: 0,
        cleaner_ms: Some(0),
        transaction_ms: 0,
    };
    fixture
        .node
        .pending_work(delays)
        .iter()
        .map(|it| it.task.work.kind)
        .collect()
}

fn set(fixture: &Fixture, name: &str, value: &str) {
    fixture.commit_metadata(|_| vec![Record::config(ResourceType::Topic, "t", name, Some(&value.to_owned()))]);
}

#[test]
fn commits_and_transactions_are_pending_until_they_end() {
    let fixture = Fixture::with(&[], &[Entry::Record(0), Entry::InTxn(7), Entry::Record(2)]);
    assert_eq!(pending(&fixture), ["transaction_stalled"]);
    fixture.append(Entry::Abort(7));
    assert_eq!(pending(&fixture), [""; 0]);
    fixture.node.append(&fixture.partition(), &batch(b"unflushed")).unwrap();
    assert!(pending(&fixture).contains(&"commit_stalled"));
    fixture.run_for(1_000);
    assert_eq!(pending(&fixture), [""; 0]);
}

#[test]
fn watchdog_sees_pending_work_if_tiering_stops_silently() {
    let fixture = Fixture::with(&[], &HISTORY);
    assert_eq!(pending(&fixture), [""; 0]);
    fixture.node.stop_tiering();
    fixture.append(Entry::Record(7));
    assert_eq!(pending(&fixture), ["upload_stalled"]);
    set(&fixture, "local.retention.bytes", "1");
    assert_eq!(pending(&fixture), ["upload_stalled", "retention_stalled"]);
    fixture.node.run_retention();
    fixture.run_for(3_000);
    assert_eq!(pending(&fixture), ["upload_stalled"]);
    set(&fixture, "retention.ms", "1");
    assert_eq!(pending(&fixture), ["upload_stalled", "retention_stalled"]);
    set(&fixture, "remote.storage.enable", "false");
    assert_eq!(pending(&fixture), ["tiering_stalled"]);
}

#[test]
fn compaction_is_pending_in_both_tiers_if_nothing_runs_it() {
    let configs = [TABLE, &[("min.cleanable.dirty.ratio", "1")]].concat();
    let fixture = Fixture::with(&configs, &HISTORY);
    assert_eq!(pending(&fixture), [""; 0]);
    fixture.node.stop_tiering();
    set(&fixture, "min.cleanable.dirty.ratio", "0.1");
    assert_eq!(pending(&fixture), ["compaction_stalled"; 2]);
}
