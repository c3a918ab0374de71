//! A member of a group of any kind. While things go wrong it also stalls, crashes, leaves, changes its mind, and is slow to give up what
//! it holds.

use std::collections::BTreeSet;
use std::rc::Rc;

use kafka_protocol::ResponseError;

use super::commits::{self, Commit};
use super::protocol::{Beat, Protocol, Told, Unit, Wish};
use super::roll::{Seat, Sight};
use super::wire::{Address, Late, coordinators};
use super::{REBALANCE_MS, SESSION_MS, Stage};

const JOINING: i32 = 0;
const LEAVING: i32 = -1;
const AWAY: i32 = -2;

/// One process of an application.
pub(super) struct Member {
    stage: Rc<Stage>,
    protocol: &'static dyn Protocol,
    id: Rc<str>,
    /// Which of those it is that are followed by another when they end. The first is static, where members can be.
    place: Option<usize>,
    coordinator: Option<Address>,
    epoch: i32,
    wish: Wish,
    /// What it was assigned last, and when it gives up whatever else it holds.
    assigned: BTreeSet<Unit>,
    revokes_at: Option<u64>,
    /// What the coordinator knows it to hold; `None` where that has to be told everything.
    reported: Option<BTreeSet<Unit>>,
    /// When it sent the last heartbeat that left it with nothing to give up.
    owed_nothing_at: u64,
}

impl Member {
    /// Starts one after a while.
    pub(super) fn start(stage: &Rc<Stage>, protocol: &'static dyn Protocol, place: Option<usize>, after_ms: u64) {
        let member = Member {
            stage: stage.clone(),
            protocol,
            id: format!("{}-{}", protocol.group(), stage.ledger.borrow_mut().next_number()).into(),
            place,
            coordinator: None,
            epoch: JOINING,
            wish: protocol.wish(stage),
            assigned: BTreeSet::new(),
            revokes_at: None,
            reported: None,
            owed_nothing_at: 0,
        };
        member.seat(|seat| seat.topics.clone_from(&member.wish.topics));
        protocol.set_to_work(stage, &member.id);
        stage.spawn(None, member.live(after_ms));
    }

    async fn live(mut self, after_ms: u64) {
        let stage = self.stage.clone();
        stage.sleep(after_ms).await;
        while !stage.is_closing.get() && (self.place.is_some() || stage.is_faulty.get()) {
            let mut wait_ms = self.beat().await;
            if let Some(revokes_at) = self.revokes_at {
                wait_ms = wait_ms.min(revokes_at.saturating_sub(stage.now.get()));
            }
            stage.sleep(wait_ms).await;
            if stage.mishap(1) {
                stage.count("members that stalled");
                stage.sleep(stage.between(SESSION_MS / 2, 2 * SESSION_MS)).await;
            }
            self.work();
            if stage.mishap(2) {
                self.wish = self.protocol.wish(&stage);
                self.seat(|seat| seat.topics.clone_from(&self.wish.topics));
                self.reported = None;
            }
            if self.epoch != JOINING && stage.mishap(if self.place.is_some() { 2 } else { 10 }) {
                break;
            }
        }
        self.end().await;
    }

    /// Answers when the next is due.
    async fn beat(&mut self) -> u64 {
        let stage = self.stage.clone();
        let (owned, reported) = (self.owned(), self.reported.take());
        let beat = Beat {
            wish: reported.is_none().then(|| self.wish.clone()),
            owned: (reported.as_ref() != Some(&owned)).then(|| owned.clone()),
            ..self.bare_beat(self.epoch)
        };
        let sent = stage.now.get();
        match self.send(beat).await {
            Ok((told, sight)) => {
                let interval_ms = told.interval_ms as u64;
                self.reported = Some(owned);
                self.obey(told, sight, sent);
                return interval_ms;
            }
            Err(
                ResponseError::FencedMemberEpoch
                | ResponseError::UnknownMemberId
                | ResponseError::FencedInstanceId
                | ResponseError::GroupIdNotFound,
            ) => {
                stage.count("members that were told that they are out");
                self.lose_all();
            }
            // Its predecessor's session is not over.
            Err(ResponseError::UnreleasedInstanceId) => {}
            Err(_) => self.coordinator = None,
        }
        stage.between(10, 80)
    }

    fn obey(&mut self, told: Told, sight: Sight, sent: u64) {
        let (stage, sight) = (self.stage.clone(), Rc::new(sight));
        if self.epoch == JOINING && stage.mishap(3) {
            stage.wants_strike.set(true);
        }
        self.epoch = told.epoch;
        if let Some(assigned) = told.assigned {
            for unit in assigned.difference(&self.owned()) {
                stage.count("partitions that members took");
                stage.check(|ledger| ledger.roll(self.protocol).take(&self.id, *unit, &sight));
            }
            self.assigned = assigned;
        }
        let now = stage.now.get();
        if self.owned().is_subset(&self.assigned) {
            (self.owed_nothing_at, self.revokes_at) = (sent, None);
        } else if self.revokes_at.is_none() {
            let longest_ms = if stage.mishap(10) { 2 * REBALANCE_MS } else { 200 };
            self.revokes_at = Some(now + stage.between(0, longest_ms));
        }
        // A coordinator's clock may be fast.
        let safe_until = (sent + SESSION_MS * 9 / 10).min(self.owed_nothing_at + REBALANCE_MS * 9 / 10);
        self.seat(|seat| {
            seat.is_settled = self.revokes_at.is_none();
            if !sight.is_deposed {
                seat.safe_until = safe_until;
            }
        });
        if sight.is_deposed {
            // The coordinator that counts may be waiting for something since long before.
            self.owed_nothing_at = 0;
        }
    }

    /// Commits an offset, and gives up what is due.
    fn work(&mut self) {
        let stage = self.stage.clone();
        let holds = self.seat(|seat| seat.holds.clone());
        let is_revoking = self.revokes_at.take_if(|at| *at <= stage.now.get()).is_some();
        for (unit, sight) in holds {
            let is_given_up = is_revoking && !self.assigned.contains(&unit);
            if is_given_up {
                self.seat(|seat| seat.holds.remove(&unit));
            }
            if !unit.is_shared && (is_given_up || stage.percent(15)) {
                let commit = Commit {
                    protocol: self.protocol,
                    member: self.id.clone(),
                    epoch: self.epoch,
                    unit,
                    held_since: sight.moment,
                };
                // Some are sent by a thread that has not heard of what has happened since.
                let is_late = stage.mishap(if is_given_up { 60 } else { 10 });
                let after_ms = if is_late { stage.between(100, 1_000) } else { 0 };
                stage.spawn(None, commits::commit(stage.clone(), commit, after_ms));
            }
        }
    }

    /// It crashes, or leaves.
    async fn end(mut self) {
        let stage = self.stage.clone();
        if let Some(place) = self.place.filter(|_| !stage.is_closing.get()) {
            Member::start(&stage, self.protocol, Some(place), stage.between(0, 500));
        }
        stage.ledger.borrow_mut().roll(self.protocol).seats.remove(&self.id);
        if stage.is_closing.get() || stage.percent(40) {
            return stage.count("members that went without a word");
        }
        let is_away = self.is_static() && stage.percent(70);
        if self
            .send(self.bare_beat(if is_away { AWAY } else { LEAVING }))
            .await
            .is_ok()
        {
            stage.count(match is_away {
                true => "static members that left their place open",
                false => "members that left",
            });
        }
    }

    fn lose_all(&mut self) {
        (self.epoch, self.revokes_at) = (JOINING, None);
        self.assigned.clear();
        self.seat(|seat| {
            *seat = Seat {
                topics: self.wish.topics.clone(),
                ..Seat::default()
            }
        });
    }

    async fn send(&mut self, beat: Beat) -> Result<(Told, Sight), ResponseError> {
        let (stage, protocol) = (&self.stage, self.protocol);
        self.coordinator = self.coordinator.or_else(|| stage.find_leader(&coordinators()));
        let asked = format!("{beat:?} to {:?}", self.coordinator);
        let serve = async move |handler: &super::Handler<'_>| handler.heartbeat(protocol, &beat).await;
        let answer = stage.ask(self.coordinator, Late::IsLost, serve).await;
        if self.coordinator.is_some() {
            let told = answer.as_ref().map(|(told, sight)| (told, sight.moment));
            stage.say(format!("{asked} is answered {told:?}"));
        }
        answer
    }

    fn bare_beat(&self, epoch: i32) -> Beat {
        Beat {
            member: self.id.clone(),
            instance: self.is_static().then(|| "static".to_owned()),
            epoch,
            wish: None,
            owned: None,
        }
    }

    fn is_static(&self) -> bool {
        self.place == Some(0) && self.protocol.has_static_members()
    }

    fn owned(&self) -> BTreeSet<Unit> {
        self.seat(|seat| seat.holds.keys().copied().collect())
    }

    fn seat<T>(&self, act: impl FnOnce(&mut Seat) -> T) -> T {
        let mut ledger = self.stage.ledger.borrow_mut();
        act(ledger.roll(self.protocol).seats.entry(self.id.clone()).or_default())
    }
}

/// Starts members that come for a while.
pub(super) async fn start_passers_by(stage: Rc<Stage>, protocol: &'static dyn Protocol) {
    while stage.is_faulty.get() {
        Member::start(&stage, protocol, None, 0);
        stage.sleep(stage.between(500, 2_500)).await;
    }
}
