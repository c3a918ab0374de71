//! Initializes and deletes share state in `__share_group_state`. The shard emits a [`StateOrder`]; the service executes
//! it and reports the result.
//!
//! Invariants:
//! - A group has at most one order in flight, issued only after the record of its intent is committed, so the next
//!   coordinator can finish it.
//! - An initialization is retried only in a later epoch. If the original request arrives late, it is fenced and cannot
//!   erase later delivery progress.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use node::metadata::image::Image;
use uuid::Uuid;

use super::group::ShareGroup;
use super::state_partitions::topic_bytes;
use crate::group::appends::Waiter;
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::{GroupError, append_error};
use crate::group::persistence::failure_response;
use crate::group::records::share_group::ShareValue;
use crate::group::records::{GroupRecordKey, RecordKind};
use crate::group::runtime::{Now, Response, Runtime, Token};
use crate::group::shard::Shard;
use crate::group::timers::Timer;
use crate::group::topics::TopicPartition;

/// The start offset before delivery begins; `share.auto.offset.reset` then chooses the actual offset.
pub(super) const UNSET_START_OFFSET: i64 = -1;
/// The backoff after the first failure; it doubles with each further failure.
const INITIAL_BACKOFF_MS: u64 = 250;

/// A request to initialize or delete one group's share state. Report its result to [`Shard::states_changed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateOrder {
    pub group: Arc<str>,
    /// By topic id and partition.
    pub changes: BTreeMap<(Uuid, i32), StateChange>,
}

/// A change to the state of one share-partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateChange {
    /// Creates or resets the state.
    Initialize {
        /// Fences requests from earlier epochs.
        state_epoch: i32,
        /// The first offset to deliver; −1 leaves it to `share.auto.offset.reset`.
        start_offset: i64,
    },
    Delete,
}

/// The state changes that failed or whose outcome is unknown.
pub(super) type Failures = BTreeMap<TopicPartition, GroupError>;

/// A shard's pending [`StateOrder`]s, at most one per group.
#[derive(Debug, Default)]
pub(crate) struct StateChangeQueue {
    pending: BTreeMap<Arc<str>, PendingStateChange>,
    /// Issued but not yet polled.
    ready: VecDeque<StateOrder>,
}

#[derive(Debug)]
struct PendingStateChange {
    order: StateOrder,
    /// The waiting admin request, with its success response.
    waiter: Option<(Token, Response)>,
    /// The group's record of the intended change has been appended.
    intent_appended: bool,
}

impl StateChangeQueue {
    pub(crate) fn poll(&mut self) -> Option<StateOrder> {
        self.ready.pop_front()
    }

    pub(super) fn is_pending(&self, group_id: &str) -> bool {
        self.pending.contains_key(group_id)
    }

    /// Whether an admin request is waiting for the group's state change.
    pub(super) fn has_waiter(&self, group_id: &str) -> bool {
        self.pending.get(group_id).is_some_and(|work| work.waiter.is_some())
    }

    fn add_pending_change(
        &mut self,
        group: &Arc<str>,
        changes: BTreeMap<TopicPartition, StateChange>,
        waiter: Option<(Token, Response)>,
    ) {
        let order = StateOrder {
            group: Arc::clone(group),
            changes,
        };
        let work = PendingStateChange {
            order,
            waiter,
            intent_appended: false,
        };
        let before = self.pending.insert(Arc::clone(group), work);
        assert!(before.is_none(), "a group would have two share state changes in flight");
    }
}

/// Starts the share state change that the group needs: unfinished deletions first, otherwise initialization of
/// subscribed partitions.
pub(super) fn sync_states(group: &mut ShareGroup, image: &Image, runtime: &mut Runtime) {
    let is_complete = group.data.cache.initialized_at_offset == Some(image.offset());
    if is_complete || group.data.backoff.is_some() || runtime.share_orders.is_pending(&group.id) {
        return;
    }
    let states = group.state_partitions();
    if !states.deleting.is_empty() {
        let topics = states.deleting.keys().copied().collect();
        return delete(group, &topics, None, image, runtime);
    }
    let mut offsets = BTreeMap::new();
    for topic in group.topics().filter_map(|name| image.topic(name)) {
        let partitions = (0..topic.partitions.len() as i32).map(|index| (topic.id, index));
        let missing = partitions.filter(|&partition| !states.is_initialized(partition));
        // A partition added to a topic that the group already consumes starts at 0, so that no record is skipped. A
        // retried initialization may belong to the group's first request, so it uses `share.auto.offset.reset`.
        let is_added = |partition| states.initialized.contains_key(&topic.id) && !states.is_initializing(partition);
        offsets.extend(missing.map(|partition| (partition, if is_added(partition) { 0 } else { UNSET_START_OFFSET })));
    }
    if offsets.is_empty() {
        group.data.cache.initialized_at_offset = Some(image.offset());
    } else if fits_in_memory(group, &offsets, image, runtime) {
        initialize(group, offsets, None, image, runtime);
    } else {
        group.data.failures = group.data.failures.saturating_add(1);
        back_off(group, runtime);
    }
}

/// Whether the offset memory budget allows tracking these partitions too.
pub(super) fn fits_in_memory(
    group: &ShareGroup,
    offsets: &BTreeMap<TopicPartition, i64>,
    image: &Image,
    runtime: &Runtime,
) -> bool {
    let states = group.state_partitions();
    let mut new: BTreeMap<Uuid, usize> = BTreeMap::new();
    for &partition in offsets.keys() {
        if !states.is_initialized(partition) && !states.is_initializing(partition) {
            *new.entry(partition.0).or_default() += 1;
        }
    }
    let bytes = |(id, count)| Some(topic_bytes(&image.topic_by_id(id)?.name, count));
    let added = new.into_iter().filter_map(bytes).sum();
    runtime.config.offset_memory.fits(added)
}

/// Requests initialization of existing partitions at these start offsets.
pub(super) fn initialize(
    group: &mut ShareGroup,
    offsets: BTreeMap<TopicPartition, i64>,
    waiter: Option<(Token, Response)>,
    image: &Image,
    runtime: &mut Runtime,
) {
    if offsets.keys().any(|&it| group.state_partitions().is_initializing(it)) {
        group.bump_epoch(group.metadata_hash());
        runtime.counters.events.share_epochs.add(1);
    }
    group.update_state_partitions(|states| {
        for &partition in offsets.keys() {
            if let Some(topic) = image.topic_by_id(partition.0) {
                states.mark_initializing(&topic.name, partition);
            }
        }
    });
    let state_epoch = group.epoch();
    let change = |start_offset| StateChange::Initialize {
        state_epoch,
        start_offset,
    };
    let changes = offsets.into_iter().map(|(it, offset)| (it, change(offset)));
    runtime
        .share_orders
        .add_pending_change(&group.id, changes.collect(), waiter);
}

/// Requests deletion of all share state of these topics. A deleted topic's state is removed with the topic, so it is
/// only dropped from the lists.
pub(super) fn delete(
    group: &mut ShareGroup,
    topics: &BTreeSet<Uuid>,
    waiter: Option<(Token, Response)>,
    image: &Image,
    runtime: &mut Runtime,
) {
    let mut changes = BTreeMap::new();
    group.update_state_partitions(|states| {
        for &id in topics {
            let Some(topic) = image.topic_by_id(id) else {
                states.remove_topic(id);
                continue;
            };
            states.mark_deleting(id);
            changes.extend((0..topic.partitions.len() as i32).map(|index| ((id, index), StateChange::Delete)));
        }
    });
    runtime.share_orders.add_pending_change(&group.id, changes, waiter);
}

/// Delays the group's automatic share state requests with exponential backoff.
pub(super) fn back_off(group: &mut ShareGroup, runtime: &mut Runtime) {
    let backoff_ms = INITIAL_BACKOFF_MS << group.data.failures.saturating_sub(1).min(20);
    let backoff_ms = backoff_ms.min(runtime.config.share.max_retry_pause_ms);
    let timer = Timer::ShareStates {
        group: Arc::clone(&group.id),
    };
    runtime.timers.cancel(group.data.backoff.take());
    group.data.backoff = Some(runtime.schedule(backoff_ms, timer));
}

pub(crate) fn on_backoff_elapsed(group: &mut Group, runtime: &mut Runtime) {
    if let Kind::Share(share) = &mut group.kind {
        share.data.backoff = None;
        sync_states(share, &runtime.image(), runtime);
        append_changes_and_intent(group, runtime);
    }
}

/// Appends the group's changes. A planned [`StateOrder`] is issued after they are committed.
pub(super) fn append_changes_and_intent(group: &mut Group, runtime: &mut Runtime) {
    group.append_changes(Vec::new(), runtime);
    if let Some(work) = runtime.share_orders.pending.get_mut(&group.id)
        && !std::mem::replace(&mut work.intent_appended, true)
    {
        let append = group.records_append.and_then(|id| runtime.appends.get_mut(id));
        let waiters = &mut append.expect("every state change appends a record").waiters;
        waiters.push(Waiter::StateOrder(Arc::clone(&group.id)));
    }
}

/// Fails all waiting admin requests when the shard is unloaded.
pub(crate) fn fail_all(runtime: &mut Runtime, error: ResponseError) {
    let orders = std::mem::take(&mut runtime.share_orders);
    for (token, response) in orders.pending.into_values().filter_map(|work| work.waiter) {
        runtime.respond(token, failure_response(response, error));
    }
}

impl Shard {
    /// Whether a share state change of this group is in progress. Until it ends, admin requests get
    /// COORDINATOR_LOAD_IN_PROGRESS.
    pub fn is_changing_states(&self, group_id: &str) -> bool {
        self.runtime.share_orders.is_pending(group_id)
    }

    /// Reports the result of a [`StateOrder`]; call once for each. `failures` lists the changes that failed or whose
    /// outcome is unknown.
    pub fn states_changed(&mut self, group_id: &str, failures: &BTreeMap<(Uuid, i32), GroupError>, now: Now) {
        self.runtime.now = now;
        let runtime = &mut self.runtime;
        let Some(PendingStateChange { order, waiter, .. }) = runtime.share_orders.pending.remove(group_id) else {
            return;
        };
        if let Some(group) = self.groups.get_mut(group_id)
            && let Kind::Share(share) = &mut group.kind
        {
            apply_outcome(share, &order, failures);
            if failures.is_empty() {
                share.data.failures = 0;
                sync_states(share, &runtime.image(), runtime);
            } else {
                share.data.failures = share.data.failures.saturating_add(1);
                back_off(share, runtime);
            }
            append_changes_and_intent(group, runtime);
        }
        if let Some((token, response)) = waiter {
            self.complete_admin_request(group_id, token, response, failures);
        }
    }

    /// Issues the group's [`StateOrder`] after its intent record is committed, or fails it if the append failed or
    /// timed out.
    pub(crate) fn on_intent_stored(&mut self, group_id: &str, result: Result<(), ResponseError>) {
        let (now, runtime) = (self.runtime.now, &mut self.runtime);
        let Some(work) = runtime.share_orders.pending.get(group_id) else {
            return;
        };
        let error = match result {
            Ok(()) if work.order.changes.is_empty() => return self.states_changed(group_id, &Failures::new(), now),
            Ok(()) => {
                debug_assert!(
                    is_intent_committed(&self.groups[group_id], &work.order),
                    "share state would be initialized before the group's record of it is committed"
                );
                return runtime.share_orders.ready.push_back(work.order.clone());
            }
            Err(error) => append_error(error),
        };
        let work = runtime.share_orders.pending.remove(group_id);
        if let Some((token, response)) = work.and_then(|work| work.waiter) {
            runtime.respond(token, failure_response(response, error));
        }
        if let Some(Kind::Share(share)) = self.groups.get_mut(group_id).map(|group| &mut group.kind) {
            share.data.failures = share.data.failures.saturating_add(1);
            back_off(share, runtime);
        }
    }

    /// Removes a deleted topic from all share groups. Its share state is deleted with the topic.
    pub fn forget_share_states(&mut self, topic_id: Uuid, now: Now) {
        self.runtime.now = now;
        for group in self.groups.values_mut() {
            if let Kind::Share(share) = &mut group.kind
                && share.state_partitions().has_topic(topic_id)
            {
                share.update_state_partitions(|states| states.remove_topic(topic_id));
                group.append_changes(Vec::new(), &mut self.runtime);
            }
        }
    }

    /// Removes topics that were deleted while no coordinator was active. The local metadata may lag, and removing a
    /// live topic would reset its share state, so a topic must be missing in two consecutive checks.
    pub(crate) fn remove_missing_topics(&mut self) {
        let image = self.runtime.image();
        for group in self.groups.values_mut() {
            let Kind::Share(share) = &mut group.kind else { continue };
            let missing = share
                .state_partitions()
                .topics()
                .filter(|&id| image.topic_by_id(id).is_none());
            let (deleted, new): (BTreeSet<Uuid>, _) = missing.partition(|id| share.data.cache.missing.contains(id));
            share.data.cache.missing = new;
            if !deleted.is_empty() {
                share.update_state_partitions(|states| deleted.into_iter().for_each(|id| states.remove_topic(id)));
                group.append_changes(Vec::new(), &mut self.runtime);
            }
        }
    }
}

/// Whether the group's committed record lists every partition that `order` initializes.
fn is_intent_committed(group: &Group, order: &StateOrder) -> bool {
    let value = group.stored.get(&GroupRecordKey::Share(RecordKind::States));
    let Some(Ok(ShareValue::States(states))) = value.map(|it| ShareValue::decode(&RecordKind::States, it)) else {
        return false;
    };
    let mut initialized = order.changes.iter().filter(|it| *it.1 != StateChange::Delete);
    initialized.all(|(&it, _)| states.is_initializing(it) || states.is_initialized(it))
}

fn apply_outcome(group: &mut ShareGroup, order: &StateOrder, failures: &Failures) {
    if failures.len() == order.changes.len() {
        return;
    }
    let unfinished: BTreeSet<Uuid> = failures.keys().map(|(id, _)| *id).collect();
    group.update_state_partitions(|states| {
        for (&partition, change) in &order.changes {
            match change {
                StateChange::Initialize { .. } if !failures.contains_key(&partition) => {
                    states.mark_initialized(partition)
                }
                StateChange::Delete if !unfinished.contains(&partition.0) => states.remove_topic(partition.0),
                _ => {}
            }
        }
    });
    group.data.cache.has_new_states = true;
}
