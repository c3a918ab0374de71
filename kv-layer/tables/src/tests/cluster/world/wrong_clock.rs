//! One of three nodes has a wrong system clock, and leads.

use std::time::Duration;

use bytes::Bytes;
use model::{End, Precondition, Result, Values};
use node::Clock;
use node::metadata::Decision;
use node::metadata::image::Partition as Assignment;
use node::metadata::record::{Record, TopicRecord};
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::{NODES, World, group};
use crate::Topic;
use crate::tests::cluster::clients::{Client, LEASES};

const MONTH_MS: i64 = 30 * 86_400_000;
/// A topic with the default retention of seven days.
const EVENTS: &str = "events";

async fn write_row<const KEY: u8, const TTL_S: u64>(client: Client) -> Result<()> {
    let topic = Topic::new(client.tables, LEASES, Values::Bytes, Vec::new());
    let end = End::After(Duration::from_secs(TTL_S));
    topic.put_until(&[KEY], Bytes::new(), Precondition::None, end).await?;
    Ok(())
}

async fn expect_rows<const COUNT: usize>(client: Client) -> Result<()> {
    let topic = Topic::new(client.tables, LEASES, Values::Bytes, Vec::new());
    assert_eq!(topic.scan().await?.count(), COUNT);
    Ok(())
}

impl World {
    pub(super) fn make_leader(&mut self, id: i32, topic: &str) {
        self.run_until("the node leads", |world| {
            world.node(id).topics().partition(topic, 0).is_some_and(|partition| {
                world.node(id).request_leader_transfer(partition.id, id);
                partition.is_writable() && world.processes().all(|it| it.tables().is_some())
            })
        });
    }

    fn restart(&mut self, id: i32) {
        let member = &mut self.members[id as usize - 1];
        member.process = None;
        member.disk.kill(false);
        member.start();
    }

    /// Sets node 1's clock. Then `restarts` nodes restart, and with two of them node 3 is away, so that no time is agreed.
    fn set_wrong_clock(&mut self, skew_ms: i64, restarts: i32) {
        self.members[0].clock.set_skew(skew_ms);
        if restarts == 2 {
            self.outage = Some((3, u64::MAX));
            self.in_flight.clear();
        }
        (1..=restarts).for_each(|id| self.restart(id));
    }

    fn start_offset_after_retention(&mut self) -> i64 {
        self.node(1).run_retention();
        self.wait_ms(6_000);
        self.node(1).topics().partition(EVENTS, 0).unwrap().log_start_offset()
    }
}

#[test]
fn one_wrong_clock_expires_no_row_early() {
    for (skew_ms, restarts) in [MONTH_MS, -MONTH_MS]
        .into_iter()
        .flat_map(|it| [(it, 0), (it, 1), (it, 2)])
    {
        let mut world = World::new(0, false);
        world.make_leader(2, LEASES);
        world.run_client(2, write_row::<0, 3_600>);
        world.run_client(2, write_row::<1, 1>);
        world.set_wrong_clock(skew_ms, restarts);
        world.wait_ms(11_000);
        world.make_leader(1, LEASES);
        world.run_client(1, write_row::<2, 3_600>);
        match restarts {
            2 => world.run_client(1, expect_rows::<3>),
            _ => world.run_client(1, expect_rows::<2>),
        }
        assert_eq!(world.node(2).clock_problem().is_some(), restarts == 2);
        world.outage = None;
        world.wait_ms(2_000);
        assert!((world.node(1).clock_skew_ms() - skew_ms).abs() < 3_000);
        for id in 1..=NODES {
            world.make_leader(id, LEASES);
            world.run_client(id, expect_rows::<2>);
        }
    }
}

#[test]
fn follower_does_not_expire_rows_by_its_own_clock() {
    let mut world = World::new(0, false);
    let latest_ms = world.members.iter().map(|it| it.clock.wall_ms()).max().unwrap();
    for (member, ahead_ms) in world.members.iter().zip([0, 600, 600]) {
        member.clock.set_skew(latest_ms + ahead_ms - member.clock.wall_ms());
    }
    world.wait_ms(3_000);
    world.make_leader(1, LEASES);
    world.run_client(1, write_row::<0, 1>);
    world.wait_ms(500);
    world.run_client(2, expect_rows::<1>);
    world.wait_ms(500);
    world.run_client(2, expect_rows::<0>);
}

#[test]
fn retention_needs_the_clocks_of_a_majority() {
    for (skew_ms, restarts, has_timestamp) in [(MONTH_MS, 1, true), (MONTH_MS, 2, true), (-MONTH_MS, 1, false)] {
        let mut world = World::new(0, false);
        let (name, topic_id) = (EVENTS.to_owned(), group(99).topic_id);
        let partition = Assignment::created(&[1, 2, 3], &[1, 2, 3]).record(topic_id, 0);
        let records = vec![
            Record::Topic(TopicRecord { name, topic_id }),
            Record::Partition(partition),
        ];
        world.node(1).propose(|_| Decision { records, response: () }).unwrap();
        world.make_leader(1, EVENTS);
        let timestamp = if has_timestamp {
            world.members[0].clock.wall_ms()
        } else {
            -1
        };
        let mut batch = BatchBuilder::new(Codec::None);
        let bytes = batch.push(timestamp, None, Some(b"v"), &[]).build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
        let node = world.node(1);
        node.append(&node.topics().partition(EVENTS, 0).unwrap(), &batch)
            .unwrap();
        world.wait_ms(1_000);

        world.set_wrong_clock(skew_ms, restarts);
        assert_eq!(world.start_offset_after_retention(), 0, "before any peer is heard");
        assert_eq!(world.start_offset_after_retention(), 0);
        if has_timestamp {
            world.members[1].clock.set_skew(skew_ms);
            world.restart(1);
            world.wait_ms(4_000);
            // A jump counts after one check interval.
            world.members.iter().for_each(|it| it.clock.advance(300_000));
            assert_eq!(world.start_offset_after_retention(), 1);
        }
    }
}
