//! Fills a partition with plain records and with transactions, some of them long. It writes their markers itself: the coordinator of
//! transactions has runs of its own.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, Marker};

use super::place;
use crate::cluster::groups::wire::Late;
use crate::cluster::groups::{Handler, Stage};
use crate::cluster::stage::Place;

/// Writes until the queue is to be drained.
pub(super) async fn write(stage: Rc<Stage>, index: i32) {
    while !stage.ledger.borrow().queues.is_draining {
        stage.sleep(stage.between(20, 250)).await;
        if stage.percent(35) {
            stage.ledger.borrow_mut().queues.writing += 1;
            stage.spawn(None, transact(stage.clone(), index));
        } else {
            _ = produce(&stage, place(index), batch(&stage, None)).await;
        }
    }
    stage.ledger.borrow_mut().queues.writing -= 1;
}

/// Each has a producer of its own. Whether its batch has arrived or not, it gets a marker.
async fn transact(stage: Rc<Stage>, index: i32) {
    let producer_id = stage.new_producer_id();
    _ = produce(&stage, place(index), batch(&stage, Some(producer_id))).await;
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
            .insert(name(producer_id));
    }
    let mark = async move |handler: &Handler<'_>| {
        let partition = handler.partition(&place(index))?;
        let appended = handler.host().node.append_marker(&partition, marker, false);
        handler.committed(&partition, appended).await
    };
    while stage
        .ask(stage.find_leader(&place(index)), Late::IsLost, mark)
        .await
        .is_err()
    {
        stage.sleep(100).await;
    }
    stage.ledger.borrow_mut().queues.writing -= 1;
}

/// Sends a batch once.
async fn produce(stage: &Rc<Stage>, to: Place, batch: bytes::Bytes) -> Result<i64, ResponseError> {
    let leader = stage.find_leader(&to);
    let append = async move |handler: &Handler<'_>| handler.append(&to, batch).await;
    stage.ask(leader, Late::IsLost, append).await
}

fn batch(stage: &Stage, producer_id: Option<i64>) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(id) = producer_id {
        builder = builder.producer(id, 0, 0).transactional();
    }
    let now_ms = stage.hosts.borrow().first().map_or(0, |it| it.node.clock().wall_ms());
    let key = producer_id.map(name);
    for _ in 0..stage.between(1, 5) {
        let value = "x".repeat(stage.between(0, 60) as usize);
        builder.push(now_ms, key.as_deref(), Some(value.as_bytes()), &[]);
    }
    builder.build()
}

fn name(producer_id: i64) -> Vec<u8> {
    producer_id.to_string().into_bytes()
}
