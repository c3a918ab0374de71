//! A Kafka transaction that stays open while the leadership moves.

use std::sync::Arc;

use bytes::Bytes;
use model::{End, Precondition, Result, Values};
use node::{Node, Partition};
use storage::compression::Codec;
use storage::record_batch::{Admission, Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};

use super::{NODES, World};
use crate::Topic;
use crate::tests::cluster::clients::{Client, LEASES};

const PRODUCER: i64 = 7;

pub(super) fn begin_transaction(node: &Node, partition: &Arc<Partition>, key: &[u8]) {
    let mut batch = BatchBuilder::new(Codec::None).producer(PRODUCER, 0, 0).transactional();
    batch.push(7, Some(key), Some(b""), &[]);
    let bytes = batch.build();
    let mut batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    if let Admission::ToVerify(guard) = partition.admission(PRODUCER, 0).unwrap() {
        batch.admitted = Admitted::Verified(guard);
    }
    node.append(partition, &batch).unwrap();
}

pub(super) fn commit_transaction(node: &Node, partition: &Arc<Partition>) {
    let marker = Marker {
        producer_id: PRODUCER,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: true,
    };
    node.append_marker(partition, marker, false).unwrap();
}

fn leases(client: Client) -> Topic {
    Topic::new(client.tables, LEASES, Values::Bytes, Vec::new())
}

async fn add_row(client: Client) -> Result<()> {
    let topic = leases(client);
    let key = [u8::try_from(topic.len().await?).unwrap()];
    topic
        .put_until(&key, Bytes::new(), Precondition::None, End::Never)
        .await?;
    assert!(topic.has(&key).await? && !topic.has(b"held").await?);
    Ok(())
}

async fn insert_held_row(client: Client) -> Result<()> {
    let topic = leases(client);
    let inserted = topic
        .put_until(b"held", Bytes::new(), Precondition::Absent, End::Never)
        .await;
    assert!(matches!(inserted, Err(model::Error::Exists { .. })), "{inserted:?}");
    Ok(())
}

async fn expect_all_rows(client: Client) -> Result<()> {
    assert_eq!(leases(client).len().await?, NODES as u64 + 1);
    Ok(())
}

#[test]
fn every_leader_writes_other_keys_and_waits_for_the_held_one() {
    let mut world = World::new(0, false);
    let replica = |world: &World, id| world.node(id).topics().partition(LEASES, 0).unwrap();
    world.make_leader(1, LEASES);
    begin_transaction(world.node(1), &replica(&world, 1), b"held");
    for id in 1..=NODES {
        world.make_leader(id, LEASES);
        world.run_client(id, add_row);
    }
    let is_done = world.start_client(NODES, insert_held_row);
    world.wait_ms(500);
    assert_eq!(is_done.get(), None);
    commit_transaction(world.node(NODES), &replica(&world, NODES));
    world.run_until("the write is rejected", |_| is_done.get().is_some());
    assert_eq!(is_done.get(), Some(true));
    (1..=NODES).for_each(|id| world.run_client(id, expect_all_rows));
}
