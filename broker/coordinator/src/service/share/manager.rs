//! The share sessions and share-partitions of this broker, and the maintenance task that runs while there are any.
//!
//! There is no broker-wide lock: sessions are sharded by member, and share-partitions by key. No thread holds two shards. A
//! share-partition's own lock can be taken inside its shard's, which a request does only when a session or a share-partition opens or closes.

#[cfg(feature = "test-support")]
pub mod test_support;

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::ResponseError;
use node::{Located, Partition, TopicKey};
use parking_lot::Mutex;
use uuid::Uuid;
use weir_metrics::Sharded;

use super::SharePartition;
use crate::service::Broker;
use crate::share::queue::{Acknowledgement, Version};
use crate::share::sessions::{Member, Sessions};
use crate::share::{Key, Queue, Refused, Rules};

/// How often to check for expired locks, closed connections and lost leaderships.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(50);

type Shard<B> = Mutex<BTreeMap<Key, Arc<SharePartition<B>>>>;
/// A share-partition, and the version of its queue that must be saved before acknowledgements are confirmed.
pub type PendingSave<B> = (Arc<SharePartition<B>>, Version);

/// The share sessions and share-partitions of one broker.
pub struct SharePartitionManager<B: Broker> {
    sessions: Sharded<Mutex<Sessions<Weak<B::Connection>>>>,
    partitions: Sharded<Shard<B>>,
    /// Whether the task that calls [`maintain`] is running.
    is_maintenance_running: AtomicBool,
}

impl<B: Broker> SharePartitionManager<B> {
    /// An empty manager with these limits on sessions, and on the partitions of all sessions together.
    pub fn new(max_sessions: usize, max_partitions: usize) -> Self {
        let sessions = Sessions::new(max_sessions, max_partitions);
        SharePartitionManager {
            sessions: Sharded::per_key(|| Mutex::new(sessions.new_shard())),
            partitions: Sharded::per_key(Mutex::default),
            is_maintenance_running: AtomicBool::new(false),
        }
    }

    /// Creates a manager with a single shard. The simulation needs this, because keys map to shards by a randomly
    /// seeded hash.
    pub fn unsharded(max_sessions: usize, max_partitions: usize) -> Self {
        SharePartitionManager {
            sessions: Sharded::per_thread_up_to(1, |_| Mutex::new(Sessions::new(max_sessions, max_partitions))),
            partitions: Sharded::per_thread_up_to(1, |_| Mutex::default()),
            is_maintenance_running: AtomicBool::new(false),
        }
    }

    fn shard_of(&self, key: &Key) -> &Shard<B> {
        self.partitions.of((&key.group, key.topic_id, key.partition))
    }

    fn get_open(&self, key: &Key) -> Option<Arc<SharePartition<B>>> {
        let share = self.shard_of(key).lock().get(key).cloned();
        share.filter(|share| share.check_open())
    }

    fn is_empty(&self) -> bool {
        self.sessions.iter().all(|shard| shard.lock().is_empty())
            && self.partitions.iter().all(|shard| shard.lock().is_empty())
    }
}

impl<B: Broker> std::fmt::Debug for SharePartitionManager<B> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharePartitionManager").finish_non_exhaustive()
    }
}

/// Runs `act` with the lock on the member's session shard.
pub fn with_sessions<B: Broker, T>(
    broker: &Arc<B>,
    member: &Member,
    act: impl FnOnce(&mut Sessions<Weak<B::Connection>>) -> T,
) -> T {
    let result = act(&mut broker.share_partitions().sessions.of(member).lock());
    start_maintenance(broker);
    result
}

/// Applies a member's acknowledgements to a share-partition: all of them, or none. Returns `None` if there are none.
///
/// # Errors
/// This node does not lead the partition, or the member does not hold one of the records.
pub fn acknowledge<B: Broker>(
    broker: &B,
    key: &Key,
    member_id: &str,
    acknowledgements: &[Acknowledgement],
    rules: &Rules,
) -> Result<Option<PendingSave<B>>, Refused> {
    leader_partition(broker, key)?;
    let share = broker.share_partitions().get_open(key);
    if acknowledgements.is_empty() {
        return Ok(None);
    }
    let not_acquired = || Refused::new(ResponseError::InvalidRecordState, "No records are acquired.");
    let (share, now_ms) = (share.ok_or_else(not_acquired)?, broker.node().clock().monotonic_ms());
    let version = share.update_queue(|queue| {
        let applied = queue.acknowledge(member_id, acknowledgements, rules, now_ms);
        applied.map(|()| queue.version())
    });
    Ok(Some((share, version?.ok_or_else(not_acquired)??)))
}

/// Returns the share-partition of a key, and starts to load it if there is none. The group's offsets may have been
/// reset before a new member joined. So for a new member, an idle share-partition is reloaded, and a busy one is forced
/// to save its state, which fails after a reset.
pub fn find_or_load<B: Broker>(
    broker: &Arc<B>,
    key: &Key,
    is_new_member: bool,
) -> Result<Arc<SharePartition<B>>, ResponseError> {
    let (partition, epoch) = leader_partition(&**broker, key)?;
    if !is_new_member && let Some(share) = broker.share_partitions().get_open(key) {
        return Ok(share);
    }
    let mut shard = broker.share_partitions().shard_of(key).lock();
    let is_usable = |share: &&Arc<SharePartition<B>>| share.check_open() && !(is_new_member && share.close_if_idle());
    if let Some(share) = shard.get(key).filter(is_usable) {
        if is_new_member {
            _ = share.update_queue(Queue::touch);
        }
        return Ok(share.clone());
    }
    let share = SharePartition::new(broker, key.clone(), partition, epoch);
    shard.insert(key.clone(), share.clone());
    start_maintenance(broker);
    Ok(share)
}

/// Releases all records that a member has acquired.
pub fn release(broker: &impl Broker, member: &Member) {
    let key = |topic_id, partition| Key {
        group: member.group.clone(),
        topic_id,
        partition,
    };
    let keys = key(Uuid::nil(), i32::MIN)..=key(Uuid::max(), i32::MAX);
    let rules = broker.share_rules(&member.group);
    for shard in broker.share_partitions().partitions.iter() {
        for (_, share) in shard.lock().range(keys.clone()) {
            // The error is ignored, because a closed share-partition has no locks.
            _ = share.update_queue(|queue| queue.release_all(&member.id, &rules));
        }
    }
}

/// Releases a member's records if its session's connection is closed. The member may reconnect before maintenance
/// notices, and has missed the last response.
pub fn release_if_disconnected(broker: &impl Broker, member: &Member) {
    let sessions = broker.share_partitions().sessions.of(member);
    let disconnected = sessions.lock().connection_of(member).is_some_and(is_disconnected);
    if disconnected {
        release(broker, member);
    }
}

fn is_disconnected(connection: &Weak<impl Sized>) -> bool {
    connection.strong_count() == 0
}

/// Returns the partition and its leader epoch, if this node is the leader and its high watermark is current.
fn leader_partition(broker: &impl Broker, key: &Key) -> Result<(Arc<Partition>, i32), ResponseError> {
    let locator = broker.node().locator();
    let partition = match locator.find(TopicKey::Id(key.topic_id), key.partition) {
        Located::Here(partition) if partition.dir().is_blocked() => return Err(ResponseError::KafkaStorageError),
        Located::Here(partition) => partition,
        Located::Elsewhere(_) => return Err(ResponseError::NotLeaderOrFollower),
        Located::NoTopic => return Err(ResponseError::UnknownTopicId),
        Located::NoPartition => return Err(ResponseError::UnknownTopicOrPartition),
    };
    let is_established = |_: &i32| !partition.may_be_replicated() || partition.established_epoch().is_some();
    let epoch = partition.leader_epoch().filter(is_established);
    Ok((partition.clone(), epoch.ok_or(ResponseError::NotLeaderOrFollower)?))
}

/// Starts the maintenance task unless it is running. Call after adding a session or a share-partition.
fn start_maintenance(broker: &Arc<impl Broker>) {
    let is_maintenance_running = &broker.share_partitions().is_maintenance_running;
    // Read the flag before swapping it, so that most requests do not write to a shared cache line.
    if !is_maintenance_running.load(SeqCst) && !is_maintenance_running.swap(true, SeqCst) {
        let (weak, mut pause) = (Arc::downgrade(broker), broker.sleep(MAINTENANCE_INTERVAL));
        broker.spawn(async move {
            loop {
                pause.await;
                match weak.upgrade() {
                    Some(broker) if maintain(&*broker) => pause = broker.sleep(MAINTENANCE_INTERVAL),
                    _ => return,
                }
            }
        });
    }
}

/// Expires locks, and closes disconnected sessions and unused share-partitions. Returns whether the task should
/// continue.
fn maintain(broker: &impl Broker) -> bool {
    let manager = broker.share_partitions();
    let mut groups = HashSet::new();
    for shard in manager.sessions.iter() {
        let mut sessions = shard.lock();
        let closed = sessions.close_where(is_disconnected);
        groups.extend(sessions.groups().cloned());
        drop(sessions);
        closed.iter().for_each(|member| release(broker, member));
    }
    let now_ms = broker.node().clock().monotonic_ms();
    for shard in manager.partitions.iter() {
        shard.lock().retain(|key, share| {
            if share.read_queue(|queue| queue.next_expiry_ms() <= now_ms) == Ok(Some(true)) {
                let rules = broker.share_rules(&key.group);
                _ = share.update_queue(|queue| queue.expire(&rules, now_ms));
            }
            // A session that has opened since `groups` was collected loses nothing: an idle queue is loaded again.
            share.check_open() && (groups.contains(&key.group) || !share.close_if_idle())
        });
    }
    if !manager.is_empty() {
        return true;
    }
    // A request that added an entry before this store did not start a task, so check again afterwards.
    manager.is_maintenance_running.store(false, SeqCst);
    !manager.is_empty() && !manager.is_maintenance_running.swap(true, SeqCst)
}
