//! Passes a share consumer's requests to the real broker code, one partition at a time, and records their effects.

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
use super::{GROUP, key, queue_partition};
use crate::cluster::broker::SimulatedBroker;
use crate::cluster::groups::Handler;

const SAVE_TIMEOUT_MS: u64 = 5_000;
/// A fetch is cancelled after this long, before its client gives up.
const FETCH_TIMEOUT_MS: u64 = 100;

/// A ShareFetch request, or a ShareAcknowledge request if `acquire` is `None`.
pub(super) struct Request {
    pub(super) member: Arc<str>,
    pub(super) connection: Weak<()>,
    pub(super) epoch: i32,
    pub(super) index: i32,
    pub(super) acks: Vec<Acknowledgement>,
    pub(super) acquire: Option<AcquireRequest>,
}

#[derive(Default)]
pub(super) struct Fetched {
    pub(super) acquired: Vec<Acquired>,
    pub(super) bytes: Bytes,
}

impl Handler<'_> {
    /// The outer error is the session's, the inner one the partition's.
    pub(super) async fn handle_share(&self, request: Request) -> Result<Result<Fetched, ResponseError>, ResponseError> {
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
            false => sessions.advance(&member, request.epoch),
        })?;
        let save = self.acknowledge(&request);
        if request.epoch == CLOSE {
            manager::release(&*broker, &member);
        }
        // A delayed request may open a session on a closed connection, replacing the member's current session.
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
        Ok(match request.acquire {
            Some(acquire) => self.fetch(&member, request.index, opens, acquire).await,
            None => Ok(Fetched::default()),
        })
    }

    fn acknowledge(&self, request: &Request) -> Option<PendingSave<SimulatedBroker>> {
        let (
            stage,
            broker,
            Request {
                member, index, acks, ..
            },
        ) = (self.stage, self.broker(), request);
        let applied = manager::acknowledge(&*broker, &key(*index), member, acks, &broker.share_rules(GROUP));
        let save = applied
            .inspect_err(|_| stage.count("share acknowledgements rejected"))
            .ok()??;
        let lead = (*index, save.0.leader_epoch);
        stage.trace(format!("{lead:?} accepts {acks:?} from {member}"));
        if stage.fault_chance(1) && stage.percent(50) {
            stage
                .to_depose
                .set(self.partition(&queue_partition(*index)).ok().map(|it| (self.id, it.id)));
        }
        let deliveries = &mut stage.ledger.borrow_mut().queues.deliveries;
        acks.iter()
            .for_each(|ack| deliveries.apply_ack(lead, member, ack, stage.now.get()));
        Some(save)
    }

    async fn await_save(&self, request: &Request, (partition, version): PendingSave<SimulatedBroker>) {
        let mut saved = pin!(partition.until_saved(version));
        let poll = || match saved.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        };
        if self.stage.within(SAVE_TIMEOUT_MS, poll).await != Some(Ok(())) {
            return self.stage.count("share acknowledgements not persisted in time");
        }
        self.stage.count("share acknowledgements persisted");
        let lead = (request.index, partition.leader_epoch);
        for ack in &request.acks {
            self.stage
                .check(|ledger| ledger.queues.deliveries.confirm_ack(lead, ack));
        }
    }

    async fn fetch(
        &self,
        member: &Member,
        index: i32,
        is_new: bool,
        acquire: AcquireRequest,
    ) -> Result<Fetched, ResponseError> {
        let (stage, broker) = (self.stage, self.broker());
        let partition = manager::find_or_load(&broker, &key(index), is_new)?;
        let lead = (index, partition.leader_epoch);
        let fetch = ShareFetch {
            broker: broker.clone(),
            partitions: vec![partition],
            request: acquire,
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
            stage.trace(format!("{lead:?} locks {lot:?} for {}", member.id));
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
