//! Passes a share consumer's requests to the broker's code, one partition at a time, and tells the ledger what that does.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use storage::log::Slice;
use weir_coordinator::service::Broker;
use weir_coordinator::service::share::ShareFetch;
use weir_coordinator::service::share::manager::{self, PendingSave};
use weir_coordinator::share::queue::{Acknowledgement, AcquireRequest, Acquired};
use weir_coordinator::share::sessions::{CLOSE, Member, OPEN};
use weir_wire::Part;

use super::deliveries::Holder;
use super::{GROUP, key, place};
use crate::cluster::broker::SimulatedBroker;
use crate::cluster::groups::Handler;

const SAVE_TIMEOUT_MS: u64 = 5_000;
/// A fetch is cancelled after this long, before its client gives up.
const FETCH_TIMEOUT_MS: u64 = 100;

/// A ShareFetch, or without a wish a ShareAcknowledge.
pub(super) struct Request {
    pub(super) member: Arc<str>,
    pub(super) connection: Weak<()>,
    pub(super) epoch: i32,
    pub(super) index: i32,
    pub(super) verdicts: Vec<Acknowledgement>,
    pub(super) wish: Option<AcquireRequest>,
}

/// What it gets.
#[derive(Default)]
pub(super) struct Fetched {
    pub(super) acquired: Vec<Acquired>,
    pub(super) bytes: Bytes,
}

impl Handler<'_> {
    /// The outer error is the session's, the inner one the partition's.
    pub(super) async fn share(&self, request: Request) -> Result<Result<Fetched, ResponseError>, ResponseError> {
        let (broker, opens) = (self.broker(), request.epoch == OPEN);
        let member = Member {
            group: GROUP.into(),
            id: request.member.clone(),
        };
        if opens {
            manager::release_if_disconnected(&*broker, &member);
        }
        manager::with_sessions(&broker, &member, |sessions| match opens {
            true => sessions.open(&member, request.connection.clone()),
            false => sessions.go_on(&member, request.epoch),
        })?;
        let save = self.acknowledge(&request);
        if request.epoch == CLOSE {
            manager::release(&*broker, &member);
        }
        // A late request may open a session on a closed connection, in the place of the member's current one.
        if request.epoch == CLOSE || (opens && request.connection.strong_count() == 0) {
            self.stage
                .ledger
                .borrow_mut()
                .queues
                .deliveries
                .release(self.id, &member.id);
        }
        if let Some(save) = save {
            self.await_save(&request, save).await;
        }
        Ok(match request.wish {
            Some(wish) => self.fetch(&member, request.index, opens, wish).await,
            None => Ok(Fetched::default()),
        })
    }

    fn acknowledge(&self, request: &Request) -> Option<PendingSave<SimulatedBroker>> {
        let (
            stage,
            broker,
            Request {
                member,
                index,
                verdicts,
                ..
            },
        ) = (self.stage, self.broker(), request);
        let applied = manager::acknowledge(&*broker, &key(*index), member, verdicts, &broker.share_rules(GROUP));
        let save = applied
            .inspect_err(|_| stage.count("verdicts that were refused"))
            .ok()??;
        let lead = (*index, save.0.leader_epoch);
        stage.say(format!("{lead:?} takes {verdicts:?} of {member}"));
        if stage.mishap(1) && stage.percent(50) {
            stage
                .to_depose
                .set(self.partition(&place(*index)).ok().map(|it| (self.id, it.id)));
        }
        let deliveries = &mut stage.ledger.borrow_mut().queues.deliveries;
        verdicts
            .iter()
            .for_each(|said| deliveries.take(lead, member, said, stage.now.get()));
        Some(save)
    }

    async fn await_save(&self, request: &Request, (partition, version): PendingSave<SimulatedBroker>) {
        let mut saved = pin!(partition.until_saved(version));
        let poll = || match saved.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        };
        if self.stage.within(SAVE_TIMEOUT_MS, poll).await != Some(Ok(())) {
            return self.stage.count("verdicts that were not saved in time");
        }
        self.stage.count("verdicts that were saved");
        let lead = (request.index, partition.leader_epoch);
        for said in &request.verdicts {
            self.stage.check(|ledger| ledger.queues.deliveries.answer(lead, said));
        }
    }

    async fn fetch(
        &self,
        member: &Member,
        index: i32,
        is_new: bool,
        wish: AcquireRequest,
    ) -> Result<Fetched, ResponseError> {
        let (stage, broker) = (self.stage, self.broker());
        let partition = manager::find_or_load(&broker, &key(index), is_new)?;
        let lead = (index, partition.leader_epoch);
        let fetch = ShareFetch {
            broker: broker.clone(),
            partitions: vec![partition],
            request: wish,
            rules: broker.share_rules(GROUP),
            min_bytes: stage.between(0, 2),
            max_bytes: stage.between(1, 2_000),
        };
        let deadline = broker.now() + Duration::from_millis(stage.between(0, 20));
        let fetched = fetch.run(deadline, stage.sleep(FETCH_TIMEOUT_MS)).await.remove(0);
        if let Some(refused) = fetched.not_fetched {
            return Err(refused.error);
        }
        let connection = manager::with_sessions(&broker, member, |sessions| sessions.connection_of(member).cloned());
        let holder = Holder {
            member: member.id.clone(),
            node: self.id,
            connection: connection.unwrap_or_default(),
        };
        for lot in &fetched.acquired {
            stage.say(format!("{lead:?} locks {lot:?} for {}", member.id));
            stage.check(|ledger| ledger.queues.deliveries.lock(lead, &holder, lot, stage.now.get()));
        }
        let pieces = fetched.records.into_iter().map(|part| match part {
            Part::File { file, position, len } => Slice { file, position, len }.read(),
            Part::Bytes(bytes) => Ok(bytes.into()),
        });
        let pieces: Result<Vec<_>, _> = pieces.collect();
        Ok(Fetched {
            acquired: fetched.acquired,
            bytes: pieces.map_err(|_| ResponseError::KafkaStorageError)?.concat().into(),
        })
    }
}
