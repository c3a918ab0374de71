//! Writes a fake data directory of a cleanly stopped Kafka broker. The `adopt` suite in `compat-tests` uses real ones.

use std::fs;
use std::path::{Path, PathBuf};

use node::metadata::image::Partition;
use node::metadata::record::{Record, TopicRecord};
use storage::compression::Codec;
use storage::producer_state::ProducerStates;
use storage::record_batch::{BatchBuilder, BatchHeader, Marker};
use tempfile::TempDir;
use uuid::Uuid;

const EPOCH: i32 = 3;

/// A batch of one record.
#[derive(Clone, Copy)]
pub(super) enum Batch<'a> {
    Plain(&'a str),
    /// A transactional record: producer id and value.
    Txn(i64, &'a str),
    Abort(i64),
    Commit(i64),
}

pub(super) struct Kafka {
    dir: TempDir,
    /// The lines of the offset checkpoint files.
    checkpoints: Vec<String>,
}

/// The records of a topic whose partitions have these replicas and in-sync replicas. The first in-sync replica leads.
pub(super) fn topic(name: &str, id: u128, partitions: &[(&[i32], &[i32])]) -> Vec<Vec<u8>> {
    let (name, topic_id) = (name.to_owned(), Uuid::from_u128(id));
    let partitions = (partitions.iter().zip(0..))
        .map(|((replicas, isr), index)| Record::Partition(Partition::created(replicas, isr).record(topic_id, index)));
    let records = [Record::Topic(TopicRecord { name, topic_id })]
        .into_iter()
        .chain(partitions);
    records.map(|record| record.encode().unwrap().to_vec()).collect()
}

/// A `ZkMigrationStateRecord`.
pub(super) fn migration(state: u8) -> Vec<Vec<u8>> {
    vec![vec![1, 21, 0, state, 0]]
}

fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}

impl Batch<'_> {
    fn encode_at(self, offset: i64) -> Vec<u8> {
        let marker = |producer_id, commits| {
            let marker = Marker {
                producer_id,
                producer_epoch: 0,
                coordinator_epoch: 0,
                commits,
            };
            marker.batch(now_ms()).bytes
        };
        let build =
            |mut batch: BatchBuilder, value: &str| batch.push(now_ms(), None, Some(value.as_bytes()), &[]).build();
        let new = BatchBuilder::new(Codec::None);
        let mut bytes = match self {
            Batch::Plain(value) => build(new, value),
            Batch::Txn(producer, value) => build(new.producer(producer, 0, 0).transactional(), value),
            Batch::Abort(producer) => marker(producer, false),
            Batch::Commit(producer) => marker(producer, true),
        }
        .to_vec();
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes[12..16].copy_from_slice(&EPOCH.to_be_bytes());
        bytes
    }
}

impl Kafka {
    pub(super) fn new(node: i32, metadata: &[Vec<u8>]) -> Self {
        let kafka = Kafka {
            dir: tempfile::tempdir().unwrap(),
            checkpoints: Vec::new(),
        };
        kafka.write(
            "meta.properties",
            format!("version=1\nnode.id={node}\ncluster.id=shop\n"),
        );
        kafka.write(".kafka_cleanshutdown", "");
        kafka.set_metadata(metadata);
        kafka
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }

    pub(super) fn set_metadata(&self, records: &[Vec<u8>]) {
        let mut batch = BatchBuilder::new(Codec::None).leader_epoch(1);
        for record in records {
            batch.push(0, None, Some(record), &[]);
        }
        self.write("__cluster_metadata-0/00000000000000000000.log", batch.build());
    }

    /// Writes a partition's segments, with the files that Kafka keeps beside them.
    pub(super) fn write_log(&mut self, topic: &str, index: i32, segments: &[&[Batch<'_>]]) {
        let (mut end, mut producers) = (0, ProducerStates::new(100));
        let mut finder = storage::txn_index::Finder::default();
        let name = |offset: i64, suffix: &str| format!("{topic}-{index}/{offset:020}.{suffix}");
        for batches in segments {
            let (base, mut bytes, mut aborted) = (end, Vec::new(), Vec::new());
            for batch in *batches {
                let batch = batch.encode_at(end);
                let header = BatchHeader::parse(&batch).unwrap();
                let marker = Marker::read(&header, &batch);
                producers.record_with(&header, marker, now_ms());
                aborted.extend(finder.see(&header, marker));
                bytes.extend(batch);
                end += 1;
            }
            self.write(&name(base, "log"), bytes);
            self.write(&name(base, "index"), "");
            self.write(&name(end, "snapshot"), producers.encode_snapshot());
            if !aborted.is_empty() {
                self.write(&name(base, "txnindex"), storage::txn_index::encode(&aborted));
            }
        }
        self.write(
            &format!("{topic}-{index}/leader-epoch-checkpoint"),
            format!("0\n1\n{EPOCH} 0\n"),
        );
        self.checkpoints.push(format!("{topic} {index} {end}\n"));
        for kind in ["recovery-point", "replication"] {
            let lines = format!("0\n{}\n{}", self.checkpoints.len(), self.checkpoints.concat());
            self.write(&format!("{kind}-offset-checkpoint"), lines);
        }
    }

    /// Adds one to the offset of a segment's first batch. Its CRC does not cover that, so no client would notice.
    pub(super) fn corrupt(&self, partition: &str, base: i64) {
        let path = self.path().join(format!("{partition}/{base:020}.log"));
        let mut bytes = fs::read(&path).unwrap();
        bytes[7] += 1;
        fs::write(path, bytes).unwrap();
    }
}
