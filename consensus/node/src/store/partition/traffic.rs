//! Counts what is written to and read from each partition.
//!
//! Invariant: a topic's sums never decrease, even if its replicas are reopened or move away, and the node's sums keep the traffic of
//! deleted topics. Requests reach the counters through their partition, so an unknown topic has none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::record_batch::BatchHeader;
use uuid::Uuid;

/// One of a partition's counters.
#[derive(Debug, Clone, Copy)]
pub enum Counter {
    BytesIn,
    RecordsIn,
    AcceptedBatches,
    BytesOut,
    RecordsOut,
    Fetches,
    FailedFetches,
    RejectedBatches,
    /// The rejected batches that Kafka counts as failed produce requests.
    FailedBatches,
    OversizedBytes,
}

const COUNTERS: usize = Counter::OversizedBytes as usize + 1;

/// The counters of one partition. Aligned so that two partitions share no cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct Traffic([AtomicU64; COUNTERS]);

impl Traffic {
    #[inline]
    pub fn add(&self, counter: Counter, amount: u64) {
        self.0[counter as usize].fetch_add(amount, Relaxed);
    }

    /// The caller holds the replica's lock, which saves three atomic additions.
    pub(super) fn count_append(&self, header: &BatchHeader) {
        let add = |counter: Counter, amount: u64| {
            let value = &self.0[counter as usize];
            value.store(value.load(Relaxed) + amount, Relaxed);
        };
        add(Counter::BytesIn, header.size() as u64);
        add(Counter::RecordsIn, header.record_count.max(0) as u64);
        add(Counter::AcceptedBatches, 1);
    }
}

/// The counters of several partitions, added up.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Sums([u64; COUNTERS]);

impl Sums {
    pub fn get(&self, counter: Counter) -> u64 {
        self.0[counter as usize]
    }

    fn add(&mut self, traffic: &Traffic) {
        for (sum, value) in self.0.iter_mut().zip(&traffic.0) {
            *sum += value.load(Relaxed);
        }
    }
}

/// The counters of all partitions that a node has opened. No request takes the lock.
#[derive(Debug, Default)]
pub struct NodeTraffic(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    topics: BTreeMap<Uuid, TopicTraffic>,
    deleted: Sums,
}

#[derive(Debug, Default)]
struct TopicTraffic {
    name: Arc<str>,
    partitions: BTreeMap<i32, Arc<Traffic>>,
}

impl NodeTraffic {
    /// The counters for a partition that is being opened.
    pub fn of(&self, name: &Arc<str>, id: GroupId) -> Arc<Traffic> {
        let mut state = self.0.lock();
        let topic = state.topics.entry(id.topic_id).or_default();
        topic.name = name.clone();
        topic.partitions.entry(id.partition).or_default().clone()
    }

    pub fn remove_topic(&self, id: Uuid) {
        let mut state = self.0.lock();
        if let Some(topic) = state.topics.remove(&id) {
            topic.partitions.values().for_each(|it| state.deleted.add(it));
        }
    }

    /// The node's sums, and those of each topic that has had traffic.
    pub fn sums(&self) -> (Sums, BTreeMap<Arc<str>, Sums>) {
        let state = self.0.lock();
        let (mut total, mut by_topic) = (state.deleted, BTreeMap::<_, Sums>::new());
        for topic in state.topics.values() {
            let sums = by_topic.entry(topic.name.clone()).or_default();
            for traffic in topic.partitions.values() {
                sums.add(traffic);
                total.add(traffic);
            }
        }
        by_topic.retain(|_, sums| *sums != Sums::default());
        (total, by_topic)
    }
}
