//! The coordinator of one partition of an internal topic.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use consensus::{BatchEnd, Fate};
use kafka_protocol::ResponseError;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::append::{Appender, Flush};
use super::checkpoint::LastCheckpoint;
use super::load::Loading;
use super::partition_watcher::PartitionWatcher;
use super::shards::Kind;
use crate::group;
use crate::machine::{AppendId, Effect, Machine, Now, Token};
use node::{Node, Partition};

const LOG_TARGET: &str = "broker::coordinator::partition";

/// Where the answer of a request comes. It closes without one when the coordinator goes out of service.
pub type Answer<R = group::Response> = oneshot::Receiver<R>;

/// The groups, or the transactions, of one partition.
pub struct Coordinator<M: Machine = group::Shard> {
    pub(super) partition: Arc<Partition>,
    this: Weak<Self>,
    node: Weak<Node>,
    pub(super) kind: Arc<Kind<M>>,
    state: Mutex<State<M>>,
    /// What the last checkpoint holds; held while one is written.
    pub(super) written: Mutex<LastCheckpoint>,
    /// Loading has ended, and nobody has looked yet for offsets of topics that are gone.
    was_loaded: AtomicBool,
}

struct State<M: Machine> {
    phase: Phase<M>,
    /// The epoch in which this node leads the partition, where others have replicas.
    epoch: Option<i32>,
    /// How many shards were unloaded: what comes back for one of them is not for the next.
    unloaded: u64,
    /// No new requests are taken, and nobody is kept waiting for longer than for a commit.
    stopping: bool,
    /// Who waits for which answer.
    waiting: BTreeMap<Token, oneshot::Sender<M::Response>>,
    last_token: u64,
    /// What is appended and not known to be committed, in the order of the log.
    uncommitted: VecDeque<Uncommitted>,
    /// A thread carries out effects.
    acting: bool,
    /// What this shard adds to [`Kind::weight`].
    weight: usize,
}

enum Phase<M> {
    /// Another node leads the partition, and serves what is in it.
    Elsewhere,
    /// What the log has committed is not loaded; `None` while a thread does it.
    Loading(Option<Box<Loading<M>>>),
    Serving(Box<M>),
    /// Out of service until a restart, or for ever: why.
    Closed(Arc<str>),
}

/// How a coordinator stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Service {
    /// Another node serves.
    Elsewhere,
    /// It reads what its log has committed.
    Loading,
    /// It answers requests.
    Serving,
    /// It is out of service until a restart, or for ever: why.
    Closed(Arc<str>),
}

/// The shard that has given an order, for as long as it serves.
pub struct Orderer<M: Machine> {
    coordinator: Weak<Coordinator<M>>,
    unloaded: u64,
    /// The epoch in which it leads its partition; `None` where it is alone and only about to.
    pub epoch: Option<i32>,
    /// That partition.
    pub partition: storage::journal::GroupId,
}

impl<M: Machine> Orderer<M> {
    /// Tells the shard what came of its order, unless it is gone.
    pub fn tell(&self, news: impl FnOnce(&mut M, Now)) {
        let Some(coordinator) = self.coordinator.upgrade() else {
            return;
        };
        let mut state = coordinator.state.lock();
        if state.unloaded == self.unloaded
            && let Phase::Serving(shard) = &mut state.phase
        {
            news(shard, coordinator.kind.shared.now());
            coordinator.act(state);
        }
    }
}

struct Uncommitted {
    id: AppendId,
    base_offset: i64,
    end: BatchEnd,
}

impl<M: Machine> Coordinator<M> {
    /// A coordinator that has not loaded anything yet.
    pub(super) fn new(node: &Arc<Node>, partition: Arc<Partition>, kind: Arc<Kind<M>>) -> Arc<Self> {
        let phase = match partition.has_company() {
            true => Phase::Elsewhere,
            false => Phase::Loading(Some(Box::new(Loading::new((kind.new_shard)())))),
        };
        Arc::new_cyclic(|this| Self {
            partition,
            this: this.clone(),
            node: Arc::downgrade(node),
            kind,
            state: Mutex::new(State {
                phase,
                epoch: None,
                unloaded: 0,
                stopping: false,
                waiting: BTreeMap::new(),
                last_token: 0,
                uncommitted: VecDeque::new(),
                acting: false,
                weight: 0,
            }),
            written: Mutex::default(),
            was_loaded: AtomicBool::new(false),
        })
    }

    /// From now on it is told what becomes of its partition, and first how that stands.
    pub(super) fn follow(self: &Arc<Self>, node: &Node) {
        let watch = PartitionWatcher::new(node, Arc::downgrade(self));
        self.partition.set_follower(Some(Arc::new(watch)));
    }

    /// Whether it has loaded since the last call.
    pub(super) fn take_was_loaded(&self) -> bool {
        self.was_loaded.swap(false, Ordering::AcqRel)
    }

    /// See [`Node::may_say`].
    fn may_say(&self, what: &str, error: &dyn std::fmt::Display) -> Option<Option<u64>> {
        self.node.upgrade()?.may_say(what, error)
    }

    /// Loads what is committed. What is in the log and not committed is loaded when it is; until then requests wait.
    pub(super) fn load(&self) {
        let mut loading = match &mut self.state.lock().phase {
            Phase::Loading(loading) => match loading.take() {
                Some(loading) => loading,
                None => return,
            },
            _ => return,
        };
        if let Some(reason) = self.partition.out_of_service() {
            tracing::error!(target: LOG_TARGET, partition = %self.partition, reason, "the partition is offline, so its {} are unavailable", M::KEEPS);
            return self.close(&reason);
        }
        loop {
            let now = self.kind.shared.now();
            match loading.read_committed(self.partition.reader(), now) {
                Ok(()) => {}
                Err(error) if error.is_passing() => {
                    if let Some(repeated) = self.may_say("loading a coordinator", &error) {
                        tracing::warn!(target: LOG_TARGET, partition = %self.partition, %error, repeated, "cannot load the {} of this partition; will retry", M::KEEPS);
                    }
                    if let Phase::Loading(waiting) = &mut self.state.lock().phase {
                        *waiting = Some(loading);
                    }
                    return;
                }
                Err(error) => {
                    tracing::error!(target: LOG_TARGET, partition = %self.partition, %error, "cannot load the {} of this partition", M::KEEPS);
                    if self.partition.has_company() {
                        // If it is damaged another replica is to lead.
                        self.partition.reader().doubt(loading.next, &error.to_string());
                    }
                    return self.close(&format!("its {} cannot be loaded: {error}", M::KEEPS));
                }
            }
            let skipped = std::mem::take(&mut loading.skipped);
            if skipped > 0 {
                tracing::error!(target: LOG_TARGET, partition = %self.partition, records = skipped, "skipped records of {} that cannot be decoded", M::KEEPS);
                self.kind.skipped_records.fetch_add(skipped, Ordering::Relaxed);
            }
            // Before the state is locked: whoever writes a checkpoint takes the two in this order.
            *self.written.lock() = loading.written;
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
            let now = self.kind.shared.now_for_expiry(&mut shard);
            shard.load_finished(now);
            state.phase = Phase::Serving(Box::new(shard));
            self.was_loaded.store(true, Ordering::Release);
            return self.act(state);
        }
    }

    /// Hands a request to the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR.
    pub fn call(&self, handle: impl FnOnce(&mut M, Token, Now)) -> Result<Answer<M::Response>, ResponseError> {
        self.call_admitted(|_| true, handle)
    }

    /// As [`Coordinator::call`], for a request that may make the shard heavier.
    ///
    /// # Errors
    /// POLICY_VIOLATION as well: it is not admitted, for the node is at its limit.
    pub(super) fn call_admitted(
        &self,
        is_admitted: impl FnOnce(&M) -> bool,
        handle: impl FnOnce(&mut M, Token, Now),
    ) -> Result<Answer<M::Response>, ResponseError> {
        let mut state = self.state.lock();
        if !is_admitted(state.serving()?) {
            self.kind.shared.limits.reached(self.kind.limit);
            return Err(ResponseError::PolicyViolation);
        }
        let (tell, told) = oneshot::channel();
        state.last_token += 1;
        let token = Token(state.last_token);
        state.waiting.insert(token, tell);
        handle(state.serving()?, token, self.kind.shared.now());
        self.act(state);
        Ok(told)
    }

    /// Looks at the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR.
    pub fn read<R>(&self, look: impl FnOnce(&M) -> R) -> Result<R, ResponseError> {
        Ok(look(self.state.lock().serving()?))
    }

    /// Whether requests are answered.
    pub fn is_serving(&self) -> bool {
        self.state.lock().serving().is_ok()
    }

    /// How it stands. One that stops still serves, by this.
    pub fn service(&self) -> Service {
        match &self.state.lock().phase {
            Phase::Elsewhere => Service::Elsewhere,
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

    /// See [`Partition::confirm_lead`]: ask when it has answered.
    pub fn confirm(&self) -> oneshot::Receiver<()> {
        self.partition.confirm_lead()
    }

    /// Its partition.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Index of the partition.
    pub fn index(&self) -> i32 {
        self.partition.id.partition
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        match &self.state.lock().phase {
            Phase::Serving(shard) => shard.next_deadline(),
            _ => None,
        }
    }

    pub(super) fn tick(&self) {
        let now = self.kind.shared.now();
        let mut state = self.state.lock();
        if let Phase::Serving(shard) = &mut state.phase
            && shard
                .next_deadline()
                .is_some_and(|deadline| deadline <= now.monotonic_ms)
        {
            let now = self.kind.shared.now_for_expiry(&mut **shard);
            shard.tick(now);
            self.act(state);
        }
    }

    /// Tells the shard some news, if it serves.
    pub(super) fn tell(&self, news: impl FnOnce(&mut M, Now)) {
        let mut state = self.state.lock();
        if let Phase::Serving(shard) = &mut state.phase {
            news(shard, self.kind.shared.now());
            self.act(state);
        }
    }

    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        state.stopping = true;
        self.act(state);
    }

    /// The partition has failed.
    pub(super) fn failed(&self) {
        // Another node leads, or its replica has moved there, or is opened anew.
        if self.partition.has_company() {
            return self.unload(&mut self.state.lock(), Phase::Elsewhere);
        }
        let reason = self.partition.out_of_service();
        self.close(reason.as_deref().unwrap_or("its partition was removed"));
    }

    /// The partition has committed more, or has another leader.
    pub(super) fn advanced(&self) {
        self.follow_lead();
        let state = self.state.lock();
        match &state.phase {
            Phase::Loading(_) => {
                drop(state);
                self.load();
            }
            _ => self.act(state),
        }
    }

    /// The partition is out of service, or gone: everyone who waits is told.
    pub(super) fn close(&self, reason: &str) {
        self.unload(&mut self.state.lock(), Phase::Closed(reason.into()));
    }

    fn unload(&self, state: &mut State<M>, phase: Phase<M>) {
        if let Phase::Serving(mut shard) = std::mem::replace(&mut state.phase, phase) {
            shard.unload(self.kind.shared.now());
            while let Some(effect) = shard.poll_effect() {
                if let Effect::Respond { token, response } = effect {
                    state.respond(token, response);
                }
            }
        }
        state.unloaded += 1;
        state.waiting.clear();
        state.uncommitted.clear();
        self.weigh(state);
    }

    /// Where other nodes have replicas: who leads serves. A new lead begins with what the log has, and all members'
    /// sessions anew; nothing of the last one counts any more.
    fn follow_lead(&self) {
        if !self.partition.has_company() {
            return;
        }
        let epoch = self.partition.established_epoch();
        let mut state = self.state.lock();
        // One that began alone serves without an epoch.
        let is_as_before = state.epoch == epoch && (epoch.is_some() || matches!(state.phase, Phase::Elsewhere));
        if is_as_before || matches!(state.phase, Phase::Closed(_)) {
            return;
        }
        state.epoch = epoch;
        let phase = match epoch {
            Some(_) => Phase::Loading(Some(Box::new(Loading::new((self.kind.new_shard)())))),
            None => Phase::Elsewhere,
        };
        self.unload(&mut state, phase);
    }

    /// Carries out what the shard wants, unless another thread is at it: that one sees what is new as well.
    fn act(&self, mut state: MutexGuard<'_, State<M>>) {
        if state.acting {
            return;
        }
        state.acting = true;
        loop {
            self.take_results(&mut state);
            let Phase::Serving(shard) = &mut state.phase else {
                break;
            };
            match shard.poll_effect() {
                None => break,
                Some(Effect::Respond { token, response }) => state.respond(token, response),
                Some(Effect::Append { id, records }) => {
                    let flush = match (shard.is_urgent(id), shard.is_deferrable(id)) {
                        (true, _) => Flush::Now,
                        (false, false) => Flush::Soon,
                        (false, true) => Flush::Deferred,
                    };
                    self.append(&mut state, id, |appender| appender.records(&records, flush));
                }
                Some(Effect::AppendInTransaction { id, records, producer }) => {
                    self.append(&mut state, id, |appender| appender.in_transaction(&records, producer));
                }
                Some(Effect::AppendMarker {
                    id,
                    marker,
                    bumps_epoch,
                    decided_ms,
                }) => {
                    self.append(&mut state, id, |appender| {
                        appender.marker(marker, bumps_epoch, decided_ms)
                    });
                }
            }
        }
        self.give_orders(&mut state);
        state.acting = false;
        if state.stopping && state.uncommitted.is_empty() {
            state.waiting.clear();
        }
        self.weigh(&mut state);
        if let Phase::Serving(shard) = &state.phase
            && let Some(deadline_ms) = shard.next_deadline()
        {
            self.kind.shared.wake_at(deadline_ms);
        }
    }

    fn give_orders(&self, state: &mut State<M>) {
        let Phase::Serving(shard) = &mut state.phase else {
            return;
        };
        while let Some(order) = shard.poll_order() {
            let orderer = Orderer {
                coordinator: self.this.clone(),
                unloaded: state.unloaded,
                epoch: state.epoch.or_else(|| self.partition.leader_epoch()),
                partition: self.partition.id,
            };
            // Nobody takes orders once the broker stops.
            let _ = self.kind.orders.send((orderer, order));
        }
    }

    /// Appends without the lock, and only in the lead in which the shard was loaded: of a later one it may have missed records.
    fn append(
        &self,
        state: &mut MutexGuard<'_, State<M>>,
        id: AppendId,
        append: impl FnOnce(&Appender<'_>) -> Result<(i64, BatchEnd), ResponseError>,
    ) {
        let (led, unloaded) = (state.epoch, state.unloaded);
        let result = MutexGuard::unlocked(state, || {
            let node = self.node.upgrade().ok_or(ResponseError::NotLeaderOrFollower)?;
            append(&Appender {
                node: &node,
                partition: &self.partition,
                led,
            })
        });
        if state.unloaded == unloaded {
            self.appended(state, id, result);
        }
    }

    /// Tells the shard which of its appends are committed.
    fn take_results(&self, state: &mut State<M>) {
        let State { phase, uncommitted, .. } = state;
        let Phase::Serving(shard) = phase else { return };
        while let Some(append) = uncommitted.front() {
            let result = match self.partition.fate(append.end) {
                Fate::Open => break,
                Fate::Committed => Ok(append.base_offset),
                Fate::Overruled => Err(ResponseError::NotLeaderOrFollower),
            };
            shard.appended(append.id, result, self.kind.shared.now());
            uncommitted.pop_front();
        }
    }

    fn appended(&self, state: &mut State<M>, id: AppendId, result: Result<(i64, BatchEnd), ResponseError>) {
        let Phase::Serving(shard) = &mut state.phase else {
            return;
        };
        match result {
            Ok((base_offset, end)) => {
                // Another leader's records may have taken the place of some.
                let last = state.uncommitted.back().filter(|last| last.end.epoch == end.epoch);
                let last = last.map_or(0, |last| last.end.offset);
                assert!(
                    last <= base_offset,
                    "a coordinator's records at offset {base_offset} would act after those up to {last}"
                );
                state.uncommitted.push_back(Uncommitted { id, base_offset, end });
            }
            Err(error) => shard.appended(id, Err(error), self.kind.shared.now()),
        }
    }

    fn weigh(&self, state: &mut State<M>) {
        let weight = state.shard().map_or(0, M::weight);
        let all = &self.kind.weight;
        match std::mem::replace(&mut state.weight, weight) {
            before if before < weight => all.fetch_add(weight - before, Ordering::Relaxed),
            before => all.fetch_sub(before - weight, Ordering::Relaxed),
        };
    }
}

impl<M: Machine> State<M> {
    fn serving(&mut self) -> Result<&mut M, ResponseError> {
        match &mut self.phase {
            _ if self.stopping => Err(ResponseError::NotCoordinator),
            Phase::Loading(_) => Err(ResponseError::CoordinatorLoadInProgress),
            Phase::Serving(shard) => Ok(shard),
            Phase::Elsewhere | Phase::Closed(_) => Err(ResponseError::NotCoordinator),
        }
    }

    fn respond(&mut self, token: Token, response: M::Response) {
        if let Some(tell) = self.waiting.remove(&token) {
            // A client that is gone no longer listens.
            let _ = tell.send(response);
        }
    }

    /// The committed state, however the service stands; `None` before it is loaded and after it is lost.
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
    /// Looks at the committed state even while the service ends.
    pub(super) fn with_shard<R>(&self, look: impl FnOnce(&M) -> R) -> Option<R> {
        self.state.lock().shard().map(look)
    }

    /// See [`Machine::take_new_times`].
    pub(super) fn take_new_times(&self) -> bool {
        match &mut self.state.lock().phase {
            Phase::Serving(shard) => shard.take_new_times(self.kind.shared.now()),
            _ => false,
        }
    }
}
