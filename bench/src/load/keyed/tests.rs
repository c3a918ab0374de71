use std::time::Instant;

use clap::{Args as _, Command, FromArgMatches as _};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use super::producer::{Producer, put_batch};
use super::*;
use crate::load::workload::Workload as _;
use crate::wire::Reader;

fn options(arguments: &str) -> Options {
    let line = format!("keyed --server unused --topic t {arguments}");
    let matches = Options::augment_args(Command::new("keyed")).get_matches_from(line.split_whitespace());
    Options::from_arg_matches(&matches).unwrap()
}

/// The partition and the records of each batch in the producer's next send.
fn next_batches(producer: &mut Producer, due: Instant) -> Vec<(i32, Vec<u8>)> {
    const BEFORE_TOPIC: usize = 31;
    const BATCH_HEADER_BYTES: usize = 61;
    if !producer.prepare_send() {
        return Vec::new();
    }
    let mut bytes = producer.next_request(0, due).payload.to_vec();
    let mut request = Reader::new(&mut bytes[BEFORE_TOPIC..]);
    assert_eq!(request.string().unwrap(), b"t");
    let count = request.array().unwrap();
    assert!(count > 0, "an empty request was built");
    let batch = |_| {
        let partition = request.i32().unwrap();
        (partition, request.bytes().unwrap()[BATCH_HEADER_BYTES..].to_vec())
    };
    (0..count).map(batch).collect()
}

#[test]
fn batches_equal_those_of_the_batch_builder() {
    for (records, value_bytes) in [(1, 8), (3, 63), (3, 64), (100, 1000), (1, 8192), (2, 1 << 20)] {
        let value = vec![b'v'; value_bytes];
        let mut builder = BatchBuilder::new(Codec::None);
        for key in 0..records {
            builder.push(77, Some(&i32::to_be_bytes(key)), Some(&value), &[]);
        }
        let mut encoded = Vec::new();
        put_batch(&mut encoded, 77, 0..records, &value);
        assert!(Reader::new(&mut encoded).bytes().unwrap() == &builder.build()[..]);
    }
}

#[test]
fn a_send_is_split_among_the_leaders() {
    let (options, began) = (options("--partitions 100 --request-records 4"), Instant::now());
    let connection = |first: i32, step: usize| {
        let partitions = (first..100).step_by(step).map(|partition| (partition, 0)).collect();
        let server = String::new();
        Producer::new(&options, &Leader { server, partitions }, 7, began)
    };
    let (mut single, mut cluster) = (connection(0, 1), [0, 1, 2].map(|leader| connection(leader, 3)));
    for _ in 0..100 {
        let mut together = Vec::new();
        for (leader, producer) in (0..).zip(&mut cluster) {
            let batches = next_batches(producer, began);
            assert!(batches.iter().all(|(partition, _)| partition % 3 == leader));
            together.extend(batches);
        }
        together.sort();
        assert_eq!(together, next_batches(&mut single, began));
    }
}

#[test]
fn an_oversized_send_is_refused_before_connecting() {
    let problem = options("--record-bytes 1000000 --request-records 1000").run();
    assert!(problem.unwrap_err().to_string().contains("exceeds 100 MiB"));
}
