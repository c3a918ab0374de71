//! Passes the requests of transactional clients to the broker's code.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use kafka_protocol::ResponseError;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;
use storage::record_batch::ProducedBatch;
use weir_coordinator::group::Response;
use weir_coordinator::service::transaction::{TransactionProtocol, TransactionalProducer, call_coordinator};

use super::ledger::Ledger;
use super::wire::{Answer, Asker, Identity, Reply, Request};
use crate::cluster::handler::{Handler, result_of};
use crate::cluster::offsets::{commit, question};
use crate::cluster::stage::Place;

impl Handler<'_, Ledger> {
    pub(super) async fn serve(&self, request: Request, asker: &Asker) -> Answer {
        match request {
            Request::Coordinate(id, ask) => call_coordinator(&*self.broker(), &id, ask)
                .await
                .map(Reply::TransactionResponse),
            Request::Produce(identity, place, batch) => self.produce(&identity, &place, batch).await,
            Request::CommitOffset(identity, offset) => self.commit_offset(&identity, offset, asker).await,
            Request::FetchOffset { group, is_stable } => self.fetch_offset(&group, is_stable).await,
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

    async fn produce(&self, identity: &Identity, place: &Place, mut batch: ProducedBatch) -> Answer {
        let partition = self.partition(place)?;
        let (broker, partitions) = (self.broker(), [partition.clone()]);
        batch.admitted = producer_of(identity).verify(&*broker, &partitions).await.remove(0)?;
        let appended = self.host().node.append(&partition, &batch);
        self.committed(&partition, appended).await.map(Reply::Offset)
    }

    async fn commit_offset(&self, identity: &Identity, offset: i64, asker: &Asker) -> Answer {
        let (broker, producer, request) = (self.broker(), producer_of(identity), commit(&identity.id, offset));
        let mut submit = pin!(producer.commit_offsets(&*broker, 5, &request));
        // The request ends with its connection. Before version 2 it would otherwise pass for one of the next transaction.
        let answer = poll_fn(|context| match !identity.bumps_epoch && asker.strong_count() == 0 {
            true => Poll::Ready(Err(ResponseError::RequestTimedOut)),
            false => submit.as_mut().poll(context),
        });
        let Response::OffsetCommit(response) = self.received(answer.await?).await? else {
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
}

fn producer_of(identity: &Identity) -> TransactionalProducer {
    TransactionalProducer {
        transactional_id: identity.id.to_string().into(),
        producer: identity.producer,
        protocol: match identity.bumps_epoch {
            true => TransactionProtocol::V2,
            false => TransactionProtocol::KnowsAbortable,
        },
    }
}
