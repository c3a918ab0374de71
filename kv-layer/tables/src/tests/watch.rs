//! Watches and their cursors, across compaction and power cuts.

use std::sync::Arc;

use bytes::Bytes;
use model::{Change, From, WatchPlace};
use node::CleanRound;
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::record_batch::BatchBuilder;

use super::fixture::{CACHED, CLEANER, DELETE_RETENTION_MS, TestClock, TestEnv, wait};
use crate::{OnlyIf, Watch, Write};

fn finish(env: &TestEnv, mut round: CleanRound) {
    while let Some(more) = env.node.cleaner().step(round, 1 << 20).0 {
        round = more;
    }
}

fn write(env: &TestEnv, key: &'static str, value: Option<&'static str>) {
    let write = Write {
        key: Bytes::from_static(key.as_bytes()),
        value: value.map(|value| Bytes::from_static(value.as_bytes())),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    wait(&env.node, env.table.write(write)).unwrap();
}

fn watch(env: &TestEnv, from: &From) -> Watch {
    Watch::new(std::slice::from_ref(&env.table), from, b"").unwrap()
}

/// Takes all available changes, as short strings.
fn changes(env: &TestEnv, watch: &mut Watch) -> Vec<String> {
    let mut changes = Vec::new();
    while watch.is_behind() {
        wait(&env.node, watch.wait()).unwrap();
        watch.read().unwrap();
        while let Some(change) = watch.take() {
            changes.push(match change {
                Change::Put(row) => String::from_utf8_lossy(&row.key).into_owned(),
                Change::Delete { key, .. } => format!("no {}", String::from_utf8_lossy(&key)),
                Change::Restart => "restart".to_owned(),
            });
        }
    }
    changes
}

#[test]
fn caught_up_watcher_resumes_after_tombstone_retention() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    write(&env, "a", Some("1"));
    let mut watcher = watch(&env, &From::Now);
    clock.advance(3 * DELETE_RETENTION_MS);
    let quiet = watcher.place();
    write(&env, "b", Some("1"));
    assert_eq!(changes(&env, &mut watcher), ["b"]);
    // Like a browser that has received only heartbeats.
    assert_eq!(changes(&env, &mut watch(&env, &From::Place(quiet))), ["b"]);
    // The cursor after a change is as recent as that change.
    clock.advance(3 * DELETE_RETENTION_MS);
    write(&env, "a", None);
    assert_eq!(changes(&env, &mut watcher), ["no a"]);
    let cursor = watcher.place();
    write(&env, "c", Some("1"));
    assert_eq!(changes(&env, &mut watch(&env, &From::Place(cursor))), ["c"]);
}

#[test]
fn watcher_restarts_once_if_tombstone_may_be_compacted() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    write(&env, "a", Some("1"));
    write(&env, "b", Some("1"));
    let mut watcher = watch(&env, &From::Current);
    assert_eq!(changes(&env, &mut watcher), ["a", "b"]);
    write(&env, "a", None);
    for _ in 0..3 {
        // Only sealed segments are compacted, so roll the log.
        (0..20).for_each(|_| write(&env, "c", Some("1")));
        while let Some(round) = env.node.cleaner().begin(&CLEANER) {
            finish(&env, round);
        }
        clock.advance(2 * DELETE_RETENTION_MS);
    }
    let received = changes(&env, &mut watcher);
    assert_eq!(
        (&*received[0], received.iter().filter(|it| *it == "restart").count()),
        ("restart", 1)
    );
    assert!(
        received.contains(&"b".to_owned()) && !received.iter().any(|it| it.ends_with('a')),
        "{received:?}"
    );
}

#[test]
fn watcher_does_not_miss_tombstone_during_slow_compaction() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    write(&env, "a", Some("1"));
    let mut watcher = watch(&env, &From::Current);
    assert_eq!(changes(&env, &mut watcher), ["a"]);
    write(&env, "a", None);
    (0..20).for_each(|_| write(&env, "c", Some("1")));
    let round = env.node.cleaner().begin(&CLEANER).unwrap();
    clock.advance(DELETE_RETENTION_MS / 2);
    let cursor = watcher.place();
    finish(&env, round);
    (0..20).for_each(|_| write(&env, "c", Some("1")));
    clock.advance(DELETE_RETENTION_MS * 3 / 4);
    while let Some(round) = env.node.cleaner().begin(&CLEANER) {
        finish(&env, round);
    }
    let received = changes(&env, &mut watch(&env, &From::Place(cursor)));
    assert!(["no a", "restart"].contains(&&*received[0]), "{received:?}");
}

#[test]
fn a_watcher_restarts_if_and_only_if_it_saw_records_that_are_lost() {
    let mut losses = 0;
    for seed in 0..20 {
        let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
        let mut env = TestEnv::start_indexed(&disk, &clock, CACHED, &[]);
        let mut cursors = vec![watch(&env, &From::Now).place()];
        for key in ["a", "b", "c"] {
            write(&env, key, Some("1"));
            cursors.push(watch(&env, &From::Now).place());
        }
        drop(env);
        disk.crash(CrashOptions::default());
        env = TestEnv::start_indexed(&disk, &clock, CACHED, &[]);
        let end = env.table.reader.end_offset();
        (0..4).for_each(|_| write(&env, "new", Some("1")));
        for cursor in cursors {
            let is_lost = cursor.offsets[0] > end;
            losses += usize::from(is_lost);
            let received = changes(&env, &mut watch(&env, &From::Place(cursor)));
            assert_eq!(received[0] == "restart", is_lost, "seed {seed}: {received:?}");
        }
    }
    assert!(losses > 0, "no power cut lost a record");
}

#[test]
fn a_cursor_of_an_earlier_release_resumes() {
    let env = TestEnv::start(&SimulatedDisk::new(1), &Arc::default());
    write(&env, "a", Some("1"));
    let cursor = WatchPlace {
        topic: env.table.partition.id.topic_id.as_u128() as u16,
        ..watch(&env, &From::Now).place()
    };
    write(&env, "b", Some("1"));
    assert_eq!(changes(&env, &mut watch(&env, &From::Place(cursor))), ["b"]);
}

#[test]
fn read_error_does_not_move_cursor_past_undelivered_changes() {
    let env = TestEnv::start(&SimulatedDisk::new(1), &Arc::default());
    let mut watcher = watch(&env, &From::Now);
    write(&env, "a", Some("1"));
    let (mut unreadable, too_large) = (BatchBuilder::new(Codec::Zstd), vec![0; env.table.max_decompressed]);
    unreadable.push(env.table.now_ms(), Some(b"b"), Some(&too_large), &[]);
    env.produce(&unreadable).unwrap();
    assert!(watcher.read().is_err());
    assert_eq!(watcher.place().offsets, [0]);
}
