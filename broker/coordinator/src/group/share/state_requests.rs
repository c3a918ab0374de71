//! Requests the initialization and deletion of states in `__share_group_state`. The shard orders it; who carries an order out tells
//! what came of it.
//!
//! Invariants:
//! - A group has one order under way at most, and that is given only when the record that announces it is committed. So the next
//!   coordinator finds what is half done.
//! - A first state that was asked for before is asked for again only in a later epoch. Should the first request still arrive, it is fenced,
//!   and does not wipe out what was delivered since.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use node::metadata::image::Image;
use storage::planted::{Bug, is_planted};
use uuid::Uuid;

use super::group::ShareGroup;
use super::state_partitions::topic_bytes;
use crate::group::appends::Waiter;
use crate::group::errors::append_error;
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::GroupError;
use crate::group::persistence::unstored;
use crate::group::runtime::{Now, Response, Runtime, Token};
use crate::group::shard::Shard;
use crate::group::timers::Timer;
use crate::group::topics::TopicPartition;

/// The start offset of a state in which nothing has begun: `share.auto.offset.reset` will say where.
pub(super) const NOT_BEGUN: i64 = -1;
/// The pause after the first failure; it doubles with each further one.
const FIRST_PAUSE_MS: u64 = 250;

/// Work on the states of one group. Its outcome goes to [`Shard::states_changed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateOrder {
    /// Whose they are.
    pub group: Arc<str>,
    /// By topic id and partition.
    pub changes: BTreeMap<(Uuid, i32), StateChange>,
}

/// What is to become of one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateChange {
    /// It is made, or made anew.
    Initialize {
        /// Fences what was asked in earlier ones.
        state_epoch: i32,
        /// Where delivery begins; −1 leaves that open.
        start_offset: i64,
    },
    /// It goes.
    Delete,
}

/// The changes of an order that were not made, or not for certain.
pub(super) type Failures = BTreeMap<TopicPartition, GroupError>;

/// The orders of a shard.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    under_way: BTreeMap<Arc<str>, Work>,
    /// Given, and not polled yet.
    given: VecDeque<StateOrder>,
}

#[derive(Debug)]
struct Work {
    order: StateOrder,
    /// An administrator's request, and its answer for success.
    asker: Option<(Token, Response)>,
    /// The record that announces it is appended.
    is_announced: bool,
}

impl Orders {
    pub(crate) fn poll(&mut self) -> Option<StateOrder> {
        self.given.pop_front()
    }

    pub(super) fn is_under_way(&self, group_id: &str) -> bool {
        self.under_way.contains_key(group_id)
    }

    /// Whether an administrator waits for the group's order.
    pub(super) fn is_awaited(&self, group_id: &str) -> bool {
        self.under_way.get(group_id).is_some_and(|work| work.asker.is_some())
    }

    fn plan(
        &mut self,
        group: &Arc<str>,
        changes: BTreeMap<TopicPartition, StateChange>,
        asker: Option<(Token, Response)>,
    ) {
        let order = StateOrder {
            group: Arc::clone(group),
            changes,
        };
        let work = Work {
            order,
            asker,
            is_announced: false,
        };
        let before = self.under_way.insert(Arc::clone(group), work);
        assert!(before.is_none(), "a group has one order at a time");
    }
}

/// Orders what the group lacks: the end of deletions that were begun, else the states of subscribed partitions.
pub(super) fn tend(group: &mut ShareGroup, image: &Image, runtime: &mut Runtime) {
    let is_complete = group.seen.complete_at == Some(image.offset());
    if is_complete || group.pause.is_some() || runtime.share_orders.is_under_way(&group.id) {
        return;
    }
    let states = group.states();
    if !states.deleting.is_empty() {
        let topics = states.deleting.keys().copied().collect();
        return delete(group, &topics, None, image, runtime);
    }
    let mut offsets = BTreeMap::new();
    for topic in group.topics().filter_map(|name| image.topic(name)) {
        let partitions = (0..topic.partitions.len() as i32).map(|index| (topic.id, index));
        let lacking = partitions.filter(|&partition| !states.is_initialized(partition));
        // A partition that was added to a topic which the group reads starts at 0, so that none of its records is skipped. One whose
        // initialization is repeated may be of the group's first request, and keeps to `share.auto.offset.reset`.
        let is_added = |partition| states.initialized.contains_key(&topic.id) && !states.is_initializing(partition);
        offsets.extend(lacking.map(|partition| (partition, if is_added(partition) { 0 } else { NOT_BEGUN })));
    }
    if offsets.is_empty() {
        group.seen.complete_at = Some(image.offset());
    } else if has_room(group, &offsets, image, runtime) {
        initialize(group, offsets, None, image, runtime);
    } else {
        group.failures = group.failures.saturating_add(1);
        pause(group, runtime);
    }
}

/// Whether there is memory to list these partitions, too.
pub(super) fn has_room(
    group: &ShareGroup,
    offsets: &BTreeMap<TopicPartition, i64>,
    image: &Image,
    runtime: &Runtime,
) -> bool {
    let states = group.states();
    let mut new: BTreeMap<Uuid, usize> = BTreeMap::new();
    for &partition in offsets.keys() {
        if !states.is_initialized(partition) && !states.is_initializing(partition) {
            *new.entry(partition.0).or_default() += 1;
        }
    }
    let bytes = |(id, count)| Some(topic_bytes(&image.topic_by_id(id)?.name, count));
    let more = new.into_iter().filter_map(bytes).sum();
    runtime.config.offset_memory.has_room(more)
}

/// Orders states that begin at these offsets, of partitions that the metadata has.
pub(super) fn initialize(
    group: &mut ShareGroup,
    offsets: BTreeMap<TopicPartition, i64>,
    asker: Option<(Token, Response)>,
    image: &Image,
    runtime: &mut Runtime,
) {
    if offsets.keys().any(|&it| group.states().is_initializing(it)) && !is_planted(Bug::ShareStateAskedInSameEpoch) {
        group.next_epoch(group.metadata_hash(), runtime);
    }
    group.change_states(|states| {
        for &partition in offsets.keys() {
            if let Some(topic) = image.topic_by_id(partition.0) {
                states.begin(&topic.name, partition);
            }
        }
    });
    let state_epoch = group.epoch();
    let change = |start_offset| StateChange::Initialize {
        state_epoch,
        start_offset,
    };
    let changes = offsets.into_iter().map(|(it, offset)| (it, change(offset)));
    runtime.share_orders.plan(&group.id, changes.collect(), asker);
}

/// Orders that all states of these topics go. Those of a deleted topic go with it, and are only forgotten.
pub(super) fn delete(
    group: &mut ShareGroup,
    topics: &BTreeSet<Uuid>,
    asker: Option<(Token, Response)>,
    image: &Image,
    runtime: &mut Runtime,
) {
    let mut changes = BTreeMap::new();
    group.change_states(|states| {
        for &id in topics {
            let Some(topic) = image.topic_by_id(id) else {
                states.forget(id);
                continue;
            };
            states.doom(id);
            changes.extend((0..topic.partitions.len() as i32).map(|index| ((id, index), StateChange::Delete)));
        }
    });
    runtime.share_orders.plan(&group.id, changes, asker);
}

/// The group orders nothing by itself for a while.
pub(super) fn pause(group: &mut ShareGroup, runtime: &mut Runtime) {
    let pause_ms = FIRST_PAUSE_MS << group.failures.saturating_sub(1).min(20);
    let pause_ms = pause_ms.min(runtime.config.share.max_retry_pause_ms);
    let timer = Timer::ShareStates {
        group: Arc::clone(&group.id),
    };
    runtime.timers.cancel(group.pause.take());
    group.pause = Some(runtime.schedule(pause_ms, timer));
}

/// The pause is over.
pub(crate) fn pause_ended(group: &mut Group, runtime: &mut Runtime) {
    if let Kind::Share(share) = &mut group.kind {
        share.pause = None;
        tend(share, &runtime.image(), runtime);
        write(group, runtime);
    }
}

/// Appends what has changed in the group. An order that is planned waits for that.
pub(super) fn write(group: &mut Group, runtime: &mut Runtime) {
    group.write(Vec::new(), runtime);
    if let Some(work) = runtime.share_orders.under_way.get_mut(&group.id)
        && !std::mem::replace(&mut work.is_announced, true)
    {
        if is_planted(Bug::ShareOrderBeforeRecord) {
            return runtime.share_orders.given.push_back(work.order.clone());
        }
        let append = group.parts_append.and_then(|id| runtime.appends.get_mut(id));
        let waiters = &mut append.expect("who plans an order writes the states").waiters;
        waiters.push(Waiter::StateOrder(Arc::clone(&group.id)));
    }
}

/// The shard is unloaded.
pub(crate) fn fail_all(runtime: &mut Runtime, error: ResponseError) {
    let orders = std::mem::take(&mut runtime.share_orders);
    for (token, response) in orders.under_way.into_values().filter_map(|work| work.asker) {
        runtime.respond(token, unstored(response, error));
    }
}

impl Shard {
    /// Whether an order of this group is under way. Until it has ended, administrators are told COORDINATOR_LOAD_IN_PROGRESS.
    pub fn is_changing_states(&self, group_id: &str) -> bool {
        self.runtime.share_orders.is_under_way(group_id)
    }

    /// Tells what came of a group's order: the changes that were not made, or not for certain. Every order needs one call.
    pub fn states_changed(&mut self, group_id: &str, failures: &BTreeMap<(Uuid, i32), GroupError>, now: Now) {
        self.runtime.now = now;
        let runtime = &mut self.runtime;
        let Some(Work { order, asker, .. }) = runtime.share_orders.under_way.remove(group_id) else {
            return;
        };
        if let Some(group) = self.groups.get_mut(group_id)
            && let Kind::Share(share) = &mut group.kind
        {
            take_outcome(share, &order, failures);
            if failures.is_empty() {
                share.failures = 0;
                tend(share, &runtime.image(), runtime);
            } else {
                share.failures = share.failures.saturating_add(1);
                pause(share, runtime);
            }
            write(group, runtime);
        }
        if let Some((token, response)) = asker {
            self.answer_administrator(group_id, token, response, failures);
        }
    }

    /// The append that announces a group's order has ended, or has taken too long.
    pub(crate) fn order_announced(&mut self, group_id: &str, result: Result<(), ResponseError>) {
        let (now, runtime) = (self.runtime.now, &mut self.runtime);
        let Some(work) = runtime.share_orders.under_way.get(group_id) else {
            return;
        };
        let error = match result {
            Ok(()) if work.order.changes.is_empty() => return self.states_changed(group_id, &Failures::new(), now),
            Ok(()) => return runtime.share_orders.given.push_back(work.order.clone()),
            Err(error) => append_error(error),
        };
        let work = runtime.share_orders.under_way.remove(group_id);
        if let Some((token, response)) = work.and_then(|work| work.asker) {
            runtime.respond(token, unstored(response, error));
        }
        if let Some(Kind::Share(share)) = self.groups.get_mut(group_id).map(|group| &mut group.kind) {
            share.failures = share.failures.saturating_add(1);
            pause(share, runtime);
        }
    }

    /// A topic was deleted, and its states with it: share groups forget them.
    pub fn forget_share_states(&mut self, topic_id: Uuid, now: Now) {
        self.runtime.now = now;
        for group in self.groups.values_mut() {
            if let Kind::Share(share) = &mut group.kind
                && share.states().has_topic(topic_id)
            {
                share.change_states(|states| states.forget(topic_id));
                group.write(Vec::new(), &mut self.runtime);
            }
        }
    }

    /// The same for topics that were deleted while no coordinator listened. The metadata here may be older than a topic, and a state
    /// that is forgotten would be made anew: so only those go that were missing at the last look, too.
    pub(crate) fn forget_missing_topics(&mut self) {
        let image = self.runtime.image();
        for group in self.groups.values_mut() {
            let Kind::Share(share) = &mut group.kind else { continue };
            let missing = share.states().topics().filter(|&id| image.topic_by_id(id).is_none());
            let (gone, new): (BTreeSet<Uuid>, _) = missing.partition(|id| share.seen.missing.contains(id));
            share.seen.missing = new;
            if !gone.is_empty() {
                share.change_states(|states| gone.into_iter().for_each(|id| states.forget(id)));
                group.write(Vec::new(), &mut self.runtime);
            }
        }
    }
}

fn take_outcome(group: &mut ShareGroup, order: &StateOrder, failures: &Failures) {
    if failures.len() == order.changes.len() {
        return;
    }
    let unfinished: BTreeSet<Uuid> = failures.keys().map(|(id, _)| *id).collect();
    group.change_states(|states| {
        for (&partition, change) in &order.changes {
            match change {
                StateChange::Initialize { .. } if !failures.contains_key(&partition) => states.made(partition),
                StateChange::Delete if !unfinished.contains(&partition.0) => states.forget(partition.0),
                _ => {}
            }
        }
    });
    group.seen.has_new_states = true;
}
