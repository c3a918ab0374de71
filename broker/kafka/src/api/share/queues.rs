//! The share sessions and the queues of this broker, and the task that keeps them while there are any.
//!
//! There is no broker-wide lock: sessions are sharded by member, and queues by share-partition. No thread holds two shards. A queue's own
//! lock can be taken inside its shard's, which a request does only as a session or a queue begins or ends.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::ResponseError;
use node::{Partition, TopicKey};
use parking_lot::Mutex;
use uuid::Uuid;
use weir_config::BrokerConfig;
use weir_coordinator::share::sessions::{Member, Sessions};
use weir_coordinator::share::{Key, Queue};
use weir_metrics::Sharded;
use weir_network::connection::ConnectionInfo;

use super::rules_of;
use super::served::Served;
use crate::api::Context;
use crate::api::epochs::is_beginning;
use crate::api::located::here;

/// So often it is looked at which locks, connections and leads are over.
const KEPT_EACH: Duration = Duration::from_millis(50);

/// See the [module](self).
pub(in crate::api) struct Queues {
    sessions: Sharded<Mutex<Sessions<Weak<ConnectionInfo>>>>,
    served: Sharded<Mutex<BTreeMap<Key, Arc<Served>>>>,
    /// Whether the task runs that calls [`keep`].
    is_kept: AtomicBool,
}

impl Queues {
    pub(in crate::api) fn new(config: &BrokerConfig) -> Self {
        let sessions = Sessions::new(config.shares.max_sessions, config.network.max_fetch_session_partitions);
        Queues {
            sessions: Sharded::per_key(|| Mutex::new(sessions.new_shard())),
            served: Sharded::per_key(Mutex::default),
            is_kept: AtomicBool::new(false),
        }
    }

    fn shard_of(&self, key: &Key) -> &Mutex<BTreeMap<Key, Arc<Served>>> {
        self.served.of((&key.group, key.topic_id, key.partition))
    }

    fn lasting(&self, key: &Key) -> Option<Arc<Served>> {
        let served = self.shard_of(key).lock().get(key).cloned();
        served.filter(|served| served.lasts())
    }

    fn is_empty(&self) -> bool {
        self.sessions.iter().all(|shard| shard.lock().is_empty())
            && self.served.iter().all(|shard| shard.lock().is_empty())
    }
}

impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues").finish_non_exhaustive()
    }
}

/// Locks the shard of the sessions that has this member's.
pub(super) fn with_sessions<T>(
    context: &Arc<Context>,
    member: &Member,
    act: impl FnOnce(&mut Sessions<Weak<ConnectionInfo>>) -> T,
) -> T {
    let result = act(&mut context.queues.sessions.of(member).lock());
    have_kept(context);
    result
}

/// The queue of a key, if there is one.
///
/// # Errors
/// This node does not lead the partition.
pub(super) fn find(context: &Context, key: &Key) -> Result<Option<Arc<Served>>, ResponseError> {
    led(context, key)?;
    Ok(context.queues.lasting(key))
}

/// The same; one is begun where there is none. The group's offsets may have been reset before a new member came: for that one
/// an idle queue is loaded anew, and any other finds it out by a save.
pub(super) fn find_or_begin(
    context: &Arc<Context>,
    key: &Key,
    is_new_member: bool,
) -> Result<Arc<Served>, ResponseError> {
    let (partition, epoch) = led(context, key)?;
    if !is_new_member && let Some(served) = context.queues.lasting(key) {
        return Ok(served);
    }
    let mut shard = context.queues.shard_of(key).lock();
    let is_good = |served: &&Arc<Served>| served.lasts() && !(is_new_member && served.close_if_idle());
    if let Some(served) = shard.get(key).filter(is_good) {
        if is_new_member {
            _ = served.change(Queue::touch);
        }
        return Ok(served.clone());
    }
    let served = Served::new(context, key.clone(), partition, epoch);
    shard.insert(key.clone(), served.clone());
    have_kept(context);
    Ok(served)
}

/// Releases all that a member holds.
pub(super) fn release(context: &Context, member: &Member) {
    let key = |topic_id, partition| Key {
        group: member.group.clone(),
        topic_id,
        partition,
    };
    let keys = key(Uuid::nil(), i32::MIN)..=key(Uuid::max(), i32::MAX);
    let rules = rules_of(context, &member.group);
    for shard in context.queues.served.iter() {
        for (_, served) in shard.lock().range(keys.clone()) {
            // One that is over has no locks.
            _ = served.change(|queue| queue.release_all(&member.id, &rules));
        }
    }
}

/// The same if the connection of its session is gone: it may be back before that is noticed, and knows nothing of the last answer.
pub(super) fn release_if_gone(context: &Context, member: &Member) {
    let sessions = context.queues.sessions.of(member);
    let was_gone = sessions.lock().connection_of(member).is_some_and(is_gone);
    if was_gone {
        release(context, member);
    }
}

fn is_gone(connection: &Weak<ConnectionInfo>) -> bool {
    connection.strong_count() == 0
}

/// The partition, and the epoch in which this node leads it and knows what is committed.
fn led(context: &Context, key: &Key) -> Result<(Arc<Partition>, i32), ResponseError> {
    let (locator, topic) = (context.node.locator(), TopicKey::Id(key.topic_id));
    let partition = here(locator.find(topic, key.partition), topic)?;
    let epoch = partition.leader_epoch().filter(|_| !is_beginning(partition));
    Ok((partition.clone(), epoch.ok_or(ResponseError::NotLeaderOrFollower)?))
}

/// Starts the task unless it runs. Call it after a session or a queue is added.
fn have_kept(context: &Arc<Context>) {
    let is_kept = &context.queues.is_kept;
    // The load keeps requests from writing a shared cache line.
    if !is_kept.load(SeqCst) && !is_kept.swap(true, SeqCst) {
        let context = Arc::downgrade(context);
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_EACH).await;
            while context.upgrade().is_some_and(|context| keep(&context)) {
                tokio::time::sleep(KEPT_EACH).await;
            }
        });
    }
}

/// Ends what is over. Returns whether the task goes on.
fn keep(context: &Context) -> bool {
    let queues = &context.queues;
    let mut groups = HashSet::new();
    for shard in queues.sessions.iter() {
        let mut sessions = shard.lock();
        let gone = sessions.close_where(is_gone);
        groups.extend(sessions.groups().cloned());
        drop(sessions);
        gone.iter().for_each(|member| release(context, member));
    }
    let now_ms = context.node.clock().monotonic_ms();
    for shard in queues.served.iter() {
        shard.lock().retain(|key, served| {
            if served.look(|queue| queue.next_expiry_ms() <= now_ms) == Ok(Some(true)) {
                let rules = rules_of(context, &key.group);
                _ = served.change(|queue| queue.expire(&rules, now_ms));
            }
            // A session that has opened since `groups` was collected loses nothing: an idle queue is loaded again.
            served.lasts() && (groups.contains(&key.group) || !served.close_if_idle())
        });
    }
    if !queues.is_empty() {
        return true;
    }
    // A request that added something before this store has started no task, so look again after it.
    queues.is_kept.store(false, SeqCst);
    !queues.is_empty() && !queues.is_kept.swap(true, SeqCst)
}

#[cfg(test)]
mod tests;
