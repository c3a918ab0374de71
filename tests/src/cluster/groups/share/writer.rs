//! Produces plain records and transactions, some long-running. Writes the markers directly, because other runs cover
//! the transaction coordinator.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, Marker};

use super::queue_partition;
use crate::cluster::executor::TopicPartition;
use crate::cluster::groups::wire::OnTimeout;
use crate::cluster::groups::{Handler, Stage};

/// Produces until draining starts.
pub(super) async fn write(stage: Rc<Stage>, index: i32) {
    while !stage.ledger.borrow().queues.is_draining {
        stage.sleep(stage.between(20, 250)).await;
        if stage.percent(35) {
            stage.ledger.borrow_mut().queues.active_writers += 1;
            stage.spawn(None, transact(stage.clone(), index));
        } else {
            _ = produce(&stage, queue_partition(index), batch(&stage, None)).await;
        }
    }
    stage.ledger.borrow_mut().queues.active_writers -= 1;
}

/// Runs one transaction with a new producer id. The marker is written even if the batch was lost.
async fn transact(stage: Rc<Stage>, index: i32) {
    let producer_id = stage.new_producer_id();
    _ = produce(&stage, queue_partition(index), batch(&stage, Some(producer_id))).await;
    stage.sleep(stage.between(0, 300)).await;
    let marker = Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: stage.percent(50),
    };
    if marker.commits {
        stage
            .ledger
            .borrow_mut()
            .queues
            .deliveries
            .committed
            .insert(transaction_key(producer_id));
    }
    let mark = async move |handler: &Handler<'_>| {
        let partition = handler.partition(&queue_partition(index))?;
        let appended = handler.host().node.append_marker(&partition, marker, false);
        handler.await_commit(&partition, appended).await
    };
    while stage
        .request(stage.find_leader(&queue_partition(index)), OnTimeout::Drop, mark)
        .await
        .is_err()
    {
        stage.sleep(100).await;
    }
    stage.ledger.borrow_mut().queues.active_writers -= 1;
}

/// Sends a batch without retries.
async fn produce(stage: &Rc<Stage>, to: TopicPartition, batch: bytes::Bytes) -> Result<i64, ResponseError> {
    let leader = stage.find_leader(&to);
    let append = async move |handler: &Handler<'_>| handler.append(&to, batch).await;
    stage.request(leader, OnTimeout::Drop, append).await
}

fn batch(stage: &Stage, producer_id: Option<i64>) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(id) = producer_id {
        builder = builder.producer(id, 0, 0).transactional();
    }
    let now_ms = stage.hosts.borrow().first().map_or(0, |it| it.node.clock().wall_ms());
    let key = producer_id.map(transaction_key);
    for _ in 0..stage.between(1, 5) {
        let value = "x".repeat(stage.between(0, 60) as usize);
        builder.push(now_ms, key.as_deref(), Some(value.as_bytes()), &[]);
    }
    builder.build()
}

fn transaction_key(producer_id: i64) -> Vec<u8> {
    producer_id.to_string().into_bytes()
}
