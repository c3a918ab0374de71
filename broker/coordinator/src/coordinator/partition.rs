//! The coordinator of one partition of an internal topic.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use consensus::{BatchEnd, CommitStatus};
use kafka_protocol::ResponseError;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::append::{Appender, FlushUrgency};
use super::checkpoint::LastCheckpoint;
use super::load::ShardLoader;
use super::partition_watcher::PartitionWatcher;
use super::shards::ShardContext;
use crate::group;
use crate::machine::{AppendId, Effect, Machine, Now, Token};
use node::{Node, Partition};

/// Receives a request's response. Closes without one if the coordinator stops serving.
pub type Answer<R = group::Response> = oneshot::Receiver<R>;

/// Runs the state machine (shard) of one partition of an internal topic.
pub struct Coordinator<M: Machine = group::Shard> {
    pub(super) partition: Arc<Partition>,
    this: Weak<Self>,
    node: Weak<Node>,
    pub(super) context: Arc<ShardContext<M>>,
    state: Mutex<State<M>>,
    /// Locked while a checkpoint is being written.
    pub(super) last_checkpoint: Mutex<LastCheckpoint>,
    /// Set when loading completes; cleared by the check for offsets of deleted topics.
    just_loaded: AtomicBool,
}

struct State<M: Machine> {
    phase: Phase<M>,
    /// This node's leader epoch, if the partition is replicated.
    epoch: Option<i32>,
    /// Incremented on each unload, so that results for an old shard do not reach its successor.
    generation: u64,
    /// New requests are rejected, and waiting ones are dropped after the pending appends commit.
    stopping: bool,
    /// The response channel of each pending request.
    waiting: BTreeMap<Token, oneshot::Sender<M::Response>>,
    last_token: u64,
    /// Appends not yet known to be committed, in log order.
    uncommitted: VecDeque<UncommittedAppend>,
    /// Set while a thread is executing effects.
    running_effects: bool,
    /// This shard's contribution to [`ShardContext::weight`].
    weight: usize,
}

enum Phase<M> {
    /// Another node leads the partition.
    NotLeader,
    /// Committed records remain to be loaded. `None` while a thread is loading them.
    Loading(Option<Box<ShardLoader<M>>>),
    Serving(Box<M>),
    /// Out of service, until a restart or permanently, for this reason.
    Closed(Arc<str>),
}

/// The status of a coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Service {
    /// Another node is the coordinator.
    Elsewhere,
    /// Replaying the log.
    Loading,
    Serving,
    /// Out of service, until a restart or permanently, for this reason.
    Closed(Arc<str>),
}

/// A handle to the shard that issued an order (asynchronous work). Valid until that shard is unloaded.
pub struct Orderer<M: Machine> {
    coordinator: Weak<Coordinator<M>>,
    generation: u64,
    /// The shard's leader epoch; `None` if an unreplicated partition has not elected its leader yet.
    pub epoch: Option<i32>,
    /// The shard's partition.
    pub partition: storage::journal::GroupId,
}

impl<M: Machine> Orderer<M> {
    /// Reports the order's result to the shard, unless the shard was unloaded.
    pub fn complete(&self, update: impl FnOnce(&mut M, Now)) {
        let Some(coordinator) = self.coordinator.upgrade() else {
            return;
        };
        let mut state = coordinator.state.lock();
        if state.generation == self.generation
            && let Phase::Serving(shard) = &mut state.phase
        {
            update(shard, coordinator.context.shared.now());
            coordinator.run_effects(state);
        }
    }
}

struct UncommittedAppend {
    id: AppendId,
    base_offset: i64,
    end: BatchEnd,
}

impl<M: Machine> Coordinator<M> {
    /// A coordinator that has not loaded anything yet.
    pub(super) fn new(node: &Arc<Node>, partition: Arc<Partition>, context: Arc<ShardContext<M>>) -> Arc<Self> {
        let phase = match partition.may_be_replicated() {
            true => Phase::NotLeader,
            false => Phase::Loading(Some(Box::new(ShardLoader::new((context.new_shard)())))),
        };
        Arc::new_cyclic(|this| Self {
            partition,
            this: this.clone(),
            node: Arc::downgrade(node),
            context,
            state: Mutex::new(State {
                phase,
                epoch: None,
                generation: 0,
                stopping: false,
                waiting: BTreeMap::new(),
                last_token: 0,
                uncommitted: VecDeque::new(),
                running_effects: false,
                weight: 0,
            }),
            last_checkpoint: Mutex::default(),
            just_loaded: AtomicBool::new(false),
        })
    }

    /// Subscribes to the partition's commits and leader changes, starting with its current state.
    pub(super) fn watch_partition(self: &Arc<Self>, node: &Node) {
        let watch = PartitionWatcher::new(node, Arc::downgrade(self));
        self.partition.set_follower(Some(Arc::new(watch)));
    }

    /// Returns whether a load has completed since the last call.
    pub(super) fn take_just_loaded(&self) -> bool {
        self.just_loaded.swap(false, Ordering::AcqRel)
    }

    /// See [`Node::allow_log`].
    fn rate_limit_log(&self, what: &str, error: &dyn std::fmt::Display) -> Option<Option<u64>> {
        self.node.upgrade()?.allow_log(what, error)
    }

    /// Loads the committed records. If the log has an uncommitted tail, serving starts only after that is committed and
    /// loaded.
    pub(super) fn load(&self) {
        let loading = match &mut self.state.lock().phase {
            Phase::Loading(loading) => loading.take(),
            _ => None,
        };
        let Some(mut loading) = loading else { return };
        if let Some(reason) = self.partition.out_of_service() {
            tracing::error!(partition = %self.partition, reason, "the partition is offline, so its {} are unavailable", M::KEEPS);
            return self.close(&reason);
        }
        loop {
            let now = self.context.shared.now();
            match loading.replay_committed(self.partition.reader(), now) {
                Ok(()) => {}
                Err(error) if error.is_transient() => {
                    if let Some(repeated) = self.rate_limit_log("loading a coordinator", &error) {
                        tracing::warn!(partition = %self.partition, %error, repeated, "cannot load the {} of this partition; will retry", M::KEEPS);
                    }
                    if let Phase::Loading(waiting) = &mut self.state.lock().phase {
                        *waiting = Some(loading);
                    }
                    return;
                }
                Err(error) => {
                    tracing::error!(partition = %self.partition, %error, "cannot load the {} of this partition", M::KEEPS);
                    if self.partition.may_be_replicated() {
                        // If the log is corrupt, another replica should become leader.
                        self.partition.reader().report_suspect(loading.next, &error.to_string());
                    }
                    return self.close(&format!("its {} cannot be loaded: {error}", M::KEEPS));
                }
            }
            let skipped = std::mem::take(&mut loading.skipped);
            if skipped > 0 {
                tracing::error!(partition = %self.partition, records = skipped, "skipped records of {} that cannot be decoded", M::KEEPS);
                self.context.skipped_records.fetch_add(skipped, Ordering::Relaxed);
            }
            // Lock order: `last_checkpoint` before `state`, as when writing a checkpoint.
            *self.last_checkpoint.lock() = loading.last_checkpoint;
            let mut state = self.state.lock();
            if !matches!(state.phase, Phase::Loading(_)) {
                return;
            }
            let reader = self.partition.reader();
            if loading.next < reader.high_watermark().offset {
                continue;
            }
            if loading.next < reader.end_offset() {
                state.phase = Phase::Loading(Some(loading));
                return;
            }
            let mut shard = loading.shard;
            let now = self.context.shared.now_for_expiry(&mut shard);
            shard.load_finished(now);
            state.phase = Phase::Serving(Box::new(shard));
            self.just_loaded.store(true, Ordering::Release);
            return self.run_effects(state);
        }
    }

    /// Hands a request to the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR.
    pub fn call(&self, handle: impl FnOnce(&mut M, Token, Now)) -> Result<Answer<M::Response>, ResponseError> {
        self.call_with_limit(|_| true, handle)
    }

    /// Like [`Coordinator::call`], for a request that may increase the shard's resource usage.
    ///
    /// # Errors
    /// Also POLICY_VIOLATION, if `is_admitted` reports that the node is at its limit.
    pub(super) fn call_with_limit(
        &self,
        is_admitted: impl FnOnce(&M) -> bool,
        handle: impl FnOnce(&mut M, Token, Now),
    ) -> Result<Answer<M::Response>, ResponseError> {
        let mut state = self.state.lock();
        if !is_admitted(state.serving_shard()?) {
            self.context.shared.limits.reached(self.context.limit);
            return Err(ResponseError::PolicyViolation);
        }
        let (sender, receiver) = oneshot::channel();
        state.last_token += 1;
        let token = Token(state.last_token);
        state.waiting.insert(token, sender);
        handle(state.serving_shard()?, token, self.context.shared.now());
        self.run_effects(state);
        Ok(receiver)
    }

    /// Runs a read-only function on the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR.
    pub fn read<R>(&self, inspect: impl FnOnce(&M) -> R) -> Result<R, ResponseError> {
        Ok(inspect(self.state.lock().serving_shard()?))
    }

    pub fn is_serving(&self) -> bool {
        self.state.lock().serving_shard().is_ok()
    }

    /// Returns the status. A coordinator that is stopping still counts as serving.
    pub fn service(&self) -> Service {
        match &self.state.lock().phase {
            Phase::NotLeader => Service::Elsewhere,
            Phase::Loading(_) => Service::Loading,
            Phase::Serving(_) => Service::Serving,
            Phase::Closed(reason) => Service::Closed(reason.clone()),
        }
    }

    /// Whether records can be written.
    pub fn is_writable(&self) -> bool {
        self.partition.is_writable()
    }

    /// Resolves once records can be written; an error if they never can.
    pub fn writable(&self) -> oneshot::Receiver<()> {
        self.partition.writable()
    }

    /// Confirms leadership with [`Partition::confirm_lead`]. Call it after the shard has responded.
    pub fn confirm(&self) -> oneshot::Receiver<()> {
        self.partition.confirm_lead()
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn index(&self) -> i32 {
        self.partition.id.partition
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.with_shard(M::next_deadline)?
    }

    pub(super) fn tick(&self) {
        let now = self.context.shared.now();
        let mut state = self.state.lock();
        if let Phase::Serving(shard) = &mut state.phase
            && shard
                .next_deadline()
                .is_some_and(|deadline| deadline <= now.monotonic_ms)
        {
            let now = self.context.shared.now_for_expiry(&mut **shard);
            shard.tick(now);
            self.run_effects(state);
        }
    }

    /// Applies `update` to the shard and executes its effects. Does nothing unless the shard is loaded.
    pub(super) fn update_shard(&self, update: impl FnOnce(&mut M, Now)) {
        let mut state = self.state.lock();
        if let Phase::Serving(shard) = &mut state.phase {
            update(shard, self.context.shared.now());
            self.run_effects(state);
        }
    }

    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        state.stopping = true;
        self.run_effects(state);
    }

    pub(super) fn on_partition_failed(&self) {
        // Another node takes over as leader, or the replica was moved or is being reopened.
        if self.partition.may_be_replicated() {
            return self.unload(&mut self.state.lock(), Phase::NotLeader);
        }
        let reason = self.partition.out_of_service();
        self.close(reason.as_deref().unwrap_or("its partition was removed"));
    }

    /// Called when the high watermark advances or the leader changes.
    pub(super) fn on_partition_changed(&self) {
        self.sync_leadership();
        let state = self.state.lock();
        match &state.phase {
            Phase::Loading(_) => {
                drop(state);
                self.load();
            }
            _ => self.run_effects(state),
        }
    }

    /// Fails all waiting requests, because the partition is offline or deleted.
    pub(super) fn close(&self, reason: &str) {
        self.unload(&mut self.state.lock(), Phase::Closed(reason.into()));
    }

    fn unload(&self, state: &mut State<M>, phase: Phase<M>) {
        if let Phase::Serving(mut shard) = std::mem::replace(&mut state.phase, phase) {
            shard.unload(self.context.shared.now());
            while let Some(effect) = shard.poll_effect() {
                if let Effect::Respond { token, response } = effect {
                    state.respond(token, response);
                }
            }
        }
        state.generation += 1;
        state.waiting.clear();
        state.uncommitted.clear();
        self.update_resource_usage(state);
    }

    /// Tracks the leadership of a replicated partition, where only the leader serves. Each new leader epoch discards
    /// the in-memory state, reloads the log and restarts all member sessions.
    fn sync_leadership(&self) {
        if !self.partition.may_be_replicated() {
            return;
        }
        let epoch = self.partition.established_epoch();
        let mut state = self.state.lock();
        // Comparing epochs is not enough: if the partition was unreplicated at first, the coordinator serves with epoch
        // `None`, and must unload unless this node still leads.
        let is_unchanged = state.epoch == epoch && (epoch.is_some() || matches!(state.phase, Phase::NotLeader));
        if is_unchanged || matches!(state.phase, Phase::Closed(_)) {
            return;
        }
        state.epoch = epoch;
        let phase = match epoch {
            Some(_) => Phase::Loading(Some(Box::new(ShardLoader::new((self.context.new_shard)())))),
            None => Phase::NotLeader,
        };
        self.unload(&mut state, phase);
    }

    /// Executes the shard's effects. Returns immediately if another thread is doing so, because that thread also sees
    /// the new ones.
    fn run_effects(&self, mut state: MutexGuard<'_, State<M>>) {
        if state.running_effects {
            return;
        }
        state.running_effects = true;
        loop {
            self.report_append_results(&mut state);
            let Phase::Serving(shard) = &mut state.phase else {
                break;
            };
            match shard.poll_effect() {
                None => break,
                Some(Effect::Respond { token, response }) => state.respond(token, response),
                Some(Effect::Append { id, records }) => {
                    let flush = match (shard.is_urgent(id), shard.is_deferrable(id)) {
                        (true, _) => FlushUrgency::Now,
                        (false, false) => FlushUrgency::Soon,
                        (false, true) => FlushUrgency::Deferred,
                    };
                    self.append(&mut state, id, |appender| appender.append_records(&records, flush));
                }
                Some(Effect::AppendInTransaction { id, records, producer }) => {
                    self.append(&mut state, id, |appender| {
                        appender.append_transactional(&records, producer)
                    });
                }
                Some(Effect::AppendMarker {
                    id,
                    marker,
                    bumps_epoch,
                    decided_ms,
                }) => {
                    self.append(&mut state, id, |appender| {
                        appender.append_marker(marker, bumps_epoch, decided_ms)
                    });
                }
            }
        }
        self.dispatch_orders(&mut state);
        state.running_effects = false;
        if state.stopping && state.uncommitted.is_empty() {
            state.waiting.clear();
        }
        self.update_resource_usage(&mut state);
        if let Some(deadline_ms) = state.shard().and_then(M::next_deadline) {
            self.context.shared.wake_at(deadline_ms);
        }
    }

    fn dispatch_orders(&self, state: &mut State<M>) {
        let Phase::Serving(shard) = &mut state.phase else {
            return;
        };
        while let Some(order) = shard.poll_order() {
            let orderer = Orderer {
                coordinator: self.this.clone(),
                generation: state.generation,
                epoch: state.epoch.or_else(|| self.partition.leader_epoch()),
                partition: self.partition.id,
            };
            // The receiver is dropped at shutdown.
            let _ = self.context.orders.send((orderer, order));
        }
    }

    /// Appends with the lock released, and only in the leader epoch in which the shard was loaded: in a later one it
    /// may be stale.
    fn append(
        &self,
        state: &mut MutexGuard<'_, State<M>>,
        id: AppendId,
        append: impl FnOnce(&Appender<'_>) -> Result<(i64, BatchEnd), ResponseError>,
    ) {
        let (leader_epoch, generation) = (state.epoch, state.generation);
        let result = MutexGuard::unlocked(state, || {
            let node = self.node.upgrade().ok_or(ResponseError::NotLeaderOrFollower)?;
            append(&Appender {
                node: &node,
                partition: &self.partition,
                leader_epoch,
            })
        });
        if state.generation == generation {
            self.track_append(state, id, result);
        }
    }

    /// Tells the shard which of its appends are committed.
    fn report_append_results(&self, state: &mut State<M>) {
        let State { phase, uncommitted, .. } = state;
        let Phase::Serving(shard) = phase else { return };
        while let Some(append) = uncommitted.front() {
            let result = match self.partition.commit_status(append.end) {
                CommitStatus::Open => break,
                CommitStatus::Committed => Ok(append.base_offset),
                CommitStatus::Overwritten => Err(ResponseError::NotLeaderOrFollower),
            };
            shard.appended(append.id, result, self.context.shared.now());
            uncommitted.pop_front();
        }
    }

    fn track_append(&self, state: &mut State<M>, id: AppendId, result: Result<(i64, BatchEnd), ResponseError>) {
        let Phase::Serving(shard) = &mut state.phase else {
            return;
        };
        match result {
            Ok((base_offset, end)) => {
                // Check the order only within one epoch: another leader may have overwritten the appends of earlier
                // epochs.
                let last = state.uncommitted.back().filter(|last| last.end.epoch == end.epoch);
                let last = last.map_or(0, |last| last.end.offset);
                assert!(
                    last <= base_offset,
                    "a coordinator's records at offset {base_offset} would be applied after those up to {last}"
                );
                state.uncommitted.push_back(UncommittedAppend { id, base_offset, end });
            }
            Err(error) => shard.appended(id, Err(error), self.context.shared.now()),
        }
    }

    fn update_resource_usage(&self, state: &mut State<M>) {
        let weight = state.shard().map_or(0, M::weight);
        let total = &self.context.weight;
        match std::mem::replace(&mut state.weight, weight) {
            before if before < weight => total.fetch_add(weight - before, Ordering::Relaxed),
            before => total.fetch_sub(before - weight, Ordering::Relaxed),
        };
    }
}

impl<M: Machine> State<M> {
    fn serving_shard(&mut self) -> Result<&mut M, ResponseError> {
        match &mut self.phase {
            _ if self.stopping => Err(ResponseError::NotCoordinator),
            Phase::Loading(_) => Err(ResponseError::CoordinatorLoadInProgress),
            Phase::Serving(shard) => Ok(shard),
            Phase::NotLeader | Phase::Closed(_) => Err(ResponseError::NotCoordinator),
        }
    }

    fn respond(&mut self, token: Token, response: M::Response) {
        if let Some(sender) = self.waiting.remove(&token) {
            // The client may have disconnected.
            let _ = sender.send(response);
        }
    }

    /// Returns the shard, even while stopping; `None` if it is not loaded.
    pub(super) fn shard(&self) -> Option<&M> {
        match &self.phase {
            Phase::Serving(shard) => Some(shard),
            _ => None,
        }
    }
}

impl<M: Machine> std::fmt::Debug for Coordinator<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Coordinator({})", self.partition)
    }
}

impl<M: Machine> Coordinator<M> {
    /// Reads the shard, even while the coordinator is stopping.
    pub(super) fn with_shard<R>(&self, inspect: impl FnOnce(&M) -> R) -> Option<R> {
        self.state.lock().shard().map(inspect)
    }

    /// See [`Machine::take_new_times`].
    pub(super) fn take_clock_adjusted(&self) -> bool {
        match &mut self.state.lock().phase {
            Phase::Serving(shard) => shard.take_new_times(self.context.shared.now()),
            _ => false,
        }
    }
}
