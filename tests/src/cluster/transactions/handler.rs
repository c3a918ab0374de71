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
use super::wire::{Identity, Reply, ReplyResult, ReplySlot, Request};
use crate::cluster::executor::TopicPartition;
use crate::cluster::handler::{Handler, result_of};
use crate::cluster::offsets::{commit_request, fetch_request};

impl Handler<'_, Ledger> {
    pub(super) async fn serve(&self, request: Request, caller: &ReplySlot) -> ReplyResult {
        match request {
            Request::Coordinate(id, ask) => call_coordinator(&*self.broker(), &id, ask)
                .await
                .map(Reply::TransactionResponse),
            Request::Produce(identity, tp, batch) => self.produce(&identity, &tp, batch).await,
            Request::CommitOffset(identity, offset) => self.commit_offset(&identity, offset, caller).await,
            Request::FetchOffset { group, is_stable } => self.fetch_offset(&group, is_stable).await,
            Request::InjectState(batch) => {
                let partition = self.partition(&(TRANSACTION_STATE_TOPIC.into(), 0))?;
                let appended = self.host().node.append_awaited(&partition, &batch);
                self.await_commit(&partition, appended).await?;
                // Restart the node, so that its coordinator loads the injected records.
                self.stage.to_restart.set(Some(self.id));
                if let Some(caller) = caller.upgrade() {
                    caller.replace(Some(Ok(Reply::Done)));
                }
                Ok(Reply::Done)
            }
        }
    }

    async fn produce(&self, identity: &Identity, tp: &TopicPartition, mut batch: ProducedBatch) -> ReplyResult {
        let partition = self.partition(tp)?;
        let (broker, partitions) = (self.broker(), [partition.clone()]);
        batch.admitted = producer_of(identity).verify(&*broker, &partitions).await.remove(0)?;
        let appended = self.host().node.append_awaited(&partition, &batch);
        self.await_commit(&partition, appended).await.map(Reply::Offset)
    }

    async fn commit_offset(&self, identity: &Identity, offset: i64, caller: &ReplySlot) -> ReplyResult {
        let (broker, producer, request) = (
            self.broker(),
            producer_of(identity),
            commit_request(&identity.id, offset),
        );
        let mut submit = pin!(producer.commit_offsets(&*broker, 5, &request));
        // Cancel the request when its connection closes. Before transaction version 2 it could be mistaken for part of
        // the next transaction.
        let answer = poll_fn(|context| match !identity.bumps_epoch && caller.strong_count() == 0 {
            true => Poll::Ready(Err(ResponseError::RequestTimedOut)),
            false => submit.as_mut().poll(context),
        });
        let Response::OffsetCommit(response) = self.await_response(answer.await?).await? else {
            unreachable!("expected an offset commit response");
        };
        result_of(response.topics[0].partitions[0].error_code).map(|()| Reply::Done)
    }

    async fn fetch_offset(&self, group: &str, is_stable: bool) -> ReplyResult {
        let coordinator = self.host().coordinators.find(group)?;
        let answer =
            coordinator.call(|shard, token, now| shard.offset_fetch(token, &fetch_request(group), is_stable, now));
        let Response::OffsetFetch(response) = self.await_response(answer?).await? else {
            unreachable!("expected an offset fetch response");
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
            false => TransactionProtocol::SupportsAbortable,
        },
    }
}
