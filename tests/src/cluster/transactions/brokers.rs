//! What `broker::api::transactions` does between sockets, coordinators and partitions, step by step the same.

use broker::coordinator::Orderer;
use broker::group::Response;
use broker::machine::Enlisted;
use broker::transaction::{Ask, Order, Partitions, Shard};
use kafka_protocol::ResponseError;
use node::Partition;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;
use storage::record_batch::{Admission, Admitted, Marker, ProducedBatch};

use super::ledger::Ledger;
use super::wire::{Answer, Asker, Recruit, Reply, Request, offsets_place, passes};
use crate::cluster::offsets::{commit, question};
use crate::cluster::serving::{Broker, code_of, result_of};
use crate::cluster::stage::Place;

/// So long a broker waits for another.
const OTHER_MS: u64 = 600;

impl Broker<'_, Ledger> {
    pub(super) async fn serve(&self, request: Request, asker: &Asker) -> Answer {
        match request {
            Request::Coordinate(id, ask) => self.coordinate(&id, ask).await,
            Request::Produce(recruit, place, batch) => self.produce(&recruit, &place, batch).await,
            Request::CommitOffset(recruit, offset) => self.commit_offset(&recruit, offset, asker).await,
            Request::FetchOffset { group, is_stable } => self.fetch_offset(&group, is_stable).await,
            Request::Mark {
                place,
                marker,
                bumps_epoch,
            } => self.mark(&place, marker, bumps_epoch).await,
            Request::Inherit(batch) => {
                let partition = self.partition(&(TRANSACTION_STATE_TOPIC.into(), 0))?;
                let appended = self.host().node.append(&partition, &batch);
                self.committed(&partition, appended).await?;
                // Its coordinator knows nothing of them.
                self.stage.to_restart.set(Some(self.id));
                if let Some(asker) = asker.upgrade() {
                    asker.replace(Some(Ok(Reply::Done)));
                }
                Ok(Reply::Done)
            }
        }
    }

    /// Carries out what a transaction coordinator of this node wants.
    pub(super) async fn carry_out(&self, orderer: Orderer<Shard>, order: Order) {
        let stage = self.stage;
        match order {
            Order::ProducerId { id } => {
                stage.sleep(stage.between(0, 20)).await;
                let new_id = match stage.mishap(10) {
                    true => Err(ResponseError::CoordinatorLoadInProgress),
                    false => Ok(stage.new_producer_id()),
                };
                orderer.tell(|shard, now| shard.producer_id_came(&id, new_id, now));
            }
            Order::Markers {
                id,
                producer,
                commits,
                bumps_epoch,
                partitions,
                ..
            } => {
                let mut written = Partitions::new();
                for (place, coordinator_epoch) in partitions.into_iter().filter_map(|it| Some(it).zip(orderer.epoch)) {
                    let marker = Marker {
                        producer_id: producer.id,
                        producer_epoch: producer.epoch,
                        coordinator_epoch,
                        commits,
                    };
                    let request = Request::Mark {
                        place: place.clone(),
                        marker,
                        bumps_epoch,
                    };
                    let answer = stage.call(Some(self.id), &request, OTHER_MS).await;
                    if matches!(answer, Ok(_) | Err(ResponseError::InvalidProducerEpoch)) {
                        written.insert(place);
                    }
                }
                orderer.tell(|shard, now| shard.markers_written(&id, &written, now));
            }
        }
    }

    async fn coordinate(&self, id: &str, ask: Ask) -> Answer {
        let coordinator = self.host().coordinators.transactions.find(id)?;
        let reply = self.received(coordinator.ask(id, ask)?).await?;
        if !reply.is_written && !reply.result.as_ref().is_err_and(|error| passes(*error)) {
            self.confirm(&coordinator).await?;
        }
        reply.result.map(Reply::Granted)
    }

    async fn produce(&self, recruit: &Recruit, place: &Place, mut batch: ProducedBatch) -> Answer {
        let partition = self.partition(place)?;
        batch.admitted = self.enlist(recruit, place, &partition).await?;
        let appended = self.host().node.append(&partition, &batch);
        self.committed(&partition, appended).await.map(Reply::Offset)
    }

    async fn commit_offset(&self, recruit: &Recruit, offset: i64, asker: &Asker) -> Answer {
        let coordinator = self.host().coordinators.find(&recruit.id)?;
        coordinator.read(|_| ())?;
        let producer = Enlisted {
            id: recruit.producer.id,
            epoch: recruit.producer.epoch,
            admitted: self.enlist(recruit, &offsets_place(), coordinator.partition()).await?,
        };
        // It would pass for one of the next transaction, if that is open by now.
        if !recruit.bumps_epoch && asker.strong_count() == 0 {
            return Err(ResponseError::RequestTimedOut);
        }
        let request = commit(&recruit.id, offset);
        let answer = coordinator.call_for(&recruit.id, |shard, token, now| {
            shard.offset_commit_in(producer, token, &request, now);
        });
        let Response::OffsetCommit(response) = self.received(answer?).await? else {
            unreachable!("a commit is answered as one");
        };
        result_of(response.topics[0].partitions[0].error_code).map(|()| Reply::Done)
    }

    async fn fetch_offset(&self, group: &str, is_stable: bool) -> Answer {
        let coordinator = self.host().coordinators.find(group)?;
        let answer = coordinator.call(|shard, token, now| shard.offset_fetch(token, &question(group), is_stable, now));
        let Response::OffsetFetch(response) = self.received(answer?).await? else {
            unreachable!("a question is answered as one");
        };
        result_of(response.error_code)?;
        self.confirm(&coordinator).await?;
        let shown = &response.topics[0].partitions[0];
        result_of(shown.error_code).map(|()| Reply::Offset(shown.committed_offset))
    }

    async fn mark(&self, place: &Place, marker: Marker, bumps_epoch: bool) -> Answer {
        let partition = self.partition(place)?;
        self.stage
            .say(format!("node {} gets {marker:?} for {partition}", self.id));
        if *place != offsets_place() {
            let appended = self.host().node.append_marker(&partition, marker, bumps_epoch);
            return self.committed(&partition, appended).await.map(|_| Reply::Done);
        }
        let coordinator = self.host().coordinators.groups.of_partition(place.1);
        let coordinator = coordinator.ok_or(ResponseError::NotLeaderOrFollower)?;
        let answer =
            coordinator.call(|shard, token, now| shard.write_marker(token, marker, bumps_epoch, now.wall_ms, now));
        let Response::Marker(result) = self.received(answer?).await? else {
            unreachable!("a marker is answered as one");
        };
        result.map(|()| Reply::Done)
    }

    /// Has the coordinator vouch for a producer's first batch in a partition.
    async fn enlist(&self, recruit: &Recruit, place: &Place, partition: &Partition) -> Result<Admitted, ResponseError> {
        let producer = recruit.producer;
        let admission = partition.admission(producer.id, producer.epoch);
        let Admission::ToVerify(guard) = admission.map_err(code_of)? else {
            return Ok(Admitted::IfOpen);
        };
        let partitions = Partitions::from([place.clone()]);
        let (guard, ask) = match recruit.bumps_epoch {
            true => {
                let add = Ask::Add {
                    producer,
                    partitions,
                    bumps_epoch: true,
                };
                (guard.bumping_epochs(), add)
            }
            false => (guard, Ask::Verify { producer, partitions }),
        };
        let request = Request::Coordinate(recruit.id.clone(), ask);
        match self.stage.call(Some(self.id), &request, OTHER_MS).await? {
            Reply::Granted(granted) if granted.unlisted.is_empty() => Ok(Admitted::Verified(guard)),
            _ => Err(ResponseError::TransactionAbortable),
        }
    }
}
