//! Simulates concurrent writers that are interleaved, paused and killed at every object store operation.
//!
//! `WEIR_SEEDS=1000` runs more seeds, `WEIR_SEED=7` one.

mod catalog_schema;
mod foreign_writers;
mod store;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use apache_avro::types::Value;
use futures_util::FutureExt;
use object_storage::object_store::ObjectStore;
use object_storage::object_store::memory::InMemory;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// The log's end offset. Each commit appends one record.
const END: i64 = 24;

fn location(store: Arc<dyn ObjectStore>) -> Location {
    let mut place = Location::named("/lake/events").unwrap();
    place.store = store;
    place
}

fn run_now<T>(work: impl Future<Output = Result<T>>) -> T {
    work.now_or_never().unwrap().unwrap()
}

/// Mimics an appender. Each data file contains only its offset.
async fn write(place: Location, keep: NonZeroUsize) -> Result<()> {
    loop {
        let mut table = Table::open(place.clone(), keep).await?;
        table.update_version_hint().await?;
        let mut next = table.checkpoint()?.map_or(0, |it| it.offsets[0]);
        loop {
            if next == END {
                return Ok(());
            }
            let file = DataFile {
                bytes: next.to_string().into(),
                records: 1,
                statistics: Vec::new(),
                rows_with_rest: 0,
                opaque_rows: 0,
                misfit: None,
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
            table.update_version_hint().await?;
            table.clean_up().await?;
        }
    }
}

/// The offsets in a snapshot's files.
async fn offsets(table: &Table, snapshot: &Snapshot) -> Result<Vec<i64>> {
    let mut found = Vec::new();
    for listed in table.manifests(snapshot).await? {
        let manifest = table.read_metadata_file(&listed.path).await?;
        for entry in avro::read("", &manifest)? {
            let Some((_, Value::Record(file))) = entry?.pop() else {
                panic!("no file")
            };
            let Value::String(path) = &file[1].1 else {
                panic!("no path")
            };
            let rows = table.root.store.get(&table.path(DATA, names::file_name(path))).await?;
            found.push(str::from_utf8(&rows.bytes().await?).unwrap().parse().unwrap());
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Checks that each snapshot of the latest version has every offset below its checkpoint exactly once.
fn check(place: &Location, keep: NonZeroUsize) -> Table {
    let table = run_now(Table::open(place.clone(), keep));
    for snapshot in &table.metadata.snapshots {
        let end = Checkpoint::from_properties(&snapshot.summary).unwrap().unwrap().offsets[0];
        assert_eq!(run_now(offsets(&table, snapshot)), Vec::from_iter(0..end));
    }
    table
}

fn simulate(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (memory, keep) = (
        Arc::new(InMemory::new()),
        NonZeroUsize::new(random.random_range(1..4)).unwrap(),
    );
    let (plain, in_turns) = (
        location(memory.clone()),
        location(Arc::new(store::YieldingStore(memory))),
    );
    let start = || Box::pin(write(in_turns.clone(), keep)) as Pin<Box<dyn Future<Output = Result<()>>>>;
    let (mut writers, mut seen) = (vec![start(), start(), start()], (0, None));
    while !writers.is_empty() {
        let who = random.random_range(0..writers.len());
        // Occasionally run one writer for so long that the others' base versions are deleted.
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
        let table = run_now(Table::open(plain.clone(), keep));
        let newest = (
            table.version,
            table.metadata.current_snapshot().map(|it| it.snapshot_id),
        );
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
    assert_eq!(run_now(table.read_metadata_file(VERSION_HINT_FILE)), END.to_string());
    run_now(table.clean_up());
    // Versions, lists, the hint, and manifests.
    assert!(run_now(table.metadata_files()).len() <= 2 * keep.get() + 2 + 6);
}

#[test]
fn concurrent_writers_commit_each_record_exactly_once() {
    let number = |name: &str| std::env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    let seeds = number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(2), |one| one..one + 1);
    for seed in seeds {
        println!("WEIR_SEED={seed}");
        simulate(seed);
    }
}

#[test]
fn stale_writer_cannot_commit_by_recreating_deleted_version() {
    let (place, keep) = (location(Arc::new(InMemory::new())), NonZeroUsize::MIN);
    let mut late = run_now(Table::open(place.clone(), keep));
    run_now(write(place.clone(), keep));
    let schema = late.schema().unwrap();
    let commit = Commit {
        schema: &schema,
        file: &crate::rows::write(&schema, &[]).unwrap(),
        checkpoint: &check(&place, keep).checkpoint().unwrap().unwrap(),
        now_ms: 0,
    };
    assert!(!run_now(late.commit(&commit)));
    // Clean up as if the stale writer's listing had missed the later versions.
    run_now(late.clean_up());
    assert_eq!(check(&place, keep).version, END as u64);
}

#[test]
fn manifest_merging_keeps_count_low_over_a_year() {
    let (mut manifests, mut written, commits) = (Vec::new(), 0, 365 * 24);
    for _ in 0..commits {
        let existing: i32 = manifest_list::take_manifests_to_merge(&mut manifests)
            .iter()
            .map(ManifestFile::live_files)
            .sum();
        written += 1 + existing;
        manifests.push(ManifestFile {
            path: CommitAttempt {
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
            partitions: avro::union_null(),
        });
    }
    assert_eq!(manifests.iter().map(ManifestFile::live_files).sum::<i32>(), 8760);
    assert_eq!(manifests.len(), 8 + 7 + 6);
    assert!(written <= 4 * commits);
}
