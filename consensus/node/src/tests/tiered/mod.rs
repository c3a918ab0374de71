//! A cluster of one node with a tiered topic, on a simulated disk and store. One thread drives it, so two runs of the same steps
//! write the same bytes: a shorter run is an old copy of a longer one.

mod journal_wait;
mod lag;
mod pending_work;
mod recovery;
mod repair;
mod rounds;

use std::path::Path;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use storage::compression::Codec;
use storage::disk::Disk;
use storage::disk::simulated::SimulatedDisk;
use storage::journal::GroupId;
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch, Records};
use tiered_storage::simulated::{SimulatedRuntime, SimulatedStore, ready};
use tiered_storage::{Bucket, Footer, Inspection, Inspector, Runtime};
use uuid::Uuid;

use crate::fixture::{NODE_ID, TestNode, cluster_disk};
use crate::metadata::Decision;
use crate::metadata::features::SUPPORTED;
use crate::metadata::image::{self, Image, ResourceType};
use crate::metadata::record::{Record, TopicRecord};
use crate::tiering::{RemoteSettings, RemoteStorage, TieredRead};
use crate::{Clock, Isolation, Node, Partition};

const GROUP: GroupId = GroupId::new(Uuid::from_u128(7), 0);
const NOW_MS: i64 = 1_700_000_000_000;
const STEP_MS: u64 = 50;

/// The content of one offset. A record fills a segment; two markers share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    Record(u8),
    /// A record in this producer's transaction.
    InTxn(i64),
    Abort(i64),
    Commit(i64),
}

/// Offsets 0 to 4 are uploaded; the markers are in the active segment.
const HISTORY: [Entry; 7] = [
    Entry::Record(0),
    Entry::Record(1),
    Entry::InTxn(7),
    Entry::InTxn(8),
    Entry::Record(4),
    Entry::Abort(7),
    Entry::Commit(8),
];

/// A topic whose local segments are removed after upload.
const STREAM: &[(&str, &str)] = &[("local.retention.bytes", "1")];
const TABLE: &[(&str, &str)] = &[("cleanup.policy", "compact"), ("kv.enable", "true")];

struct Fixture {
    disk: SimulatedDisk,
    store: SimulatedStore,
    runtime: Arc<SimulatedRuntime>,
    node: Arc<Node>,
}

pub(super) struct RuntimeClock(pub(super) Arc<SimulatedRuntime>);

impl Clock for RuntimeClock {
    fn wall_ms(&self) -> i64 {
        NOW_MS + self.0.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.monotonic_ms()
    }
}

impl Fixture {
    /// A node that has written these entries, and uploaded what it can.
    fn with(configs: &[(&str, &str)], entries: &[Entry]) -> Self {
        let disk = cluster_disk(NODE_ID);
        let fixture = Self::start(disk, SimulatedStore::new(SimulatedRuntime::new(0)).direct(), 1);
        fixture.commit_metadata(|_| SUPPORTED.iter().map(|it| it.at_max()).collect());
        let topic = Record::Topic(TopicRecord {
            name: "t".to_owned(),
            topic_id: GROUP.topic_id,
        });
        let configs = [("remote.storage.enable", "true"), ("segment.bytes", "400")]
            .iter()
            .chain(configs);
        let configs =
            configs.map(|(name, value)| Record::config(ResourceType::Topic, "t", name, Some(&(*value).to_owned())));
        let partition = Record::Partition(image::Partition::created(&[NODE_ID], &[NODE_ID]).record(GROUP.topic_id, 0));
        fixture.commit_metadata(|_| [topic].into_iter().chain(configs).chain([partition]).collect());
        fixture.run_for(2_000);
        entries.iter().for_each(|entry| fixture.append(*entry));
        fixture
    }

    fn start(disk: SimulatedDisk, store: SimulatedStore, seed: u64) -> Self {
        let runtime = SimulatedRuntime::new(seed);
        let node = TestNode::open_options(&disk, 0, Arc::new(RuntimeClock(runtime.clone())))
            .run()
            .unwrap();
        node.start_tiering(RemoteStorage {
            store: Arc::new(store.clone()),
            runtime: runtime.clone(),
            keys: None,
            settings: RemoteSettings {
                interval_ms: STEP_MS,
                page_segments: 2,
                ..RemoteSettings::default()
            },
        });
        Fixture {
            disk,
            store,
            runtime,
            node,
        }
    }

    /// Cuts the power, and starts again with this store.
    fn restart_with(self, store: SimulatedStore) -> Self {
        let (disk, seed) = (self.disk.clone(), self.runtime.random());
        drop(self);
        disk.crash(Default::default());
        Self::start(disk, store, seed)
    }

    fn run_for(&self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.node.tick();
            self.node.housekeep();
            self.runtime.run_for(STEP_MS);
            (0..8).take_while(|_| self.node.run_once()).for_each(drop);
        }
    }

    fn commit_metadata(&self, records: impl FnOnce(&Image) -> Vec<Record>) {
        // The proposal fails if the disk has halted.
        _ = self.node.propose(|image| Decision {
            records: records(image),
            response: (),
        });
        self.run_for(STEP_MS);
    }

    fn partition(&self) -> Arc<Partition> {
        self.node.topics().partition("t", 0).expect("the partition is open")
    }

    fn append(&self, entry: Entry) {
        let marker = |producer_id, commits| {
            Marker {
                producer_id,
                producer_epoch: 0,
                coordinator_epoch: 3,
                commits,
            }
            .batch(NOW_MS)
        };
        let record = |mut builder: BatchBuilder, byte: u8| {
            let bytes = builder.push(NOW_MS, Some(&[byte]), Some(&[byte; 300]), &[]).build();
            ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
        };
        let mut batch = match entry {
            Entry::Record(byte) => record(BatchBuilder::new(Codec::None), byte),
            Entry::InTxn(producer) => record(
                BatchBuilder::new(Codec::None).producer(producer, 0, 0).transactional(),
                producer as u8,
            ),
            Entry::Abort(producer) => marker(producer, false),
            Entry::Commit(producer) => marker(producer, true),
        };
        batch.admitted = Admitted::Unchecked;
        self.node
            .append(&self.partition(), &batch)
            .expect("the append succeeds");
        self.partition().expedite_writes();
        self.run_for(200);
        self.node.run_retention();
        self.run_for(1_200);
    }

    /// The stable records from the log start on, and the first offsets of the aborted transactions that come with them.
    fn read(&self) -> (Vec<Entry>, Vec<i64>) {
        let (partition, mut entries, mut aborted) = (self.partition(), Vec::new(), Vec::new());
        let (mut next, limit) = (partition.log_start_offset(), partition.reader().watermarks().stable);
        while next < limit.offset {
            let read = self
                .node
                .fetch_tiered(&partition, next, (limit, Isolation::Committed), 1 << 20, Waker::noop());
            let (bytes, found) = match read.unwrap() {
                TieredRead::Local(it) => it
                    .map(|it| (Bytes::from(it.slice.read().unwrap().to_vec()), it.aborted))
                    .unwrap(),
                TieredRead::Remote(it) => (it.parts.concat().into(), it.aborted),
                TieredRead::Pending => {
                    self.runtime.run_for(1);
                    continue;
                }
            };
            aborted.extend(found.iter().map(|it| it.first_offset));
            for (header, range) in Footer::batches(&bytes) {
                assert_eq!(header.base_offset, next);
                next = header.next_offset();
                let batch = bytes.slice(range);
                entries.push(match Marker::read(&header, &batch) {
                    Some(marker) if marker.commits => Entry::Commit(marker.producer_id),
                    Some(marker) => Entry::Abort(marker.producer_id),
                    None if header.is_of_transaction() => Entry::InTxn(header.producer_id),
                    None => Entry::Record(
                        Records::new(&batch, 1 << 20)
                            .unwrap()
                            .next()
                            .unwrap()
                            .unwrap()
                            .key
                            .unwrap()[0],
                    ),
                });
            }
        }
        aborted.dedup();
        (entries, aborted)
    }

    fn inspect(&self) -> Inspection {
        let bucket = Bucket::new(Arc::new(self.store.direct()));
        ready(Inspector::new(&bucket, GROUP, true).verify_newest()).unwrap()
    }

    /// Asserts that the log has these entries, accepts and uploads more, and that the store is intact.
    #[track_caller]
    fn assert_continues(&self, entries: &[Entry]) {
        assert_eq!(self.read().0, entries);
        let more = [Entry::Record(100), Entry::Record(101)];
        more.iter().for_each(|entry| self.append(*entry));
        assert_eq!(self.read().0, [entries, &more].concat());
        let (found, partition) = (self.inspect(), self.partition());
        assert_eq!(found.faults, []);
        let manifest = found.manifest.unwrap();
        assert_eq!(Some(manifest.pointer()), partition.remote_pointer());
        assert_eq!(
            (manifest.end, manifest.open_transactions),
            (partition.reader().end_offset() - 1, Vec::new())
        );
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        // The runtime's tasks keep the node alive.
        self.runtime.stop();
    }
}
