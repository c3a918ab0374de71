//! Watchers, while time goes by.

use std::sync::Arc;

use bytes::Bytes;
use model::{Change, From, WatchPlace};
use node::{CleanRound, CleanerSettings};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;

use super::life::{CACHED, KEPT_MS, Life, TestClock, wait};
use crate::{OnlyIf, Watch, Write};

const SETTINGS: CleanerSettings = CleanerSettings {
    map_bytes: 1 << 20,
    load_factor: 0.9,
    io_bytes: 64 << 10,
    max_decompressed: 1 << 20,
    secret: (1, 2),
};

fn finish(life: &Life, mut round: CleanRound) {
    while let Some(more) = life.node.cleaner().step(round, 1 << 20).0 {
        round = more;
    }
}

fn write(life: &Life, key: &'static str, value: Option<&'static str>) {
    let write = Write {
        key: Bytes::from_static(key.as_bytes()),
        value: value.map(|value| Bytes::from_static(value.as_bytes())),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    wait(&life.node, life.table.write(write)).unwrap();
}

fn watch(life: &Life, from: &From) -> Watch {
    Watch::new(std::slice::from_ref(&life.table), from, b"").unwrap()
}

/// All that the watcher is told by now, in short.
fn told(life: &Life, watch: &mut Watch) -> Vec<String> {
    let mut told = Vec::new();
    while watch.is_behind() {
        wait(&life.node, watch.wait()).unwrap();
        watch.read().unwrap();
        while let Some(change) = watch.take() {
            told.push(match change {
                Change::Put(row) => String::from_utf8_lossy(&row.key).into_owned(),
                Change::Delete { key, .. } => format!("no {}", String::from_utf8_lossy(&key)),
                Change::Restart => "restart".to_owned(),
            });
        }
    }
    told
}

#[test]
fn who_has_seen_all_hears_what_comes_however_late_that_is() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    write(&life, "a", Some("1"));
    let mut watcher = watch(&life, &From::Now);
    clock.pass(3 * KEPT_MS);
    let quiet = watcher.place();
    write(&life, "b", Some("1"));
    assert_eq!(told(&life, &mut watcher), ["b"]);
    // As a browser that has heard nothing but that somebody is there.
    assert_eq!(told(&life, &mut watch(&life, &From::Place(quiet))), ["b"]);
    // Ids of changes are as young as these.
    clock.pass(3 * KEPT_MS);
    write(&life, "a", None);
    assert_eq!(told(&life, &mut watcher), ["no a"]);
    let place = watcher.place();
    write(&life, "c", Some("1"));
    assert_eq!(told(&life, &mut watch(&life, &From::Place(place))), ["c"]);
}

#[test]
fn who_may_have_missed_a_deletion_begins_anew_once() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    write(&life, "a", Some("1"));
    write(&life, "b", Some("1"));
    let mut watcher = watch(&life, &From::Current);
    assert_eq!(told(&life, &mut watcher), ["a", "b"]);
    write(&life, "a", None);
    for _ in 0..3 {
        // A segment is cleaned when there is another one behind it.
        (0..20).for_each(|_| write(&life, "c", Some("1")));
        while let Some(round) = life.node.cleaner().begin(&SETTINGS) {
            finish(&life, round);
        }
        clock.pass(2 * KEPT_MS);
    }
    let told = told(&life, &mut watcher);
    assert_eq!(
        (&*told[0], told.iter().filter(|it| *it == "restart").count()),
        ("restart", 1)
    );
    assert!(
        told.contains(&"b".to_owned()) && !told.iter().any(|it| it.ends_with('a')),
        "{told:?}"
    );
}

#[test]
fn a_deletion_that_a_long_round_of_the_cleaner_has_found_is_not_missed() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    write(&life, "a", Some("1"));
    let mut watcher = watch(&life, &From::Current);
    assert_eq!(told(&life, &mut watcher), ["a"]);
    write(&life, "a", None);
    (0..20).for_each(|_| write(&life, "c", Some("1")));
    let round = life.node.cleaner().begin(&SETTINGS).unwrap();
    clock.pass(KEPT_MS / 2);
    let place = watcher.place();
    finish(&life, round);
    (0..20).for_each(|_| write(&life, "c", Some("1")));
    clock.pass(KEPT_MS * 3 / 4);
    while let Some(round) = life.node.cleaner().begin(&SETTINGS) {
        finish(&life, round);
    }
    let told = told(&life, &mut watch(&life, &From::Place(place)));
    assert!(["no a", "restart"].contains(&&*told[0]), "{told:?}");
}

#[test]
fn a_watcher_restarts_if_and_only_if_it_saw_records_that_are_lost() {
    let mut losses = 0;
    for seed in 0..20 {
        let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
        let mut life = Life::start_indexed(&disk, &clock, CACHED, &[]);
        let mut places = vec![watch(&life, &From::Now).place()];
        for key in ["a", "b", "c"] {
            write(&life, key, Some("1"));
            places.push(watch(&life, &From::Now).place());
        }
        drop(life);
        disk.crash(CrashOptions::default());
        life = Life::start_indexed(&disk, &clock, CACHED, &[]);
        let end = life.table.reader.end_offset();
        (0..4).for_each(|_| write(&life, "new", Some("1")));
        for place in places {
            let is_lost = place.offsets[0] > end;
            losses += usize::from(is_lost);
            let told = told(&life, &mut watch(&life, &From::Place(place)));
            assert_eq!(told[0] == "restart", is_lost, "seed {seed}: {told:?}");
        }
    }
    assert!(losses > 0, "no power cut lost a record");
}

#[test]
fn a_cursor_of_an_earlier_release_resumes() {
    let life = Life::start(&SimulatedDisk::new(1), &Arc::default());
    write(&life, "a", Some("1"));
    let place = WatchPlace {
        topic: life.table.partition.id.topic_id.as_u128() as u16,
        ..watch(&life, &From::Now).place()
    };
    write(&life, "b", Some("1"));
    assert_eq!(told(&life, &mut watch(&life, &From::Place(place))), ["b"]);
}
