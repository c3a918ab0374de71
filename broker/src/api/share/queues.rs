//! The share sessions and the queues of this broker, and the task that keeps them while there are any.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use uuid::Uuid;

use super::rules_of;
use super::served::Served;
use crate::api::Context;
use crate::api::epochs::is_beginning;
use crate::api::located::here;
use crate::config::BrokerConfig;
use crate::connection::ConnectionInfo;
use crate::share::sessions::{Member, Sessions};
use crate::share::{Key, Queue};
use node::{Partition, TopicKey};

/// So often it is looked at which locks, connections and leads are over.
const KEPT_EACH: Duration = Duration::from_millis(50);

/// See the [module](self).
pub(in crate::api) struct Queues(Mutex<Inner>);

struct Inner {
    sessions: Sessions<Weak<ConnectionInfo>>,
    served: BTreeMap<Key, Arc<Served>>,
    is_kept: bool,
}

impl Queues {
    pub(in crate::api) fn new(config: &BrokerConfig) -> Self {
        Queues(Mutex::new(Inner {
            sessions: Sessions::new(config.shares.max_sessions, config.network.max_fetch_session_partitions),
            served: BTreeMap::new(),
            is_kept: false,
        }))
    }
}

impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues").finish_non_exhaustive()
    }
}

/// Looks at the sessions, or changes them.
pub(super) fn with_sessions<T>(
    context: &Arc<Context>,
    act: impl FnOnce(&mut Sessions<Weak<ConnectionInfo>>) -> T,
) -> T {
    let mut inner = context.queues.0.lock();
    inner.have_kept(context);
    act(&mut inner.sessions)
}

/// The queue of a key, if there is one.
///
/// # Errors
/// This node does not lead the partition.
pub(super) fn find(context: &Context, key: &Key) -> Result<Option<Arc<Served>>, ResponseError> {
    led(context, key)?;
    let served = context.queues.0.lock().served.get(key).cloned();
    Ok(served.filter(|served| served.lasts()))
}

/// The same; one is begun where there is none. The group's offsets may have been reset before a new member came: for that one
/// an idle queue is loaded anew, and any other finds it out by a save.
pub(super) fn find_or_begin(
    context: &Arc<Context>,
    key: &Key,
    is_new_member: bool,
) -> Result<Arc<Served>, ResponseError> {
    let (partition, epoch) = led(context, key)?;
    let mut inner = context.queues.0.lock();
    let is_good = |served: &&Arc<Served>| served.lasts() && !(is_new_member && served.close_if_idle());
    if let Some(served) = inner.served.get(key).filter(is_good) {
        if is_new_member {
            _ = served.change(Queue::touch);
        }
        return Ok(served.clone());
    }
    let served = Served::new(context, key.clone(), partition, epoch);
    inner.served.insert(key.clone(), served.clone());
    inner.have_kept(context);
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
    for (_, served) in context.queues.0.lock().served.range(keys) {
        // One that is over has no locks.
        _ = served.change(|queue| queue.release_all(&member.id, &rules));
    }
}

/// The same if the connection of its session is gone: it may be back before that is noticed, and knows nothing of the last answer.
pub(super) fn release_if_gone(context: &Context, member: &Member) {
    let was_gone = context
        .queues
        .0
        .lock()
        .sessions
        .connection_of(member)
        .is_some_and(is_gone);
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

impl Inner {
    fn have_kept(&mut self, context: &Arc<Context>) {
        if !std::mem::replace(&mut self.is_kept, true) {
            let context = Arc::downgrade(context);
            tokio::spawn(async move {
                tokio::time::sleep(KEPT_EACH).await;
                while context.upgrade().is_some_and(|context| keep(&context)) {
                    tokio::time::sleep(KEPT_EACH).await;
                }
            });
        }
    }
}

/// Ends what is over. Whether anything is left.
fn keep(context: &Context) -> bool {
    let gone = context.queues.0.lock().sessions.close_where(is_gone);
    gone.iter().for_each(|member| release(context, member));
    let now_ms = context.node.clock().monotonic_ms();
    let Inner {
        sessions,
        served,
        is_kept,
    } = &mut *context.queues.0.lock();
    served.retain(|key, served| {
        if served.look(|queue| queue.next_expiry_ms() <= now_ms) == Ok(Some(true)) {
            let rules = rules_of(context, &key.group);
            _ = served.change(|queue| queue.expire(&rules, now_ms));
        }
        served.lasts() && (sessions.has_group(&key.group) || !served.close_if_idle())
    });
    *is_kept = !sessions.is_empty() || !served.is_empty();
    *is_kept
}
