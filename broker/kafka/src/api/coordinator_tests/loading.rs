//! Loading a coordinator from its checkpoint and the log tail.

use std::time::Instant;

use kafka_protocol::messages::OffsetDeleteRequest;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use node::CleanerSettings;
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Keep};
use storage::disk::{Disk, read_file, replace_file};
use storage::record_batch::{BatchBuilder, BatchError, BatchHeader, ProducedBatch};
use weir_coordinator::coordinator::test_support::{
    CHECKPOINT_FILE, checkpoint_offset, load, partition, write_checkpoint,
};
use weir_metrics::{Collector, TextWriter};

use super::harness::{GROUP, Harness, PARTITIONS, TOPIC, commit_request, group_id, topic_name};

const POWER_CUT: CrashOptions = CrashOptions {
    data: Keep::Nothing,
    names: Keep::Nothing,
};

fn commit_some(harness: &Harness, from: i64, count: i64) {
    for offset in from..from + count {
        let partition = (offset % i64::from(PARTITIONS)) as i32;
        assert_eq!(harness.commit(GROUP, &[(partition, offset)]), [0]);
    }
}

fn crash_and_reopen(harness: &Harness) -> Harness {
    harness.disk.crash(POWER_CUT);
    Harness::open(harness.disk.clone(), &[])
}

#[test]
fn checkpoint_plus_tail_equals_full_replay() {
    let harness = Harness::start(&[]);
    commit_some(&harness, 0, 30);
    write_checkpoint(&harness.coordinator());
    commit_some(&harness, 30, 10);
    let before = harness.state();
    let harness = crash_and_reopen(&harness);
    assert_eq!(harness.state(), before);
    assert!(checkpoint_offset(&harness.coordinator()) > 0, "the checkpoint was used");
    harness
        .disk
        .remove_file(&harness.directory().join(CHECKPOINT_FILE))
        .unwrap();
    harness.disk.sync_dir(&harness.directory()).unwrap();
    let harness = crash_and_reopen(&harness);
    assert!(checkpoint_offset(&harness.coordinator()) == 0);
    assert_eq!(harness.state(), before);
}

#[test]
fn ignores_corrupt_or_mismatched_checkpoint() {
    let harness = Harness::start(&[]);
    commit_some(&harness, 0, 10);
    write_checkpoint(&harness.coordinator());
    let state = harness.state();
    let path = harness.directory().join(CHECKPOINT_FILE);
    let good = read_file(&harness.disk, &path).unwrap();
    let other_epoch = [&good[..11], &[good[11] ^ 1], &good[12..]].concat();
    let beyond_the_log = [&[0, 0, 0, 0, 0, 0, 1, 0], &good[8..]].concat();
    let flipped = [&good[..40], &[good[40] ^ 1], &good[41..]].concat();
    let mut harness = harness;
    for bad in [
        other_epoch,
        beyond_the_log,
        flipped,
        good[..7].to_vec(),
        good[..30].to_vec(),
        Vec::new(),
    ] {
        replace_file(&harness.disk, &path, &bad).unwrap();
        harness = crash_and_reopen(&harness);
        assert!(checkpoint_offset(&harness.coordinator()) == 0);
        assert_eq!(harness.state(), state);
    }
    replace_file(&harness.disk, &path, &good).unwrap();
    harness = crash_and_reopen(&harness);
    assert!(checkpoint_offset(&harness.coordinator()) > 0);
    assert_eq!(harness.state(), state);
}

/// Runs the log cleaner until it is idle.
fn clean(harness: &Harness) {
    let settings = CleanerSettings {
        map_bytes: 1 << 20,
        load_factor: 0.9,
        io_bytes: 1 << 12,
        max_decompressed: 1 << 20,
        secret: (1, 2),
    };
    let node = &harness.context.node;
    let mut idle = 0;
    while idle < 3 {
        harness.flush();
        let mut round = node.cleaner().begin(&settings);
        idle = if round.is_some() { 0 } else { idle + 1 };
        while let Some(at) = round {
            round = node.cleaner().step(at, 1 << 20).0;
        }
    }
}

#[test]
fn ignores_checkpoint_older_than_compaction() {
    let properties = [
        ("offsets.topic.segment.bytes", "4000"),
        ("log.cleaner.delete.retention.ms", "0"),
        ("log.cleaner.min.cleanable.ratio", "0"),
    ];
    let harness = Harness::start(&properties);
    commit_some(&harness, 0, 30);
    write_checkpoint(&harness.coordinator());
    let applied = checkpoint_offset(&harness.coordinator());
    let state = harness.state();
    // Delete one offset; compaction then also removes its tombstone.
    let gone = OffsetDeleteRequestPartition::default().with_partition_index(1);
    let gone = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![gone]);
    let request = OffsetDeleteRequest::default()
        .with_group_id(group_id(GROUP))
        .with_topics(vec![gone]);
    assert_eq!(harness.call(0, &request).error_code, 0);
    for round in 0..3 {
        for offset in 0..30 {
            assert_eq!(harness.commit(GROUP, &[(2, 100 * round + offset)]), [0]);
        }
        harness.advance(1_000);
        clean(&harness);
    }
    let reader = partition(&harness.coordinator()).reader().clone();
    assert!(
        reader.first_uncleaned() > applied,
        "the cleaner has passed the checkpoint"
    );
    let before = harness.state();
    assert_ne!(before, state);
    harness.disk.crash(POWER_CUT);
    let harness = Harness::open(harness.disk.clone(), &properties);
    assert!(checkpoint_offset(&harness.coordinator()) == 0, "the old one was used");
    assert_eq!(harness.state(), before);
    assert_eq!(harness.fetch(GROUP, 1), -1, "the offset is back");
    // A checkpoint written after the compaction is used again.
    write_checkpoint(&harness.coordinator());
    let first = checkpoint_offset(&harness.coordinator());
    for offset in 0..60 {
        assert_eq!(harness.commit(GROUP, &[(2, offset)]), [0]);
    }
    write_checkpoint(&harness.coordinator());
    let second = checkpoint_offset(&harness.coordinator());
    assert!(second > first);
    harness.disk.crash(POWER_CUT);
    let harness = Harness::open(harness.disk.clone(), &properties);
    assert!(checkpoint_offset(&harness.coordinator()) > 0, "the new one is used");
    assert_eq!(harness.fetch(GROUP, 1), -1);
    assert_eq!(harness.fetch(GROUP, 2), 59);
}

/// `WEIR_LOAD_COMMITS` sets the number of commits (100,000 by default). Loading must take under a second even after 10
/// million, so the replayed tail must be bounded.
#[test]
fn replayed_tail_is_bounded_regardless_of_commit_count() {
    const WIDTH: i32 = 100;
    let commits: i64 = std::env::var("WEIR_LOAD_COMMITS").map_or(100_000, |count| count.parse().unwrap());
    let harness = Harness::start(&[]);
    harness.create_topic("wide", WIDTH);
    for round in 0..commits / i64::from(WIDTH) {
        let offsets: Vec<_> = (0..WIDTH).map(|partition| (partition, round)).collect();
        let response = harness.call(9, &commit_request(GROUP, "wide", &offsets));
        assert!(
            response.topics[0]
                .partitions
                .iter()
                .all(|partition| partition.error_code == 0)
        );
        if round % 50 == 0 {
            harness.advance(1_000);
            harness.context.coordinators.housekeep();
        }
    }
    let before = harness.state();
    let applied = harness.coordinator().read(|shard| shard.applied_offset()).unwrap();
    let tail = applied - checkpoint_offset(&harness.coordinator());
    assert!(
        applied >= commits && tail < 26_000,
        "{tail} records of {applied} to be replayed"
    );

    let time_to_load = |harness: &Harness| {
        let partition = partition(&harness.coordinator());
        let begin = Instant::now();
        let loaded = load(&harness.context.coordinators, partition.reader()).unwrap();
        assert_eq!(loaded.checkpoint(), before);
        begin.elapsed()
    };
    let with_checkpoint = time_to_load(&harness);
    harness
        .disk
        .remove_file(&harness.directory().join(CHECKPOINT_FILE))
        .unwrap();
    let whole_log = time_to_load(&harness);
    println!(
        "{commits} commits: loaded in {with_checkpoint:?}, the last {tail} records; without checkpoint {whole_log:?}"
    );
}

/// Appends a record directly to the group's offsets partition, bypassing the coordinator.
fn append_raw(harness: &Harness, key: &[u8], value: Option<&[u8]>) {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(0, Some(key), value, &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    let partition = partition(&harness.coordinator());
    let node = &harness.context.node;
    node.append(&partition, &ProducedBatch::new(header, bytes)).unwrap();
    harness.flush();
}

#[test]
fn skips_and_counts_malformed_records() {
    let harness = Harness::start(&[]);
    commit_some(&harness, 0, 3);
    // A key without a version, a commit whose value has an unknown version, and one that ends inside a field.
    let offset_key = [0, 1, 0, 1, b'g', 0, 1, b't', 0, 0, 0, 0];
    append_raw(&harness, b"", Some(b"v"));
    append_raw(&harness, &offset_key, Some(&[0, 99]));
    append_raw(&harness, &offset_key[..7], Some(b"v"));
    commit_some(&harness, 3, 3);
    let before = harness.state();
    let harness = crash_and_reopen(&harness);
    assert!(harness.coordinator().is_serving());
    assert_eq!(harness.state(), before);
    assert_eq!(harness.fetch(GROUP, 1), 5);
    let mut text = TextWriter::default();
    harness.context.coordinators.collect(&mut text);
    assert!(text.finish().contains("weir_group_skipped_records_total 3"));
}

#[test]
fn corrupt_batch_fails_the_load() {
    let harness = Harness::start(&[]);
    commit_some(&harness, 0, 3);
    let harness = crash_and_reopen(&harness);
    let reader = partition(&harness.coordinator()).reader().clone();
    let path = harness.directory().join("00000000000000000000.log");
    let len = read_file(&harness.disk, &path).unwrap().len();
    // Flip a bit in the last record's value, which only the CRC can detect.
    let digit = reader.size() - 6;
    assert!(digit < len as u64);
    harness.disk.flip_bit(&path, digit, 0).unwrap();
    harness.disk.drop_cache();
    let error = load(&harness.context.coordinators, &reader).map(|_| ()).unwrap_err();
    assert!(matches!(error, BatchError::CrcMismatch { .. }), "{error}");
}
