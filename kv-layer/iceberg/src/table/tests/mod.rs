//! Writers that take turns, stand still and are killed, at each step of a store.
//!
//! `WEIR_SEEDS=1000` runs more seeds, `WEIR_SEED=7` one.

mod columns;
mod others;
mod store;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use apache_avro::types::Value;
use futures_util::FutureExt;
use objects::object_store::ObjectStore;
use objects::object_store::memory::InMemory;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// The offsets of the log. A commit takes one.
const END: i64 = 24;

fn place(store: Arc<dyn ObjectStore>) -> Location {
    let mut place = Location::named("/lake/events").unwrap();
    place.store = store;
    place
}

fn at_once<T>(work: impl Future<Output = Result<T>>) -> T {
    work.now_or_never().unwrap().unwrap()
}

/// What an appender does. A file has only its offset.
async fn write(place: Location, keep: NonZeroUsize) -> Result<()> {
    loop {
        let mut table = Table::open(place.clone(), keep).await?;
        table.announce().await?;
        let mut next = table.checkpoint()?.map_or(0, |it| it.offsets[0]);
        loop {
            if next == END {
                return Ok(());
            }
            let file = DataFile {
                bytes: next.to_string().into(),
                records: 1,
                statistics: Vec::new(),
                misfits: 0,
                opaque: 0,
            };
            next += 1;
            let checkpoint = Checkpoint {
                topic: "events".to_owned(),
                topic_id: "1".to_owned(),
                offsets: vec![next],
            };
            let commit = Commit {
                schema: &table.schema()?,
                file: &file,
                checkpoint: &checkpoint,
                now_ms: 0,
            };
            if !table.commit(&commit).await? {
                break;
            }
            table.announce().await?;
            table.tidy().await?;
        }
    }
}

/// The offsets in a snapshot's files.
async fn offsets(table: &Table, snapshot: &Snapshot) -> Result<Vec<i64>> {
    let mut found = Vec::new();
    for listed in table.manifests(snapshot).await? {
        let manifest = table.get(&listed.path).await?;
        for entry in avro::read("", &manifest)? {
            let Some((_, Value::Record(file))) = entry?.pop() else {
                panic!("no file")
            };
            let Value::String(path) = &file[1].1 else {
                panic!("no path")
            };
            let rows = table.place.store.get(&table.path(DATA, names::last_part(path))).await?;
            found.push(str::from_utf8(&rows.bytes().await?).unwrap().parse().unwrap());
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Each snapshot of the newest version has the offsets that it names, once.
fn check(place: &Location, keep: NonZeroUsize) -> Table {
    let table = at_once(Table::open(place.clone(), keep));
    for snapshot in &table.metadata.snapshots {
        let end = Checkpoint::of(&snapshot.summary).unwrap().unwrap().offsets[0];
        assert_eq!(at_once(offsets(&table, snapshot)), Vec::from_iter(0..end));
    }
    table
}

fn play(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (memory, keep) = (
        Arc::new(InMemory::new()),
        NonZeroUsize::new(random.random_range(1..4)).unwrap(),
    );
    let (plain, in_turns) = (place(memory.clone()), place(Arc::new(store::InTurns(memory))));
    let start = || Box::pin(write(in_turns.clone(), keep)) as Pin<Box<dyn Future<Output = Result<()>>>>;
    let (mut writers, mut seen) = (vec![start(), start(), start()], (0, None));
    while !writers.is_empty() {
        let who = random.random_range(0..writers.len());
        // In a long turn the others fall behind by more than is kept.
        let longest = if random.random_ratio(1, 10) { 200 } else { 12 };
        let mut steps = 0..random.random_range(1..longest);
        match steps.find_map(
            |_| match writers[who].as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                std::task::Poll::Ready(ended) => Some(ended),
                std::task::Poll::Pending => None,
            },
        ) {
            Some(Ok(())) => drop(writers.remove(who)),
            Some(Err(Error::Contended(_))) => writers[who] = start(),
            Some(Err(problem)) => panic!("{problem}"),
            None if random.random_ratio(1, 15) => writers[who] = start(),
            None => {}
        }
        let table = at_once(Table::open(plain.clone(), keep));
        let newest = (table.version, table.metadata.current().map(|it| it.snapshot_id));
        if newest != seen {
            assert!(newest.0 > seen.0, "a version was replaced or taken back");
            check(&plain, keep);
            seen = newest;
        }
    }
    let table = check(&plain, keep);
    assert_eq!(
        (table.version, table.metadata.snapshots.len()),
        (END as u64, keep.get())
    );
    assert_eq!(at_once(table.get(HINT)), END.to_string());
    at_once(table.tidy());
    // Versions, lists, the hint, and manifests.
    assert!(at_once(table.metadata_files()).len() <= 2 * keep.get() + 2 + 6);
}

#[test]
fn each_record_is_in_the_table_once() {
    let number = |name: &str| std::env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    let seeds = number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(2), |one| one..one + 1);
    for seed in seeds {
        println!("WEIR_SEED={seed}");
        play(seed);
    }
}

#[test]
fn a_writer_that_stood_still_does_not_count_a_version_that_was_deleted() {
    let (place, keep) = (place(Arc::new(InMemory::new())), NonZeroUsize::MIN);
    let mut late = at_once(Table::open(place.clone(), keep));
    at_once(write(place.clone(), keep));
    let schema = late.schema().unwrap();
    let commit = Commit {
        schema: &schema,
        file: &crate::rows::write(&schema, &[]).unwrap(),
        checkpoint: &check(&place, keep).checkpoint().unwrap().unwrap(),
        now_ms: 0,
    };
    assert!(!at_once(late.commit(&commit)));
    // As if its listing had missed the later ones.
    at_once(late.tidy());
    assert_eq!(check(&place, keep).version, END as u64);
}

#[test]
fn a_year_of_commits_has_few_manifests() {
    let (mut manifests, mut written, commits) = (Vec::new(), 0, 365 * 24);
    for _ in 0..commits {
        let existing: i32 = manifest_list::take_merged(&mut manifests)
            .iter()
            .map(ManifestFile::live_files)
            .sum();
        written += 1 + existing;
        manifests.push(ManifestFile {
            path: Attempt {
                version: 1,
                id: Uuid::nil(),
            }
            .file("manifest.avro"),
            length: 0,
            spec: 0,
            content: 0,
            sequence: 0,
            min_sequence: 0,
            snapshot: 0,
            files: [1, existing, 0],
            rows: [0; 3],
            partitions: avro::none(),
        });
    }
    assert_eq!(manifests.iter().map(ManifestFile::live_files).sum::<i32>(), 8760);
    assert_eq!(manifests.len(), 8 + 7 + 6);
    assert!(written <= 4 * commits);
}
