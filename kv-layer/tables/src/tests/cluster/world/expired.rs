//! Rows expire while a Kafka transaction keeps their leader from deleting them.

use std::time::Duration;

use bytes::Bytes;
use model::{End, Precondition, Result, Values};
use node::Clock;

use super::kafka_transactions::{begin_transaction, commit_transaction};
use super::{NODES, STEP_MS, World};
use crate::Topic;
use crate::tests::cluster::clients::{Client, LEASES};

const TTL_MS: u64 = 2_000;

fn leases(client: Client) -> Topic {
    Topic::new(client.tables, LEASES, Values::Bytes, Vec::new())
}

async fn write_rows(client: Client) -> Result<()> {
    let topic = leases(client);
    for (key, life_ms) in [("short", TTL_MS), ("rewritten", TTL_MS), ("long", 1_000 * TTL_MS)] {
        let end = End::After(Duration::from_millis(life_ms));
        topic
            .put_until(key.as_bytes(), Bytes::new(), Precondition::None, end)
            .await?;
    }
    Ok(())
}

async fn expect_expired_by_key(client: Client) -> Result<()> {
    let topic = leases(client);
    assert!(topic.get(b"short").await?.is_none() && !topic.has(b"rewritten").await?);
    assert!(topic.has(b"long").await?);
    Ok(())
}

async fn expect_expired_by_scan(client: Client) -> Result<()> {
    let topic = leases(client);
    assert_eq!((topic.len().await?, topic.scan().await?.count()), (1, 1));
    Ok(())
}

async fn expect_committed(client: Client) -> Result<()> {
    let topic = leases(client);
    assert!(topic.has(b"rewritten").await? && !topic.has(b"short").await?);
    Ok(())
}

impl World {
    pub(super) fn run_client<F: Future<Output = Result<()>> + 'static>(&mut self, id: i32, act: fn(Client) -> F) {
        let is_done = self.start_client(id, act);
        self.run_until("the client is answered", |_| is_done.get().is_some());
        assert_eq!(is_done.get(), Some(true), "at node {id}");
    }

    pub(super) fn wait_ms(&mut self, ms: u64) {
        (0..ms / STEP_MS).for_each(|_| self.advance());
    }
}

#[test]
fn expired_rows_are_absent_while_a_kafka_transaction_is_open() {
    for (seed, read_by_key) in [(0, true), (1, false)] {
        let mut world = World::new(seed, false);
        // Each clock is 200 ms ahead of the one before.
        let latest_ms = world.members.iter().map(|it| it.clock.wall_ms()).max().unwrap();
        for (member, ahead_ms) in world.members.iter().zip([0, 200, 400]) {
            member.clock.advance(latest_ms + ahead_ms - member.clock.wall_ms());
        }
        world.wait_ms(3_000);
        let replica = |world: &World, id| world.node(id).topics().partition(LEASES, 0).unwrap();
        let leader = (1..=NODES).find(|id| replica(&world, *id).leader_epoch().is_some());
        let leader = leader.unwrap();
        let (node, partition) = (world.node(leader).clone(), replica(&world, leader));
        world.run_client(leader, write_rows);

        begin_transaction(&node, &partition, b"rewritten");

        // By every clock they have expired, but by less than the skew that is allowed for.
        world.wait_ms(TTL_MS + 420);
        for id in 1..=NODES {
            match read_by_key {
                true => world.run_client(id, expect_expired_by_key),
                false => world.run_client(id, expect_expired_by_scan),
            }
        }
        commit_transaction(&node, &partition);
        world.wait_ms(200);
        (1..=NODES).for_each(|id| world.run_client(id, expect_committed));
    }
}
