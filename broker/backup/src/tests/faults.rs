//! What can happen to a source, a place and a directory.

use std::num::NonZeroUsize;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use object_store::ObjectStoreExt;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use objects::Location;

use super::rig::{Rig, committed, record, rows};
use super::world::{Step, TOMBSTONE_MS};
use crate::manifest::new_id;
use crate::store::{manifest_path, running_path};
use crate::{Error, Store, Wanted, prune, take, verify};

impl Rig {
    fn write(&self, topic: usize, values: std::ops::Range<u8>) {
        let mut state = self.world.0.borrow_mut();
        for value in values {
            state.now_ms += 1;
            state.put(topic, &[value], Some(&[value]));
        }
    }

    fn steps(&self, steps: &[Step]) -> i64 {
        let mut state = self.world.0.borrow_mut();
        steps.iter().for_each(|step| state.step(*step));
        state.now_ms
    }

    fn values(&self, wanted: Wanted) -> Vec<u8> {
        let [log, ..] = self.restore(wanted).unwrap();
        log.iter().map(|batch| record(batch).value.unwrap()[0]).collect()
    }

    fn files(&self) -> Vec<String> {
        let mut files: Vec<_> = self.run(self.store.sizes()).unwrap().0.into_keys().collect();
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

#[test]
fn only_what_is_new_is_copied() {
    let rig = Rig::new();
    rig.write(0, 0..20);
    let first = rig.take().unwrap().summary;
    assert_eq!(rig.take().unwrap().summary.new_bytes, 0);
    rig.write(0, 20..21);
    assert_eq!(rig.take().unwrap().summary.new_bytes, first.bytes / 20);
    assert_eq!(rig.values(Wanted::default()), Vec::from_iter(0..21));
}

#[test]
fn a_row_whose_tombstone_has_vanished_does_not_come_back() {
    let rig = Rig::new();
    rig.steps(&[Step::Write(0, 1, true), Step::Write(0, 2, true)]);
    rig.take().unwrap();
    rig.steps(&[Step::Write(0, 1, false), Step::Write(0, 3, true), Step::Clean(0)]);
    rig.world.0.borrow_mut().now_ms += TOMBSTONE_MS;
    rig.steps(&[Step::Clean(0)]);
    rig.take().unwrap();
    let keys: Vec<_> = rows(&rig.restore(Wanted::default()).unwrap()[2]).into_keys().collect();
    assert_eq!(keys, [&[2u8][..], &[3u8][..]]);
}

#[test]
fn a_moment_has_the_versions_that_were_compacted_away_since() {
    let rig = Rig::new();
    let written_ms = rig.steps(&[Step::Write(0, 1, true)]);
    rig.take().unwrap();
    let before_ms = rig.steps(&[Step::Write(0, 2, true)]);
    rig.steps(&[Step::Write(0, 1, true)]);
    let lost_ms = rig.steps(&[Step::Write(0, 3, true)]);
    rig.steps(&[Step::Write(0, 3, true), Step::Write(0, 0, true), Step::Clean(0)]);
    rig.take().unwrap();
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
fn deleted_records_are_in_the_moments_before() {
    let rig = Rig::new();
    rig.write(0, 0..10);
    rig.take().unwrap();
    rig.write(0, 10..12);
    let before_ms = rig.steps(&[]);
    rig.write(0, 12..14);
    rig.world.0.borrow_mut().logs[0].start = 7;
    rig.take().unwrap();
    assert_eq!(rig.values(Wanted::default()), Vec::from_iter(7..14));
    assert_eq!(rig.values(until(before_ms)), Vec::from_iter(0..12));
    rig.write(0, 14..20);
    rig.world.0.borrow_mut().logs[0].start = 18;
    assert!(rig.take().unwrap().notes[0].starts_with("a-0: records were deleted"));
    assert_eq!(rig.values(Wanted::default()), [18, 19]);
}

#[test]
fn no_later_commit_counts_for_a_transaction_whose_end_no_backup_has() {
    // The gap has the abort of producer 1, and so many records more; the other producers' transactions go on behind it.
    for (producers, more, expected) in [
        (1, 0, &["next of 1", "last of 1"][..]),
        (2, 1, &["next of 1", "next of 2", "last of 1", "last of 2"]),
        // It has room for one marker.
        (2, 0, &["next of 1", "last of 1", "last of 2"]),
    ] {
        let rig = Rig::new();
        let write = |what: &str, sequence: i32, commits: bool| {
            let mut state = rig.world.0.borrow_mut();
            state.now_ms += 1;
            let now_ms = state.now_ms;
            for producer in 1..=producers {
                state.put_as(0, (producer, sequence), format!("{what} of {producer}").as_bytes());
                if commits {
                    state.mark(0, producer, true, now_ms);
                }
            }
        };
        write("open", 0, false);
        rig.take().unwrap();
        let now_ms = rig.steps(&[]);
        rig.world.0.borrow_mut().mark(0, 1, false, now_ms);
        rig.write(0, 0..more);
        let end = rig.world.0.borrow().end(0);
        rig.world.0.borrow_mut().logs[0].start = end;
        write("next", 1, true);
        write("last", 2, true);
        let moment_ms = rig.steps(&[]);
        rig.take().unwrap();
        let ([log, ..], notes) = rig.restore_with_notes(until(moment_ms)).unwrap();
        assert_eq!(committed(&log), expected);
        assert!(log.is_sorted_by(|one, next| one.header.next_offset() <= next.header.base_offset));
        let is_told = |note: &String| note.starts_with("a-0: transactions that were open at the first missing record");
        assert!(notes.iter().any(is_told), "{notes:?}");
    }
}

#[test]
fn a_log_that_was_cut_back_is_not_joined_to_what_it_was() {
    for added in [1, 2, 5] {
        let rig = Rig::new();
        rig.write(0, 0..5);
        rig.take().unwrap();
        rig.world.0.borrow_mut().cut_back(0, 3);
        rig.write(0, 100..100 + added);
        let between_ms = rig.steps(&[]);
        assert!(rig.take().unwrap().notes[0].contains("log was truncated"));
        assert_eq!(
            rig.values(Wanted::default()),
            Vec::from_iter((0..3).chain(100..100 + added))
        );
        assert_eq!(rig.values(until(between_ms)), Vec::from_iter(0..5));
    }
}

#[test]
fn any_damaged_file_is_named_and_leaves_no_directory() {
    let rig = Rig::new();
    rig.write(0, 0..12);
    let id = rig.take().unwrap().summary.id;
    let parent = tempfile::tempdir().unwrap();
    for path in rig.files().into_iter().chain([manifest_path(&id)]) {
        let place = &rig.store.place;
        let whole = rig
            .run(async { place.store.get(&place.below(&path)).await?.bytes().await })
            .unwrap();
        // The first is of an offset, which no batch's own checksum covers.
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
    assert!(rig.take().unwrap().notes[0].contains("missing"));
    assert_eq!(rig.values(Wanted::default()), Vec::from_iter(0..12));
}

#[test]
fn nothing_is_pruned_beside_a_backup_that_runs() {
    let rig = Rig::new();
    rig.write(0, 0..10);
    rig.take().unwrap();
    rig.world.0.borrow_mut().logs[0].start = 10;
    rig.take().unwrap();
    let other = new_id(0);
    rig.run(rig.store.put(&running_path(&other), "")).unwrap();
    let pruned = rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap();
    assert_eq!((pruned.waits_for, rig.files().len()), (Some(other.clone()), 2));
    rig.run(rig.store.delete(&running_path(&other))).unwrap();
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().backups.len(), 1);
    assert_eq!(rig.files(), Vec::<String>::new());
}

#[test]
fn a_prune_that_another_overtakes_succeeds_and_keeps_the_newest_backup() {
    let rig = Rig::new();
    rig.write(0, 0..10);
    rig.take().unwrap();
    let mut place = rig.store.place.clone();
    let slow_reads = ThrottleConfig {
        wait_get_per_call: Duration::from_millis(100),
        ..ThrottleConfig::default()
    };
    place.store = Arc::new(ThrottledStore::new(place.store, slow_reads));
    let slow = Store::at(place);
    // Polled once: it has listed the first backup and waits to read its manifest.
    let mut overtaken = pin!(prune(&slow, NonZeroUsize::MIN));
    assert!(rig.run(async { overtaken.as_mut().now_or_never() }).is_none());

    rig.write(0, 10..20);
    rig.take().unwrap();
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().backups.len(), 1);
    assert_eq!(rig.run(overtaken).unwrap().files, 0);
    assert_eq!(rig.values(Wanted::default()), Vec::from_iter(0..20));
}

#[test]
fn a_backup_that_is_pruned_during_verification_is_not_reported_as_corrupt() {
    let rig = Rig::new();
    rig.write(0, 0..10);
    rig.take().unwrap();
    rig.take().unwrap();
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
fn a_directory_with_anything_in_it_is_left_alone() {
    let (rig, dir) = (Rig::new(), tempfile::tempdir().unwrap());
    rig.take().unwrap();
    std::fs::write(dir.path().join("notes"), "mine").unwrap();
    assert!(matches!(
        rig.restore_into(dir.path(), Wanted::default()),
        Err(Error::NotEmpty(_))
    ));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn pruning_leaves_what_is_not_its_own() {
    let (mut rig, dir) = (Rig::new(), tempfile::tempdir().unwrap());
    rig.store = Store::at(Location::named_with(dir.path().to_str().unwrap(), []).unwrap());
    let folders = [0, 1].map(|turn| {
        rig.write(0, 10 * turn..10 * turn + 10);
        dir.path().join("segments").join(rig.take().unwrap().summary.id)
    });
    rig.world.0.borrow_mut().logs[0].start = 20;
    rig.take().unwrap();
    let others = ["notes", "a-0/00000000000000000000.log.bak", "a-0/mine.log"].map(|name| folders[0].join(name));
    let cut_off = folders[1].join("a-0/00000000000000000020.log#1");
    for file in others.iter().chain([&cut_off]) {
        std::fs::write(file, "mine").unwrap();
    }
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().files, 4);
    assert!(others.iter().all(|file| file.exists()) && !folders[1].exists());
}

#[test]
fn no_backup_is_pruned_for_one_that_lacks_a_file() {
    let rig = Rig::new();
    rig.write(0, 0..10);
    rig.take().unwrap();
    rig.run(take(&rig.world, &rig.store, true, &|_, _| ())).unwrap();
    rig.run(rig.store.delete(&rig.files()[3])).unwrap();
    let pruned = rig.run(prune(&rig.store, NonZeroUsize::MIN));
    assert!(matches!(pruned, Err(Error::Missing(_))), "{pruned:?}");
    assert_eq!((rig.run(rig.store.ids()).unwrap().len(), rig.files().len()), (2, 3));
    rig.take().unwrap();
    assert_eq!(rig.run(prune(&rig.store, NonZeroUsize::MIN)).unwrap().backups.len(), 2);
    assert_eq!(rig.values(Wanted::default()), Vec::from_iter(0..10));
}

#[test]
fn a_topic_that_a_broker_did_not_know_is_not_taken_for_empty() {
    let rig = Rig::new();
    rig.write(0, 0..3);
    rig.world.0.borrow_mut().lagging = 4;
    rig.take().unwrap();
    assert_eq!(rig.values(Wanted::default()), [0, 1, 2]);
}

#[test]
fn a_topic_that_is_seen_no_more_is_named() {
    let rig = Rig::new();
    assert_eq!(rig.take().unwrap().notes, Vec::<String>::new());
    rig.steps(&[Step::Hide]);
    assert!(rig.take().unwrap().notes[0].starts_with("a: in the previous backup but not in this one"));

    // After the first round has listed it, and before that has its end.
    let rig = Rig::new();
    let meanwhile = std::iter::repeat_n(Vec::new(), 15).chain([vec![Step::Hide]]);
    rig.world.0.borrow_mut().meanwhile = meanwhile.collect();
    rig.world.0.borrow_mut().lagging = 4;
    assert_eq!(
        rig.take().unwrap().notes,
        ["a: deleted during the backup, and not included"]
    );
}

#[test]
fn a_moment_tells_of_records_that_were_deleted_before_the_first_backup() {
    let (rig, dir) = (Rig::new(), tempfile::tempdir().unwrap());
    rig.write(0, 0..10);
    let before_ms = rig.steps(&[]);
    rig.world.0.borrow_mut().logs[0].start = 7;
    rig.take().unwrap();
    let notes = rig.restore_into(dir.path(), until(before_ms)).unwrap().notes;
    assert!(
        notes[0].starts_with("a-0: records from before that time may be missing"),
        "{notes:?}"
    );
}

#[test]
fn no_name_in_a_manifest_leads_out_of_its_folder() {
    let rig = Rig::new();
    rig.write(0, 0..3);
    let id = rig.take().unwrap().summary.id;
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
