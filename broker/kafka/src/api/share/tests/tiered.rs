//! Share groups on a topic whose older records are only in the remote store.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use node::tiering::{RemoteSettings, RemoteStorage};
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, Marker};
use tiered_storage::{BoxFuture, Lane, Listed, Reply, Runtime, Store, StoreError};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::*;

const HOUR_MS: i64 = 3_600_000;
/// Each job is a batch and a remote block of its own. Job `n` is `JOBS - n` hours old.
const JOBS: i64 = 6;

#[derive(Default)]
struct MemoryStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    is_down: AtomicBool,
}

fn reply<T: Send + 'static>(result: Result<T, StoreError>) -> Reply<T> {
    Box::pin(async {
        sleep(Duration::from_millis(2)).await;
        result
    })
}

impl Store for MemoryStore {
    fn put(&self, name: &str, bytes: Bytes) -> Reply<()> {
        self.objects.lock().insert(name.to_owned(), bytes);
        reply(Ok(()))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        reply(match self.objects.lock().get(name) {
            _ if self.is_down.load(Ordering::SeqCst) => Err(StoreError::Failed("it is down".to_owned())),
            Some(bytes) => Ok(bytes.slice(start as usize..end.min(bytes.len() as u64) as usize)),
            None => Err(StoreError::NotFound),
        })
    }

    fn list(&self, directory: &str) -> Reply<Vec<Listed>> {
        let objects = self.objects.lock();
        let below = objects.iter().filter(|(name, _)| name.starts_with(directory));
        let listed = below.map(|(name, bytes)| Listed {
            name: name.clone(),
            size: bytes.len() as u64,
        });
        reply(Ok(listed.collect()))
    }

    fn list_root(&self) -> Reply<Vec<String>> {
        reply(Ok(Vec::new()))
    }

    fn delete(&self, names: Vec<String>) -> Reply<()> {
        self.objects.lock().retain(|name, _| !names.contains(name));
        reply(Ok(()))
    }
}

struct TokioRuntime(Handle, Instant);

impl Runtime for TokioRuntime {
    fn spawn(&self, _: Lane, task: BoxFuture<()>) {
        self.0.spawn(task);
    }

    fn sleep(&self, ms: u64) -> BoxFuture<()> {
        Box::pin(sleep(Duration::from_millis(ms)))
    }

    fn monotonic_ms(&self) -> u64 {
        self.1.elapsed().as_millis() as u64
    }

    fn random(&self) -> u64 {
        uuid::Uuid::new_v4().as_u64_pair().1
    }
}

/// The topic `jobs` with [`JOBS`] remote records, for a group that has read none.
async fn tiered(start_offset: i64) -> (Fixture, Arc<MemoryStore>) {
    tiered_with(start_offset, |job, ms| {
        job_batch(BatchBuilder::new(Codec::None), job, ms)
    })
    .await
}

fn job_batch(mut builder: BatchBuilder, job: i64, written_ms: i64) -> ProducedBatch {
    let bytes = builder
        .push(written_ms, None, Some(format!("job {job}").as_bytes()), &[])
        .build();
    let mut batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    batch.admitted = Admitted::Unchecked;
    batch
}

async fn tiered_with(start_offset: i64, batch_of: fn(i64, i64) -> ProducedBatch) -> (Fixture, Arc<MemoryStore>) {
    let properties = [
        ONE_PARTITION[0],
        ("remote.log.storage.system.enable", "true"),
        ("weir.remote.store", "/unused"),
    ];
    let (node, store) = (TestNode::start(&properties), Arc::new(MemoryStore::default()));
    let mut settings = RemoteSettings::default();
    (settings.interval_ms, settings.block_bytes, settings.segment_bytes) = (20, 1, 200);
    let inner = node.context.node.clone();
    inner.start_tiering(RemoteStorage {
        store: store.clone(),
        runtime: Arc::new(TokioRuntime(Handle::current(), Instant::now())),
        keys: None,
        settings,
    });
    let config = [("remote.storage.enable", "true"), ("local.retention.ms", "60000")];
    node.create_topic("jobs", 1, &config).await;
    let partition = inner.topics().partition("jobs", 0).unwrap();
    for job in 0..JOBS {
        let batch = batch_of(job, inner.clock().wall_ms() - (JOBS - job) * HOUR_MS);
        let end = inner.append(&partition, &batch).unwrap().end();
        assert_eq!(Commit::new(partition.clone(), end).done().await, Committed::Yes);
    }
    let begun = Instant::now();
    while partition.start_offset() < JOBS {
        assert!(begun.elapsed().as_secs() < 60, "{:?}", inner.remote_status(&partition));
        inner.housekeep();
        inner.run_retention();
        sleep(Duration::from_millis(20)).await;
    }
    let key = Key {
        group: GROUP.into(),
        topic_id: partition.id.topic_id,
        partition: 0,
    };
    persister::initialize(&node.context, &key, None, 1, start_offset)
        .await
        .unwrap();
    (Fixture { node, key }, store)
}

/// Produces a local record and consumes up to it. Returns the offsets, which must all be first deliveries.
async fn delivered(env: &Fixture, by: &mut Consumer) -> Vec<i64> {
    env.produce("local").await;
    let mut offsets = Vec::new();
    while offsets.last() != Some(&JOBS) {
        for (offset, deliveries) in env.acquire(by, 100).await {
            assert_eq!(deliveries, 1);
            offsets.push(offset);
        }
    }
    offsets
}

async fn delivered_from(reset: &str) -> Vec<i64> {
    let (env, _) = tiered(-1).await;
    assert_eq!(env.configure("share.auto.offset.reset", reset).await, 0);
    delivered(&env, &mut consumer("one")).await
}

#[tokio::test]
async fn a_new_group_starts_at_the_log_start_offset() {
    assert_eq!(delivered_from("earliest").await, [0, 1, 2, 3, 4, 5, 6]);
}

#[tokio::test]
async fn a_new_group_starts_at_a_time_in_the_remote_log() {
    assert_eq!(delivered_from("by_duration:PT3H30M").await, [3, 4, 5, 6]);
}

#[tokio::test]
async fn an_aborted_remote_record_is_delivered_only_with_read_uncommitted() {
    const ABORT: Marker = Marker {
        producer_id: 7,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: false,
    };
    for (isolation, is_delivered) in [("read_committed", false), ("read_uncommitted", true)] {
        let (env, _) = tiered_with(0, |job, ms| match job {
            1 => job_batch(
                BatchBuilder::new(Codec::None).producer(7, 0, 0).transactional(),
                job,
                ms,
            ),
            5 => ABORT.batch(ms),
            _ => job_batch(BatchBuilder::new(Codec::None), job, ms),
        })
        .await;
        assert_eq!(env.configure("share.isolation.level", isolation).await, 0);
        let offsets = delivered(&env, &mut consumer("one")).await;
        assert_eq!(
            offsets,
            Vec::from_iter((0..=JOBS).filter(|job| *job != 1 || is_delivered))
        );
    }
}

#[tokio::test]
async fn store_outage_is_retriable_and_loses_no_records() {
    for (start_offset, expected) in [(0, 0..=JOBS), (-1, 3..=JOBS)] {
        let ((env, store), mut one) = (tiered(start_offset).await, consumer("one"));
        assert_eq!(env.configure("share.auto.offset.reset", "by_duration:PT3H30M").await, 0);
        store.is_down.store(true, Ordering::SeqCst);
        let mut errors = 0;
        while errors < 3 {
            let answer = env.fetch(&mut one, &[], 100, 50).await;
            for partition in answer.responses.iter().flat_map(|it| &it.partitions) {
                assert!(
                    partition.acquired_records.is_empty() && [0, 56].contains(&partition.error_code),
                    "{partition:?}"
                );
                errors += usize::from(partition.error_code == 56);
            }
        }
        let stored = persister::summary(&env.node.context, &env.key).await.unwrap();
        assert_eq!(stored.start_offset, start_offset);
        store.is_down.store(false, Ordering::SeqCst);
        env.produce("local").await;
        // The failure stays cached for a while.
        let mut offsets = Vec::new();
        while offsets.last() != Some(&JOBS) {
            let answer = env.fetch(&mut one, &[], 100, 50).await;
            let partitions = answer.responses.iter().flat_map(|it| &it.partitions);
            for acquired in partitions.flat_map(|it| &it.acquired_records) {
                assert_eq!(acquired.delivery_count, 1);
                offsets.extend(acquired.first_offset..=acquired.last_offset);
            }
        }
        assert_eq!(offsets, Vec::from_iter(expected));
    }
}

#[tokio::test]
async fn dead_letter_copies_the_remote_record() {
    let ((env, _), mut one) = (tiered(0).await, consumer("one"));
    for (name, value) in [
        ("errors.deadletterqueue.topic.name", "dead"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ] {
        assert_eq!(env.configure(name, value).await, 0);
    }
    env.node.create_topic("dead", 1, &[]).await;
    delivered(&env, &mut one).await;
    assert_eq!(
        env.ack(&mut one, &[ACCEPT, REJECT, ACCEPT, ACCEPT, ACCEPT, REJECT, REJECT])
            .await,
        0
    );
    env.await_start_offset(JOBS + 1).await;
    let dead = env.node.context.node.topics().partition("dead", 0).unwrap();
    let slice = dead
        .reader()
        .read(0, dead.reader().high_watermark(), 1 << 20)
        .unwrap()
        .unwrap();
    let values = records(slice.read().unwrap().into())
        .into_iter()
        .map(|it| it.value.unwrap());
    assert_eq!(values.collect::<Vec<_>>(), ["job 1", "job 5", "local"]);
}
