//! What `broker::api::share` does with a request, in `consume`, `fetch` and `queues`, for one partition at a time.
//! A fetch that finds nothing does not wait, and a member is new in the request that opens its session.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use broker::share::queue::{Acknowledgement, Acquired, Wish};
use broker::share::sessions::{CLOSE, Member, OPEN, Sessions};
use broker::share::{Queue, Rules, read};
use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::served::Served;
use super::{GROUP, place};
use crate::cluster::groups::Broker;

const KEPT_EACH_MS: u64 = 50;
const SAVED_WITHIN_MS: u64 = 5_000;
const MAX_TRIES: usize = 16;

/// The sessions and the queues of one process.
#[derive(Debug)]
pub(super) struct Desk {
    sessions: Sessions<Weak<()>>,
    /// By the partition's index.
    served: BTreeMap<i32, Rc<Served>>,
}

/// A ShareFetch, or without a wish a ShareAcknowledge.
pub(super) struct Request {
    pub(super) member: Arc<str>,
    pub(super) connection: Weak<()>,
    pub(super) epoch: i32,
    pub(super) index: i32,
    pub(super) verdicts: Vec<Acknowledgement>,
    pub(super) wish: Option<Wish>,
}

/// What it gets.
#[derive(Default)]
pub(super) struct Fetched {
    pub(super) acquired: Vec<Acquired>,
    pub(super) bytes: Bytes,
}

impl Broker<'_> {
    /// The outer error is the session's, the inner one the partition's.
    pub(super) async fn share(&self, request: Request) -> Result<Result<Fetched, ResponseError>, ResponseError> {
        let member = Member {
            group: GROUP.into(),
            id: request.member.clone(),
        };
        match request.epoch {
            OPEN => self
                .desk()
                .borrow_mut()
                .sessions
                .open(&member, request.connection.clone())?,
            epoch => self.desk().borrow_mut().sessions.go_on(&member, epoch)?,
        }
        let taken = (!request.verdicts.is_empty()).then(|| self.take_verdicts(&request));
        if request.epoch == CLOSE {
            self.release(&member.id);
        }
        match taken {
            Some(Ok(saved)) => saved.await,
            Some(Err(_)) => self.stage.count("verdicts that were refused"),
            None => {}
        }
        let Some(wish) = &request.wish else {
            return Ok(Ok(Fetched::default()));
        };
        let served = self.find_or_begin(request.index, request.epoch == OPEN);
        Ok(served.and_then(|served| self.acquire(&served, wish)))
    }

    /// They count at once; what comes back waits until they are saved.
    fn take_verdicts(&self, request: &Request) -> Result<impl Future<Output = ()>, ResponseError> {
        let (stage, rules, verdicts) = (self.stage.clone(), self.rules(), request.verdicts.clone());
        let served = self.desk().borrow().served.get(&request.index).cloned();
        let served = served
            .filter(|it| self.lasts(it))
            .ok_or(ResponseError::InvalidRecordState)?;
        let taken = served.change(|queue| {
            let taken = queue.acknowledge(&request.member, &verdicts, &rules, self.monotonic_ms());
            taken.map(|()| queue.version()).map_err(|refused| refused.error)
        });
        let version = taken?.ok_or(ResponseError::InvalidRecordState)??;
        stage.say(format!("{:?} takes {verdicts:?} of {}", served.lead, request.member));
        if stage.mishap(1) && stage.percent(50) {
            stage
                .to_depose
                .set(Some((self.id, self.partition(&place(request.index))?.id)));
        }
        for said in &verdicts {
            let deliveries = &mut stage.ledger.borrow_mut().queues.deliveries;
            deliveries.take(served.lead, &request.member, said, stage.now.get());
        }
        Ok(async move {
            let look = || Some(served.change(|queue| queue.has_saved(version))).filter(|it| *it != Ok(Some(false)));
            if stage.within(SAVED_WITHIN_MS, look).await != Some(Ok(Some(true))) {
                return stage.count("verdicts that were not saved in time");
            }
            stage.count("verdicts that were saved");
            for said in &verdicts {
                stage.check(|ledger| ledger.queues.deliveries.answer(served.lead, said));
            }
        })
    }

    fn acquire(&self, served: &Served, wish: &Wish) -> Result<Fetched, ResponseError> {
        let (stage, rules, partition) = (self.stage, self.rules(), self.partition(&place(served.lead.0))?);
        for _ in 0..MAX_TRIES {
            let Some(wanted) = served.change(|queue| queue.wanted(wish.max_records, &rules))?.flatten() else {
                break;
            };
            let (from, log_start) = (wanted.start, partition.start_offset());
            if from < log_start {
                served.change(|queue| queue.pass_over(from..log_start))?;
                continue;
            }
            let found = read::find(&partition, wanted, rules.isolation, stage.between(1, 2_000));
            let found = found.map_err(|_| ResponseError::KafkaStorageError)?;
            if found.batches.is_empty() {
                break;
            }
            let acquired =
                served.change(|queue| queue.acquire(wish, from, &found.batches, &rules, self.monotonic_ms()))?;
            let Some(acquired) = acquired.filter(|acquired| !acquired.is_empty()) else {
                continue;
            };
            stage.say(format!("{:?} locks {acquired:?} for {}", served.lead, wish.member));
            for lot in &acquired {
                stage.check(|ledger| {
                    ledger
                        .queues
                        .deliveries
                        .lock(served.lead, &wish.member, lot, stage.now.get())
                });
            }
            let pieces: Result<Vec<_>, _> = found.slices(&acquired).iter().map(|slice| slice.read()).collect();
            let bytes = pieces.map_err(|_| ResponseError::KafkaStorageError)?.concat().into();
            return Ok(Fetched { acquired, bytes });
        }
        Ok(Fetched::default())
    }

    fn find_or_begin(&self, index: i32, is_new_member: bool) -> Result<Rc<Served>, ResponseError> {
        let partition = self.partition(&place(index))?;
        let has_begun = !partition.has_company() || partition.established_epoch().is_some();
        let epoch = partition.leader_epoch().filter(|_| has_begun);
        let epoch = epoch.ok_or(ResponseError::NotLeaderOrFollower)?;
        let desk = self.desk();
        let known = desk.borrow().served.get(&index).cloned();
        let known = known.filter(|served| self.lasts(served) && !(is_new_member && served.close_if_idle()));
        if let Some(served) = known.as_ref().filter(|_| is_new_member) {
            _ = served.change(Queue::touch);
        }
        let served = known.unwrap_or_else(|| self.begin_to_serve((index, epoch)));
        desk.borrow_mut().served.insert(index, served.clone());
        Ok(served)
    }

    fn release(&self, member: &str) {
        let rules = self.rules();
        for served in self.desk().borrow().served.values() {
            _ = served.change(|queue| queue.release_all(member, &rules));
            self.stage
                .ledger
                .borrow_mut()
                .queues
                .deliveries
                .release(served.lead, member);
        }
    }

    /// Ends the sessions, locks and queues that are over.
    async fn keep(&self) {
        let (desk, rules) = (self.desk(), self.rules());
        while !self.stage.is_closing.get() {
            self.stage.sleep(KEPT_EACH_MS).await;
            let gone = desk.borrow_mut().sessions.close_where(|it| it.strong_count() == 0);
            gone.iter().for_each(|member| self.release(&member.id));
            let Desk { sessions, served } = &mut *desk.borrow_mut();
            served.retain(|_, served| {
                if served.change(|queue| queue.expire(&rules, self.monotonic_ms())) == Ok(Some(true)) {
                    self.stage.count("locks whose time was over");
                }
                self.lasts(served) && !(sessions.is_empty() && served.close_if_idle())
            });
        }
    }

    fn desk(&self) -> Rc<RefCell<Desk>> {
        let (stage, id, life) = (self.stage.clone(), self.id, self.host().life);
        let desks = &mut self.stage.ledger.borrow_mut().queues.desks;
        let desk = desks.entry((id, life)).or_insert_with(|| {
            self.stage.spawn(
                Some((id, life)),
                async move { Broker { stage: &stage, id }.keep().await },
            );
            let (sessions, served) = (Sessions::new(1_000, 1_000), BTreeMap::new());
            Rc::new(RefCell::new(Desk { sessions, served }))
        });
        desk.clone()
    }

    pub(super) fn rules(&self) -> Rules {
        self.stage.ledger.borrow().queues.rules.clone()
    }

    fn monotonic_ms(&self) -> u64 {
        self.host().node.clock().monotonic_ms()
    }
}
