//! Builds a synthetic Kafka log directory with one partition, `t-0`.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use node::metadata::record::{ConfigRecord, PartitionRecord, Record, TopicRecord};
use node::topic_id;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use tempfile::TempDir;
use uuid::Uuid;

pub(super) const TOPIC: Uuid = Uuid::from_u128(77);

pub(super) struct Kafka(TempDir);

impl Kafka {
    /// Creates a cleanly shut down node with these metadata records.
    pub(super) fn new(node: i32, metadata: &[Bytes]) -> Self {
        let kafka = Kafka(tempfile::tempdir().unwrap());
        let cluster = topic_id::encode(Uuid::from_u128(5));
        kafka.write(
            "meta.properties",
            format!("#\nnode.id={node}\nversion=1\ncluster.id={cluster}\n"),
        );
        kafka.write(".kafka_cleanshutdown", "");
        kafka.write(
            "t-0/partition.metadata",
            format!("version: 0\ntopic_id: {}", topic_id::encode(TOPIC)),
        );
        kafka.segment("__cluster_metadata-0", 0, &encode_batches(0, metadata));
        kafka
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }

    pub(super) fn segment(&self, partition: &str, base: i64, batches: &[u8]) -> PathBuf {
        self.write(&format!("{partition}/{base:020}.index"), "");
        self.write(&format!("{partition}/{base:020}.log"), batches)
    }

    pub(super) fn write_checkpoints(&self, start: i64, synced: i64, committed: i64) {
        for (name, offset) in [
            ("log-start", start),
            ("recovery-point", synced),
            ("replication", committed),
        ] {
            self.write(&format!("{name}-offset-checkpoint"), format!("0\n1\nt 0 {offset}\n"));
        }
    }

    pub(super) fn crash(&self) {
        fs::remove_file(self.path().join(".kafka_cleanshutdown")).unwrap();
    }
}

/// The metadata records that create the topic. The first in-sync replica is the leader.
pub(super) fn topic(replicas: &[i32], in_sync: &[i32]) -> Vec<Bytes> {
    let (name, topic_id) = ("t".to_owned(), TOPIC);
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id,
        replicas: replicas.to_vec(),
        isr: in_sync.to_vec(),
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: in_sync.first().copied().unwrap_or(-1),
        leader_epoch: 9,
        partition_epoch: 0,
        moved: None,
    };
    let records = [
        Record::Topic(TopicRecord { name, topic_id }),
        Record::Partition(partition),
    ];
    records.iter().map(|record| record.encode().unwrap()).collect()
}

/// A ConfigRecord for the topic.
pub(super) fn setting(name: &str, value: &str) -> Bytes {
    let record = Record::Config(ConfigRecord {
        resource_type: 2,
        resource_name: "t".to_owned(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    });
    record.encode().unwrap()
}

/// Encodes one batch per value, starting at offset `first`.
pub(super) fn encode_batches(first: i64, values: &[Bytes]) -> Vec<u8> {
    let one = |(value, offset): (&Bytes, i64)| {
        let batch = BatchBuilder::new(Codec::None).base_offset(offset).leader_epoch(1);
        batch.clone().push(0, None, Some(value), &[]).build()
    };
    values.iter().zip(first..).flat_map(one).collect()
}

pub(super) fn batch(offset: i64, records: i64, epoch: i32) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None).base_offset(offset).leader_epoch(epoch);
    for number in offset..offset + records {
        batch.push(number, None, Some(&number.to_be_bytes()), &[]);
    }
    batch.build()
}
