//! Property tests that back up a changing cluster and compare the restore with its full history. `PROPTEST_CASES` sets
//! the number of cases; a failure prints its seed.

mod faults;
mod fixture;
mod sim_cluster;
mod unique;

use proptest::collection::vec;
use proptest::prelude::*;
use storage::record_batch::PREFIX_LEN;

use crate::batches::Batch;
use crate::{Error, Wanted, prune};
use fixture::{Fixture, Logs, committed, record, rows};
use sim_cluster::{STREAMS, State, Step, TABLES};

/// The steps before a backup, the steps during it, and the number of requests after which it is killed.
type Scenario = (Vec<Step>, Vec<Vec<Step>>, Option<usize>);

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..2usize, 0..4u8, any::<bool>()).prop_map(|(table, key, has_value)| Step::Write(table, key, has_value)),
        8 => Just(Step::Produce),
        5 => (0..2usize).prop_map(Step::PlainRecord),
        8 => Just(Step::Transact),
        1 => (0..2usize).prop_map(Step::Clean),
        1 => Just(Step::Elect),
    ]
}

fn scenarios() -> impl Strategy<Value = Vec<Scenario>> {
    let scenario = (
        vec(step(), 0..60),
        vec(vec(step(), 0..5), 0..70),
        prop::option::weighted(0.15, 0..50usize),
    );
    vec(scenario, 1..5)
}

struct CompletedBackup {
    id: String,
    began_ms: i64,
    taken_ms: i64,
}

fn run_backups(rig: &Fixture, scenarios: Vec<Scenario>) -> Vec<CompletedBackup> {
    let mut done = Vec::new();
    for (before, during, kill_after) in scenarios {
        let began_ms = {
            let mut state = rig.cluster.0.borrow_mut();
            before.into_iter().for_each(|step| state.step(step));
            (state.interleaved, state.kill_after) = (during.into(), kill_after);
            state.now_ms
        };
        match rig.backup() {
            Ok(taken) => done.push(CompletedBackup {
                id: taken.summary.id,
                began_ms,
                taken_ms: taken.summary.taken_ms,
            }),
            Err(Error::Abandoned) if kill_after.is_some() => {}
            Err(error) => panic!("{error}"),
        }
    }
    done
}

/// Asserts that the restored logs match the cluster at some time in `from_ms..=until_ms`, without partial transactions.
fn assert_consistent(state: &State, logs: &Logs, from_ms: i64, until_ms: i64) {
    let [one, other] = STREAMS.map(|stream| committed(&logs[stream]));
    assert_eq!(one, other, "a Kafka transaction was partially restored");
    let decided = |ms: i64| state.committed_ms.partition_point(|decided| *decided <= ms);
    assert!((decided(from_ms)..=decided(until_ms)).contains(&one.len()), "{one:?}");
    let [left, right] = TABLES.map(|table| rows(&logs[table]).remove(&b"both"[..]));
    assert_eq!(left, right, "a table transaction was partially restored");
    for (topic, log) in logs.iter().enumerate() {
        let history = &state.logs[topic].history;
        let is_added = |batch: &Batch| batch.header.attributes.is_control() || !record(batch).headers.is_empty();
        let is_old = |batch: &Batch| {
            let was = history.get(batch.header.base_offset as usize);
            // After a marker that the restore has changed, batches have a new leader epoch.
            was.is_some_and(|was| was.bytes[PREFIX_LEN..] == batch.bytes[PREFIX_LEN..])
        };
        assert!(log.iter().all(|it| is_old(it) || is_added(it)), "a record has moved");
        let end = log
            .iter()
            .rfind(|it| !is_added(it))
            .map_or(0, |it| it.header.next_offset()) as usize;
        let needed = history
            .iter()
            .rposition(|it| !is_added(it) && it.header.max_timestamp <= from_ms);
        if STREAMS.contains(&topic) {
            assert!(
                needed.is_none_or(|offset| offset < end),
                "records are missing at the end"
            );
            assert!(
                log.iter()
                    .zip(0..)
                    .all(|(batch, offset)| batch.header.base_offset == offset)
            );
            continue;
        }
        // Checked for tables only: a transactional topic may extend past `until_ms` to a marker.
        assert!(log.iter().all(|it| is_added(it) || it.header.max_timestamp <= until_ms));
        let plain = |batches: &[Batch]| rows(batches.iter().filter(|it| !is_added(it)));
        let least = end.max(needed.map_or(0, |offset| offset + 1));
        assert_eq!(
            plain(log),
            plain(&history[..least]),
            "the restored rows differ from the table's"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), ..ProptestConfig::default() })]

    #[test]
    fn retained_backups_restore_consistent_snapshots(turns in scenarios(), keep in 1..4usize) {
        let rig = Fixture::new();
        let done = run_backups(&rig, turns);
        prop_assume!(!done.is_empty());
        rig.run(prune(&rig.store, keep.try_into().unwrap())).unwrap();
        let kept = &done[done.len().saturating_sub(keep)..];
        prop_assert_eq!(rig.run(rig.store.ids()).unwrap(), Vec::from_iter(kept.iter().map(|it| it.id.clone())));
        for backup in kept {
            let logs = rig.restore(Wanted { backup: Some(backup.id.clone()), ..Wanted::default() }).unwrap();
            assert_consistent(&rig.cluster.0.borrow(), &logs, backup.began_ms, backup.taken_ms);
        }
    }

    #[test]
    fn point_in_time_restore_is_exact_or_rejected(mut turns in scenarios(), cleans: bool, which: prop::sample::Index, back in 0..60i64) {
        for steps in turns.iter_mut().flat_map(|(before, meanwhile, _)| meanwhile.iter_mut().chain([before])) {
            steps.retain(|step| cleans || !matches!(step, Step::Clean(_)));
        }
        let rig = Fixture::new();
        let done = run_backups(&rig, turns);
        prop_assume!(!done.is_empty());
        let until_ms = which.get(&done).began_ms - back;
        // If the target time falls within a running backup, the restored state may be as old as that backup's start.
        let is_clear = done.iter().all(|it| !(it.began_ms + 1..it.taken_ms).contains(&until_ms));
        let from_ms = done.iter().map(|it| it.began_ms).rfind(|ms| *ms <= until_ms).filter(|_| !is_clear);
        match rig.restore(Wanted { until_ms: Some(until_ms), ..Wanted::default() }) {
            Ok(logs) => assert_consistent(&rig.cluster.0.borrow(), &logs, from_ms.unwrap_or(until_ms), until_ms),
            Err(Error::Compacted { .. }) if cleans => {}
            Err(error) => panic!("{error}"),
        }
    }
}

fn cases() -> u32 {
    std::env::var("PROPTEST_CASES").map_or(48, |cases| cases.parse().unwrap())
}
