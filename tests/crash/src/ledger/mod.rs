//! The history of the workload's requests and acknowledgements, against which the broker is verified.
//!
//! Invariant: an entry is added before its request is sent, and marked acknowledged after the response arrives. So the
//! broker must have every acknowledged entry, and nothing that is not in the ledger.

mod partition;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use power_cut::CutPoint;
use uuid::Uuid;

use crate::client::ProducerIdentity;

pub use partition::{ConsumedRecord, Outcome, PartitionLedger, SentBatch};

/// The time of an acknowledgement, as a position in the recorded disk operations. `None` in tests without power cuts.
pub type DiskTime = Option<CutPoint>;

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic: Arc<str>,
    pub index: i32,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A topic whose creation was requested.
#[derive(Debug, Clone)]
pub struct TopicEntry {
    /// The requested partition count.
    pub partitions: i32,
    /// The topic id and the time of the acknowledgement, if the creation was acknowledged.
    pub created: Option<(Uuid, DiskTime)>,
}

/// A group's offsets for the partitions of a topic. It commits 1, 2, 3 … for all of them.
#[derive(Debug, Clone)]
pub struct CommitEntry {
    pub topic: Arc<str>,
    pub partitions: i32,
    /// The highest offset that was sent.
    pub attempted: i64,
    /// The acknowledged offsets, ascending.
    pub acknowledged: Vec<(i64, DiskTime)>,
}

/// All requests of the workload and their outcomes.
#[derive(Default)]
pub struct Ledger {
    clock: Option<Box<dyn Fn() -> CutPoint + Send + Sync>>,
    state: Mutex<State>,
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").finish_non_exhaustive()
    }
}

#[derive(Debug, Default, Clone)]
struct State {
    partitions: BTreeMap<PartitionId, PartitionLedger>,
    topics: BTreeMap<Arc<str>, TopicEntry>,
    commits: BTreeMap<String, CommitEntry>,
    identities: BTreeMap<ProducerIdentity, DiskTime>,
}

/// Counts of the ledger's entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Records of acknowledged batches.
    pub acknowledged: u64,
    /// Records of batches that got no response.
    pub unknown: u64,
    /// Acknowledged offset commits.
    pub commits: u64,
    /// Acknowledged topic creations.
    pub topics: u64,
}

impl Ledger {
    /// Creates a ledger that stamps each acknowledgement with the disk's current cut point.
    pub fn with_clock(clock: impl Fn() -> CutPoint + Send + Sync + 'static) -> Self {
        Ledger {
            clock: Some(Box::new(clock)),
            state: Mutex::default(),
        }
    }

    fn now(&self) -> DiskTime {
        self.clock.as_ref().map(|clock| clock())
    }

    /// Records a batch before it is sent. Returns its index in the partition's ledger.
    pub fn send(&self, partition: &PartitionId, sent: SentBatch) -> usize {
        let mut state = self.state.lock();
        let ledger = state.partitions.entry(partition.clone()).or_default();
        ledger.sent.push(sent);
        ledger.sent.len() - 1
    }

    /// Records that an unacknowledged batch is about to be retried on a new connection.
    pub fn resend(&self, partition: &PartitionId, number: usize, session: u32) {
        self.update_batch(partition, number, |sent| sent.session = session);
    }

    /// Marks a batch as acknowledged.
    pub fn acknowledge(&self, partition: &PartitionId, number: usize, base_offset: i64) {
        let at = self.now();
        self.update_batch(partition, number, |sent| {
            sent.outcome = Outcome::Acknowledged { base_offset, at }
        });
    }

    fn update_batch(&self, partition: &PartitionId, number: usize, change: impl FnOnce(&mut SentBatch)) {
        if let Some(ledger) = self.state.lock().partitions.get_mut(partition) {
            change(&mut ledger.sent[number]);
        }
    }

    /// Records that a consumer has read these records, so they must survive.
    pub fn record_consumed(&self, partition: &PartitionId, mut seen: Vec<ConsumedRecord>) {
        let at = self.now();
        seen.iter_mut().for_each(|seen| seen.at = at);
        let mut state = self.state.lock();
        state
            .partitions
            .entry(partition.clone())
            .or_default()
            .consumed
            .append(&mut seen);
    }

    /// Records a topic before its creation is requested.
    pub fn create_topic(&self, name: &Arc<str>, partitions: i32) {
        let entry = TopicEntry {
            partitions,
            created: None,
        };
        self.state.lock().topics.insert(name.clone(), entry);
    }

    /// Marks a topic's creation as acknowledged.
    pub fn topic_created(&self, name: &Arc<str>, id: Uuid) {
        let at = self.now();
        if let Some(entry) = self.state.lock().topics.get_mut(name) {
            entry.created = Some((id, at));
        }
    }

    /// Records and returns the next offset for the group to commit.
    pub fn commit(&self, group: &str, topic: &Arc<str>, partitions: i32) -> i64 {
        let mut state = self.state.lock();
        let entry = state.commits.entry(group.to_owned()).or_insert_with(|| CommitEntry {
            topic: topic.clone(),
            partitions,
            attempted: 0,
            acknowledged: Vec::new(),
        });
        entry.attempted += 1;
        entry.attempted
    }

    /// Marks an offset commit as acknowledged.
    pub fn committed(&self, group: &str, offset: i64) {
        let at = self.now();
        if let Some(entry) = self.state.lock().commits.get_mut(group) {
            entry.acknowledged.push((offset, at));
        }
    }

    /// Records a producer id and epoch allocated by the broker. Returns false if they were allocated before.
    pub fn record_producer(&self, identity: ProducerIdentity) -> bool {
        let at = self.now();
        self.state.lock().identities.insert(identity, at).is_none()
    }

    /// When the broker allocated this producer id and epoch, if it did.
    pub fn producer_allocated_at(&self, identity: ProducerIdentity) -> Option<DiskTime> {
        self.state.lock().identities.get(&identity).copied()
    }

    /// All topics whose creation was requested.
    pub fn topics(&self) -> BTreeMap<Arc<str>, TopicEntry> {
        self.state.lock().topics.clone()
    }

    /// The offset commits, by group.
    pub fn commits(&self) -> BTreeMap<String, CommitEntry> {
        self.state.lock().commits.clone()
    }

    /// Returns a copy of one partition's ledger.
    pub fn partition(&self, partition: &PartitionId) -> PartitionLedger {
        self.state.lock().partitions.get(partition).cloned().unwrap_or_default()
    }

    pub fn totals(&self) -> Totals {
        let state = self.state.lock();
        let mut totals = Totals {
            commits: state
                .commits
                .values()
                .map(|entry| entry.acknowledged.len() as u64)
                .sum(),
            topics: state.topics.values().filter(|entry| entry.created.is_some()).count() as u64,
            ..Totals::default()
        };
        for sent in state.partitions.values().flat_map(|partition| &partition.sent) {
            match sent.outcome {
                Outcome::Acknowledged { .. } => totals.acknowledged += u64::from(sent.count),
                Outcome::Unknown => totals.unknown += u64::from(sent.count),
            }
        }
        totals
    }
}
