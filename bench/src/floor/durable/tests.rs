use std::sync::{Arc, mpsc};
use std::{fs, thread};

use clap::{Args as _, Command, FromArgMatches as _};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use tempfile::TempDir;

use super::writer::Writer;
use super::*;
use crate::floor::topics::Log as _;
use crate::load::keyed;

const SMALL_RING_BYTES: usize = 16 << 20;
/// So many partitions that each has the smallest chunks.
const MANY: usize = 100_000;

fn batch(value_bytes: usize) -> Vec<u8> {
    let value: Vec<u8> = (0..value_bytes).map(|at| (at % 251) as u8).collect();
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(0, None, Some(&value), &[]).build().to_vec()
}

#[test]
fn batches_become_visible_with_their_own_commit() {
    let directory = TempDir::new().unwrap();
    let partition = Topics::<Partition>::new(directory.path().into())
        .partition(b"t", 0)
        .unwrap();
    let mut committer = Committer::new(directory.path(), SMALL_RING_BYTES).unwrap();
    assert_eq!(committer.append(Arc::clone(&partition), &mut batch(100)).unwrap(), 0);
    assert!(committer.try_start().unwrap());
    assert_eq!(committer.append(Arc::clone(&partition), &mut batch(100)).unwrap(), 1);
    assert!(!committer.try_start().unwrap(), "one commit at a time");
    assert_eq!(partition.end_offset(), 0);
    committer.finish().unwrap();
    assert_eq!(partition.end_offset(), 1);
    assert!(committer.try_start().unwrap());
    committer.finish().unwrap();
    assert_eq!(partition.end_offset(), 2);
}

#[test]
fn file_and_tail_together_hold_the_log() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("t-0.log");
    let (partition, mut writer) = (Partition::create(&path, MANY).unwrap(), Writer::start().unwrap());
    let mut log = Vec::new();
    for (round, value_bytes) in [10, 5000, 100, 30_000, 1, 4000, 9000, 50].into_iter().enumerate() {
        let mut records = batch(value_bytes);
        partition.append(&mut records, &writer).unwrap();
        log.extend(records);
        if round % 2 == 1 {
            partition.write_partial_chunk(&writer).unwrap();
            // The second call waits for the first.
            (0..2).for_each(|_| writer.sync(Vec::new()).unwrap());
            assert!(fs::read(&path).unwrap() == log);
        }
    }
    let tail = partition.tail();
    assert!(!tail.locate(0..1).0.is_empty(), "written chunks have left the tail");
    for from in (0..log.len()).step_by(1024) {
        for to in [from + 1, from + 4096, log.len()].map(|to| to.min(log.len())) {
            let (in_file, in_memory) = tail.locate(from as u64..to as u64);
            let mut found: Vec<u8> = in_file.map(|position| log[position as usize]).collect();
            found.extend(in_memory.flatten());
            assert!(found == log[from..to], "{from}..{to}");
        }
    }
}

/// The load fails if a fetch skips or repeats a record.
#[test]
fn serves_the_keyed_load() {
    let directory = TempDir::new().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, path) = (listener.local_addr().unwrap(), directory.path().to_owned());
    let (created, ready) = mpsc::channel();
    thread::spawn(move || {
        let server = Server::new(listener, &path, SMALL_RING_BYTES).unwrap();
        created.send(()).unwrap();
        server.run()
    });
    ready.recv().unwrap();
    for load in [
        "--topic a --partitions 20",
        "--topic b --partitions 2 --producers 4 --record-bytes 1000000 --request-records 1",
    ] {
        let line = format!("keyed --server {address} --warm-seconds 0 --seconds 60 --max-bytes 60000000 {load}");
        let matches = keyed::Options::augment_args(Command::new("keyed")).get_matches_from(line.split(' '));
        let report = keyed::Options::from_arg_matches(&matches).unwrap().run().unwrap();
        assert!(report.records > 0 && report.acknowledged_bytes.is_some(), "{report:?}");
    }
}
