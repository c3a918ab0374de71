//! A member of any kind of group. In the fault phase it also stalls, crashes, leaves, changes its subscription and
//! delays revocations.

use std::collections::BTreeSet;
use std::rc::Rc;

use kafka_protocol::ResponseError;

use super::commits::{self, Commit};
use super::ownership::{GroupView, MemberState};
use super::protocol::{Heartbeat, HeartbeatReply, Protocol, Subscription, Unit};
use super::wire::{Address, OnTimeout, offsets_partition};
use super::{REBALANCE_MS, SESSION_MS, Stage};

const JOINING: i32 = 0;
const LEAVING: i32 = -1;
const STATIC_LEAVING: i32 = -2;

/// One client process.
pub(super) struct Member {
    stage: Rc<Stage>,
    protocol: &'static dyn Protocol,
    id: Rc<str>,
    /// `None` for a short-lived member. A member with a slot is replaced when it ends. Slot 0 is static if the protocol
    /// supports that.
    slot: Option<usize>,
    coordinator: Option<Address>,
    epoch: i32,
    subscription: Subscription,
    /// The latest assignment. Any other owned partitions are revoked at `revokes_at`.
    assigned: BTreeSet<Unit>,
    revokes_at: Option<u64>,
    /// The owned partitions last reported to the coordinator. `None` forces a full heartbeat.
    reported: Option<BTreeSet<Unit>>,
    /// Send time of the last heartbeat after which no revocation was pending.
    reconciled_at: u64,
}

impl Member {
    /// Starts a member after a delay.
    pub(super) fn start(stage: &Rc<Stage>, protocol: &'static dyn Protocol, slot: Option<usize>, after_ms: u64) {
        let member = Member {
            stage: stage.clone(),
            protocol,
            id: format!("{}-{}", protocol.group(), stage.ledger.borrow_mut().next_number()).into(),
            slot,
            coordinator: None,
            epoch: JOINING,
            subscription: protocol.random_subscription(stage),
            assigned: BTreeSet::new(),
            revokes_at: None,
            reported: None,
            reconciled_at: 0,
        };
        member.with_state(|state| state.topics.clone_from(&member.subscription.topics));
        protocol.spawn_tasks(stage, &member.id);
        stage.spawn(None, member.run(after_ms));
    }

    async fn run(mut self, after_ms: u64) {
        let stage = self.stage.clone();
        stage.sleep(after_ms).await;
        while !stage.is_closing.get() && (self.slot.is_some() || stage.is_faulty.get()) {
            let mut wait_ms = self.heartbeat().await;
            if let Some(revokes_at) = self.revokes_at {
                wait_ms = wait_ms.min(revokes_at.saturating_sub(stage.now.get()));
            }
            stage.sleep(wait_ms).await;
            if stage.fault_chance(1) {
                stage.count("members that stalled");
                stage.sleep(stage.between(SESSION_MS / 2, 2 * SESSION_MS)).await;
            }
            self.commit_and_revoke();
            if stage.fault_chance(2) {
                self.subscription = self.protocol.random_subscription(&stage);
                self.with_state(|state| state.topics.clone_from(&self.subscription.topics));
                self.reported = None;
            }
            if self.epoch != JOINING && stage.fault_chance(if self.slot.is_some() { 2 } else { 10 }) {
                break;
            }
        }
        self.crash_or_leave().await;
    }

    /// Returns the delay until the next heartbeat, in milliseconds.
    async fn heartbeat(&mut self) -> u64 {
        let stage = self.stage.clone();
        let (owned, reported) = (self.owned(), self.reported.take());
        let beat = Heartbeat {
            subscription: reported.is_none().then(|| self.subscription.clone()),
            owned: (reported.as_ref() != Some(&owned)).then(|| owned.clone()),
            ..self.minimal_heartbeat(self.epoch)
        };
        let sent = stage.now.get();
        match self.send(beat).await {
            Ok((reply, view)) => {
                let interval_ms = reply.interval_ms as u64;
                self.reported = Some(owned);
                self.apply_reply(reply, view, sent);
                return interval_ms;
            }
            Err(
                ResponseError::FencedMemberEpoch
                | ResponseError::UnknownMemberId
                | ResponseError::FencedInstanceId
                | ResponseError::GroupIdNotFound,
            ) => {
                stage.count("members fenced");
                self.reset_membership();
            }
            // The session of the previous member with this instance id has not expired yet.
            Err(ResponseError::UnreleasedInstanceId) => {}
            Err(_) => self.coordinator = None,
        }
        stage.between(10, 80)
    }

    fn apply_reply(&mut self, reply: HeartbeatReply, view: GroupView, sent: u64) {
        let (stage, view) = (self.stage.clone(), Rc::new(view));
        if self.epoch == JOINING && stage.fault_chance(3) {
            stage.wants_coordinator_restart.set(true);
        }
        self.epoch = reply.epoch;
        if let Some(assigned) = reply.assigned {
            for unit in assigned.difference(&self.owned()) {
                stage.count("partitions assigned to members");
                stage.check(|ledger| ledger.roster(self.protocol).take_ownership(&self.id, *unit, &view));
            }
            self.assigned = assigned;
        }
        let now = stage.now.get();
        if self.owned().is_subset(&self.assigned) {
            (self.reconciled_at, self.revokes_at) = (sent, None);
        } else if self.revokes_at.is_none() {
            let longest_ms = if stage.fault_chance(10) { 2 * REBALANCE_MS } else { 200 };
            self.revokes_at = Some(now + stage.between(0, longest_ms));
        }
        // A coordinator's clock may be fast.
        let safe_until = (sent + SESSION_MS * 9 / 10).min(self.reconciled_at + REBALANCE_MS * 9 / 10);
        self.with_state(|state| {
            state.is_reconciled = self.revokes_at.is_none();
            if !view.is_deposed {
                state.safe_until = safe_until;
            }
        });
        if view.is_deposed {
            // The current coordinator may have been waiting for a revocation for a long time.
            self.reconciled_at = 0;
        }
    }

    /// Commits offsets, and revokes partitions if the revocation is due.
    fn commit_and_revoke(&mut self) {
        let stage = self.stage.clone();
        let holds = self.with_state(|state| state.owned.clone());
        let is_revoking = self.revokes_at.take_if(|at| *at <= stage.now.get()).is_some();
        for (unit, view) in holds {
            let is_revoked = is_revoking && !self.assigned.contains(&unit);
            if is_revoked {
                self.with_state(|state| state.owned.remove(&unit));
            }
            if !unit.is_shared && (is_revoked || stage.percent(15)) {
                let commit = Commit {
                    protocol: self.protocol,
                    member: self.id.clone(),
                    epoch: self.epoch,
                    unit,
                    held_since: view.moment,
                };
                // Delay some commits, as if sent by a thread that has not noticed the rebalance.
                let is_late = stage.fault_chance(if is_revoked { 60 } else { 10 });
                let after_ms = if is_late { stage.between(100, 1_000) } else { 0 };
                stage.spawn(None, commits::commit(stage.clone(), commit, after_ms));
            }
        }
    }

    async fn crash_or_leave(mut self) {
        let stage = self.stage.clone();
        if let Some(slot) = self.slot.filter(|_| !stage.is_closing.get()) {
            Member::start(&stage, self.protocol, Some(slot), stage.between(0, 500));
        }
        stage.ledger.borrow_mut().roster(self.protocol).members.remove(&self.id);
        if stage.is_closing.get() || stage.percent(40) {
            return stage.count("members that crashed");
        }
        let is_away = self.is_static() && stage.percent(70);
        if self
            .send(self.minimal_heartbeat(if is_away { STATIC_LEAVING } else { LEAVING }))
            .await
            .is_ok()
        {
            stage.count(match is_away {
                true => "static members that left temporarily",
                false => "members that left",
            });
        }
    }

    fn reset_membership(&mut self) {
        (self.epoch, self.revokes_at) = (JOINING, None);
        self.assigned.clear();
        self.with_state(|state| {
            *state = MemberState {
                topics: self.subscription.topics.clone(),
                ..MemberState::default()
            }
        });
    }

    async fn send(&mut self, beat: Heartbeat) -> Result<(HeartbeatReply, GroupView), ResponseError> {
        let (stage, protocol) = (&self.stage, self.protocol);
        self.coordinator = self.coordinator.or_else(|| stage.find_leader(&offsets_partition()));
        let request = format!("{beat:?} to {:?}", self.coordinator);
        let serve = async move |handler: &super::Handler<'_>| handler.heartbeat(protocol, &beat).await;
        let answer = stage.request(self.coordinator, OnTimeout::Drop, serve).await;
        if self.coordinator.is_some() {
            let reply = answer.as_ref().map(|(reply, view)| (reply, view.moment));
            stage.trace(format!("{request} returns {reply:?}"));
        }
        answer
    }

    fn minimal_heartbeat(&self, epoch: i32) -> Heartbeat {
        Heartbeat {
            member: self.id.clone(),
            instance: self.is_static().then(|| "static".to_owned()),
            epoch,
            subscription: None,
            owned: None,
        }
    }

    fn is_static(&self) -> bool {
        self.slot == Some(0) && self.protocol.has_static_members()
    }

    fn owned(&self) -> BTreeSet<Unit> {
        self.with_state(|state| state.owned.keys().copied().collect())
    }

    fn with_state<T>(&self, act: impl FnOnce(&mut MemberState) -> T) -> T {
        let mut ledger = self.stage.ledger.borrow_mut();
        act(ledger.roster(self.protocol).members.entry(self.id.clone()).or_default())
    }
}

pub(super) async fn spawn_short_lived(stage: Rc<Stage>, protocol: &'static dyn Protocol) {
    while stage.is_faulty.get() {
        Member::start(&stage, protocol, None, 0);
        stage.sleep(stage.between(500, 2_500)).await;
    }
}
