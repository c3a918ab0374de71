//! Failures of the source cluster, the backup store and the target directory.

use std::num::NonZeroUsize;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use object_storage::Location;
use object_store::ObjectStoreExt;
use object_store::throttle::{ThrottleConfig, ThrottledStore};

use super::fixture::{Fixture, committed, record, rows};
use super::sim_cluster::{Step, TOMBSTONE_MS};
use crate::manifest::new_backup_id;
use crate::store::{heartbeat_path, manifest_path};
use crate::{Error, Store, Wanted, prune, take, verify};

impl Fixture {
    fn write(&self, topic: usize, values: std::ops::Range<u8>) {
        let mut state = self.cluster.0.borrow_mut();
        for value in values {
            state.now_ms += 1;
            state.put(topic, &[value], Some(&[value]));
        }
    }

    fn run_steps(&self, steps: &[Step]) -> i64 {
        let mut state = self.cluster.0.borrow_mut();
        steps.iter().for_each(|step| state.step(*step));
        state.now_ms
    }

    fn restored_values(&self, wanted: Wanted) -> Vec<u8> {
        let [log, ..] = self.restore(wanted).unwrap();
        log.iter().map(|batch| record(batch).value.unwrap()[0]).collect()
    }

    fn files(&self) -> Vec<String> {
        let mut files: Vec<_> = self.run(self.store.list_segment_sizes()).unwrap().into_keys().collect();
        files.sort();
        files
    }
}

fn until(ms: i64) -> Wanted {
    Wanted {
        until_ms: Some(ms),
        ..Wanted::default()
    }
}

/// Asserts that the restore to this time fails by default, and returns one that accepts the loss.
fn lossy(rig: &Fixture, ms: i64) -> Wanted {
    assert!(matches!(rig.restore(until(ms)), Err(Error::Inexact(_))));
    Wanted {
        accepts_loss: true,
        ..until(ms)
    }
}

#[test]
fn restore_to_a_time_after_the_last_backup_needs_consent() {
    let rig = Fixture::new();
    rig.write(0, 0..3);
    let taken_ms = rig.backup().unwrap().summary.taken_ms;
    assert_eq!(rig.restored_values(lossy(&rig, taken_ms + 1)), [0, 1, 2]);
}

#[test]
fn restore_to_a_time_does_not_end_silently_at_a_record_dated_ahead() {
    // A record from before the target time follows it, or it is newer than the backup.
    for (ahead_ms, following) in [(60_000, 2..4), (600_000, 2..2)] {
        let rig = Fixture::new();
        rig.backup().unwrap();
        rig.write(0, 0..1);
        rig.cluster.0.borrow_mut().now_ms += ahead_ms;
        rig.write(0, 1..2);
        rig.cluster.0.borrow_mut().now_ms -= ahead_ms;
        rig.write(0, following.clone());
        let until_ms = rig.run_steps(&[]);
        rig.backup().unwrap();
        assert_eq!(rig.restored_values(lossy(&rig, until_ms)), [0]);
        if !following.is_empty() {
            assert_eq!(rig.restored_values(until(until_ms + ahead_ms)), [0, 1, 2, 3]);
        }
    }
}

#[test]
fn incremental_backup_copies_only_new_records() {
    let rig = Fixture::new();
    rig.write(0, 0..20);
    let first = rig.backup().unwrap().summary;
    assert_eq!(rig.backup().unwrap().summary.new_bytes, 0);
    rig.write(0, 20..21);
    assert_eq!(rig.backup().unwrap().summary.new_bytes, first.bytes / 20);
    assert_eq!(rig.restored_values(Wanted::default()), Vec::from_iter(0..21));
}

#[test]
fn deleted_row_stays_deleted_after_tombstone_expires() {
    let rig = Fixture::new();
    rig.run_steps(&[Step::Write(0, 1, true), Step::Write(0, 2, true)]);
    rig.backup().unwrap();
    rig.run_steps(&[Step::Write(0, 1, false), Step::Write(0, 3, true), Step::Clean(0)]);
    rig.cluster.0.borrow_mut().now_ms += TOMBSTONE_MS;
    rig.run_steps(&[Step::Clean(0)]);
    rig.backup().unwrap();
    let keys: Vec<_> = rows(&rig.restore(Wanted::default()).unwrap()[2]).into_keys().collect();
    assert_eq!(keys, [&[2u8][..], &[3u8][..]]);
}

#[test]
fn point_in_time_restore_recovers_versions_compacted_later() {
    let rig = Fixture::new();
    let written_ms = rig.run_steps(&[Step::Write(0, 1, true)]);
    rig.backup().unwrap();
    let before_ms = rig.run_steps(&[Step::Write(0, 2, true)]);
    rig.run_steps(&[Step::Write(0, 1, true)]);
    let lost_ms = rig.run_steps(&[Step::Write(0, 3, true)]);
    rig.run_steps(&[Step::Write(0, 3, true), Step::Write(0, 0, true), Step::Clean(0)]);
    rig.backup().unwrap();
    let table = rows(&rig.restore(until(before_ms)).unwrap()[2]);
    assert_eq!(
        Vec::from_iter(table.into_values()),
        [written_ms, before_ms].map(|ms| ms.to_string())
    );
    assert!(matches!(rig.restore(until(lost_ms)), Err(Error::Compacted { partitions, .. }) if partitions == "left-0"));
    let accepted = Wanted {
        accepts_loss: true,
        ..until(lost_ms)
    };
    assert_eq!(rig.restore(accepted).unwrap()[2].len(), 3);
}

#[test]
fn point_in_time_restore_recovers_records_deleted_later() {
    let rig = Fixture::new();
    rig.write(0, 0..10);
    rig.backup().unwrap();
    rig.write(0, 10..12);
    let before_ms = rig.run_steps(&[]);
    rig.write(0, 12..14);
    rig.cluster.0.borrow_mut().logs[0].start = 7;
    rig.backup().unwrap();
    assert_eq!(rig.restored_values(Wanted::default()), Vec::from_iter(7..14));
    assert_eq!(rig.restored_values(until(before_ms)), Vec::from_iter(0..12));
    rig.write(0, 14..20);
    rig.cluster.0.borrow_mut().logs[0].start = 18;
    assert!(rig.backup().unwrap().notes[0].starts_with("a-0: records were deleted"));
    assert_eq!(rig.restored_values(Wanted::default()), [18, 19]);
}

#[test]
fn transaction_open_at_backup_gap_is_aborted() {
    // The gap holds producer 1's abort marker and `more` other records. The other producers' transactions continue
    // after it.
    for (producers, more, expected) in [
        (1, 0, &["next of 1", "last of 1"][..]),
        (2, 1, &["next of 1", "next of 2", "last of 1", "last of 2"]),
        // The gap has only one offset for a marker.
        (2, 0, &["next of 1", "last of 1", "last of 2"]),
    ] {
        let rig = Fixture::new();
        let write = |what: &str, sequence: i32, commits: bool| {
            let mut state = rig.cluster.0.borrow_mut();
            state.now_ms += 1;
            let now_ms = state.now_ms;
            for producer in 1..=producers {
                state.put_in_txn(0, (producer, sequence), format!("{what} of {producer}").as_bytes());
                if commits {
                    state.append_marker(0, producer, true, now_ms);
                }
            }
        };
        write("open", 0, false);
        rig.backup().unwrap();
        let now_ms = rig.run_steps(&[]);
        rig.cluster.0.borrow_mut().append_marker(0, 1, false, now_ms);
        rig.write(0, 0..more);
        let end = rig.cluster.0.borrow().end(0);
        rig.cluster.0.borrow_mut().logs[0].start = end;
        write("next", 1, true);
        write("last", 2, true);
        let moment_ms = rig.run_steps(&[]);
        rig.backup().unwrap();
        let ([log, ..], notes) = rig.restore_with_notes(lossy(&rig, moment_ms)).unwrap();
        assert_eq!(committed(&log), expected);
        assert!(log.is_sorted_by(|one, next| one.header.next_offset() <= next.header.base_offset));
        let is_warning =
            |note: &String| note.starts_with("a-0: transactions that were open at the first missing record");
        assert!(notes.iter().any(is_warning), "{notes:?}");
    }
}

#[test]
fn truncated_log_is_recopied_in_full() {
    for added in [1, 2, 5] {
        let rig = Fixture::new();
        rig.write(0, 0..5);
        rig.backup().unwrap();
        rig.cluster.0.borrow_mut().truncate(0, 3);
        rig.write(0, 100..100 + added);
        let between_ms = rig.run_steps(&[]);
        assert!(rig.backup().unwrap().notes[0].contains("log was truncated"));
        assert_eq!(
            rig.restored_values(Wanted::default()),
            Vec::from_iter((0..3).chain(100..100 + added))
        );
        assert_eq!(rig.restored_values(lossy(&rig, between_ms)), Vec::from_iter(0..5));
    }
}

#[test]
fn corrupt_file_is_reported_and_restore_leaves_no_directory() {
    let rig = Fixture::new();
    rig.write(0, 0..12);
    let id = rig.backup().unwrap().summary.id;
    let parent = tempfile::tempdir().unwrap();
    for path in rig.files().into_iter().chain([manifest_path(&id)]) {
        let location = &rig.store.location;
        let whole = rig
            .run(async { location.store.get(&location.below(&path)).await?.bytes().await })
            .unwrap();
        // Byte 7 is in the base offset, which the batch CRC does not cover.
        let flipped = [7, whole.len() - 3].map(|at| {
            let mut bytes = whole.to_vec();
            bytes[at] ^= 1;
            bytes
        });
        for bytes in flipped.into_iter().chain([whole[1..].to_vec()]) {
            rig.run(rig.store.put(&path, bytes)).unwrap();
            let error = rig
                .restore_into(&parent.path().join("new"), Wanted::default())
                .unwrap_err();
            assert!(error.to_string().contains(&path), "{error}");
            assert!(!parent.path().join("new").exists());
            let verified = rig.run(verify(&rig.store, vec![id.clone()], &|_, _| ())).unwrap();
            assert_eq!(verified.problems, [error.to_string()]);
        }
        rig.run(rig.store.put(&path, whole)).unwrap();
    }
    rig.run(rig.store.delete(&rig.files()[1])).unwrap();
    assert!(matches!(rig.restore(Wanted::default()), Err(Error::Missing(_))));
    assert!(rig.backup().unwrap().notes[0].contains("missing"));
    assert_eq!(rig.restored_values(Wanted::default()), Vec::from_iter(0..12));
}

#[test]
fn prune_deletes_nothing_while_backup_runs() {
    let rig = Fixture::new();
    rig.write(0, 0..10);
    rig.backup().unwrap();
    rig.cluster.0.borrow_mut().logs[0].start = 10;
    rig.backup().unwrap();
    let other = new_backup_id(0);
    rig.run(rig.store.put(&heartbeat_path(&other), "")).unwrap();
    let pruned = rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap();
    assert_eq!((pruned.waits_for, rig.files().len()), (Some(other.clone()), 2));
    rig.run(rig.store.delete(&heartbeat_path(&other))).unwrap();
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().backups.len(), 1);
    assert_eq!(rig.files(), Vec::<String>::new());
}

#[test]
fn concurrent_prunes_succeed_and_keep_newest_backup() {
    let rig = Fixture::new();
    rig.write(0, 0..10);
    rig.backup().unwrap();
    let mut location = rig.store.location.clone();
    let slow_reads = ThrottleConfig {
        wait_get_per_call: Duration::from_millis(100),
        ..ThrottleConfig::default()
    };
    location.store = Arc::new(ThrottledStore::new(location.store, slow_reads));
    let slow = Store::at(location);
    // Polled once: it has listed the first backup and waits to read its manifest.
    let mut overtaken = pin!(prune(&slow, NonZeroUsize::MIN));
    assert!(rig.run(async { overtaken.as_mut().now_or_never() }).is_none());

    rig.write(0, 10..20);
    rig.backup().unwrap();
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().backups.len(), 1);
    assert_eq!(rig.run(overtaken).unwrap().files, 0);
    assert_eq!(rig.restored_values(Wanted::default()), Vec::from_iter(0..20));
}

#[test]
fn verify_ignores_concurrently_pruned_backup() {
    let rig = Fixture::new();
    rig.write(0, 0..10);
    rig.backup().unwrap();
    rig.backup().unwrap();
    let ids = rig.run(rig.store.ids()).unwrap();
    rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap();
    let check = |ids: &[String]| rig.run(verify(&rig.store, ids.to_vec(), &|_, _| ())).unwrap();
    let verified = check(&ids);
    assert_eq!((&verified.backups[..], verified.problems.len()), (&ids[1..], 0));
    assert_eq!(check(&ids[..1]).problems.len(), 1, "nothing was left to verify");

    rig.run(rig.store.delete(&rig.files()[0])).unwrap();
    assert_eq!(check(&ids).problems.len(), 1, "the remaining backup lacks a file");
}

#[test]
fn restore_rejects_non_empty_directory() {
    let (rig, dir) = (Fixture::new(), tempfile::tempdir().unwrap());
    rig.backup().unwrap();
    std::fs::write(dir.path().join("notes"), "mine").unwrap();
    assert!(matches!(
        rig.restore_into(dir.path(), Wanted::default()),
        Err(Error::NotEmpty(_))
    ));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn prune_keeps_unrelated_files() {
    let (mut rig, dir) = (Fixture::new(), tempfile::tempdir().unwrap());
    rig.store = Store::at(Location::named_with(dir.path().to_str().unwrap(), []).unwrap());
    let folders = [0, 1].map(|turn| {
        rig.write(0, 10 * turn..10 * turn + 10);
        dir.path().join("segments").join(rig.backup().unwrap().summary.id)
    });
    rig.cluster.0.borrow_mut().logs[0].start = 20;
    rig.backup().unwrap();
    let others = ["notes", "a-0/00000000000000000000.log.bak", "a-0/mine.log"].map(|name| folders[0].join(name));
    let cut_off = folders[1].join("a-0/00000000000000000020.log#1");
    for file in others.iter().chain([&cut_off]) {
        std::fs::write(file, "mine").unwrap();
    }
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().files, 4);
    assert!(others.iter().all(|file| file.exists()) && !folders[1].exists());
}

#[test]
fn prune_fails_if_newest_backup_is_missing_a_file() {
    let rig = Fixture::new();
    rig.write(0, 0..10);
    rig.backup().unwrap();
    rig.run(take(&rig.cluster, &rig.store, true, &|_, _| ())).unwrap();
    rig.run(rig.store.delete(&rig.files()[3])).unwrap();
    let pruned = rig.run(prune(&rig.store, NonZeroUsize::MIN));
    assert!(matches!(pruned, Err(Error::Missing(_))), "{pruned:?}");
    assert_eq!((rig.run(rig.store.ids()).unwrap().len(), rig.files().len()), (2, 3));
    rig.backup().unwrap();
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().backups.len(), 2);
    assert_eq!(rig.restored_values(Wanted::default()), Vec::from_iter(0..10));
}

#[test]
fn topic_is_backed_up_despite_stale_broker_metadata() {
    let rig = Fixture::new();
    rig.write(0, 0..3);
    rig.cluster.0.borrow_mut().stale_lookups = 4;
    rig.backup().unwrap();
    assert_eq!(rig.restored_values(Wanted::default()), [0, 1, 2]);
}

#[test]
fn backup_warns_about_disappeared_topic() {
    let rig = Fixture::new();
    assert_eq!(rig.backup().unwrap().notes, Vec::<String>::new());
    rig.run_steps(&[Step::Hide]);
    assert!(rig.backup().unwrap().notes[0].starts_with("a: in the previous backup but not in this one"));

    // Hide the topic after the first round has listed it, but before its end offset is known.
    let rig = Fixture::new();
    let meanwhile = std::iter::repeat_n(Vec::new(), 15).chain([vec![Step::Hide]]);
    rig.cluster.0.borrow_mut().interleaved = meanwhile.collect();
    rig.cluster.0.borrow_mut().stale_lookups = 4;
    assert_eq!(
        rig.backup().unwrap().notes,
        ["a: deleted during the backup, and not included"]
    );
}

#[test]
fn restore_reports_records_deleted_before_first_backup() {
    let (rig, dir) = (Fixture::new(), tempfile::tempdir().unwrap());
    rig.write(0, 0..10);
    let before_ms = rig.run_steps(&[]);
    rig.cluster.0.borrow_mut().logs[0].start = 7;
    rig.backup().unwrap();
    let notes = rig.restore_into(dir.path(), lossy(&rig, before_ms)).unwrap().notes;
    assert!(
        notes[0].starts_with("a-0: records from before that time may be missing"),
        "{notes:?}"
    );
}

#[test]
fn rejects_path_traversal_in_manifest() {
    let rig = Fixture::new();
    rig.write(0, 0..3);
    let id = rig.backup().unwrap().summary.id;
    let sound = rig.run(rig.store.manifest(&id)).unwrap();
    for name in ["..", "../a", "/a", "a/b", ""] {
        let (mut of_topic, mut of_writer) = (sound.clone(), sound.clone());
        of_topic.topics[0].name = name.to_owned();
        of_writer.topics[0].partitions[0].pieces[0].by = name.to_owned();
        for manifest in [of_topic, of_writer] {
            rig.run(rig.store.put(&manifest_path(&id), manifest.encode())).unwrap();
            assert!(
                matches!(rig.restore(Wanted::default()), Err(Error::Damaged { .. })),
                "{name}"
            );
        }
    }
}
