//! Simulates a share group (KIP-932) and the delivery of its records.
//!
//! Share-partitions, sessions, dead letters and both coordinators are the real code, called by [`handler`]. A
//! [`writer`] produces to each partition, each member's [`worker`] consumes, and [`deliveries`] checks the invariants.
//! After the faults end, every record must reach a terminal state.

mod deliveries;
mod handler;
mod worker;
mod writer;

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use node::{Isolation, Partition};
use storage::record_batch::{BatchHeader, Record, Records, verify_crc};
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{CheckedShareHeartbeat, Response, Shard};
use weir_coordinator::share::{Key, OffsetReset, Rules};

use super::protocol::{CLIENT, Heartbeat, HeartbeatReply, Protocol, Subscription, Unit};
use super::{SUBSCRIBED, Stage, TOPICS, topic_id};
use crate::cluster::admin::TRANSIENT;
use crate::cluster::executor::TopicPartition;
use crate::cluster::handler::result_of;
use crate::cluster::world::World;
use crate::simulation::Broken;
use deliveries::Deliveries;

const GROUP: &str = "sharers";
/// The topic that the share group consumes, and its partition count.
const QUEUE: (&str, i32) = TOPICS[0];
const LOCK_MS: u64 = 300;
const DELIVERY_LIMIT: i16 = 3;

/// State shared by the share group's writers and workers.
#[derive(Default)]
pub(super) struct Queues {
    deliveries: Deliveries,
    /// Tells the writers to stop.
    is_draining: bool,
    /// The number of running writers and open transactions.
    active_writers: usize,
}

impl Queues {
    pub(super) fn state(&self) -> String {
        format!("{} writers are active", self.active_writers)
    }
}

/// Chooses the share group's settings and starts the writers.
pub(super) fn start(stage: &Rc<Stage>) {
    let rules = Rules {
        lock_ms: LOCK_MS as i32,
        delivery_limit: DELIVERY_LIMIT,
        max_locks: stage.between(8, 60) as i64,
        isolation: if stage.percent(80) {
            Isolation::Committed
        } else {
            Isolation::Uncommitted
        },
        offset_reset: OffsetReset::Earliest,
        dead_letter_topic: stage.percent(50).then(|| SUBSCRIBED[1].to_owned()),
        copies_dead_letters: true,
        ..Rules::default()
    };
    let queues = &mut stage.ledger.borrow_mut().queues;
    queues.deliveries = Deliveries::new(&rules);
    stage.share_rules.replace(rules);
    for index in 0..QUEUE.1 {
        queues.active_writers += 1;
        stage.spawn(None, writer::write(stage.clone(), index));
    }
}

/// Records the dead letters that were committed since the last call.
pub(super) fn collect_dead_letters(stage: &Stage) {
    for batch in stage.dead_letters.take() {
        for letter in records_in(batch).expect("just created") {
            stage.count("dead letters");
            stage.ledger.borrow_mut().queues.deliveries.add_dead_letter(&letter);
        }
    }
}

/// The share group heartbeat protocol.
pub(super) struct Share;

impl Protocol for Share {
    fn group(&self) -> &'static str {
        GROUP
    }

    fn shares(&self) -> bool {
        true
    }

    fn spawn_tasks(&self, stage: &Rc<Stage>, member: &Rc<str>) {
        stage.spawn(None, worker::work(stage.clone(), member.clone()));
    }

    fn random_subscription(&self, stage: &Stage) -> Subscription {
        let mut topics = vec![QUEUE.0];
        topics.extend(stage.percent(40).then_some(TRANSIENT));
        Subscription { topics, variant: 0 }
    }

    fn submit(&self, coordinator: &Coordinator, beat: &Heartbeat) -> Result<Answer, ResponseError> {
        let names = |subscription: &Subscription| {
            subscription
                .topics
                .iter()
                .map(|it| StrBytes::from_static_str(it).into())
                .collect()
        };
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from_static_str(GROUP).into())
            .with_member_id(beat.member.to_string().into())
            .with_member_epoch(beat.epoch)
            .with_subscribed_topic_names(beat.subscription.as_ref().map(names));
        let checked = CheckedShareHeartbeat::new(&request, CLIENT).expect("the heartbeat is valid");
        coordinator.call_for(GROUP, |shard, token, now| {
            shard.share_group_heartbeat(token, &checked, now)
        })
    }

    fn parse_response(&self, response: Response) -> Result<HeartbeatReply, ResponseError> {
        let Response::ShareGroupHeartbeat(response) = response else {
            unreachable!("expected a heartbeat response");
        };
        result_of(response.error_code)?;
        let assigned = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            topics
                .flat_map(|topic| Unit::all(topic.topic_id, &topic.partitions, true))
                .collect()
        });
        Ok(HeartbeatReply {
            epoch: response.member_epoch,
            interval_ms: response.heartbeat_interval_ms,
            assigned,
        })
    }

    fn members(&self, shard: &Shard) -> BTreeMap<String, i32> {
        let described = shard.describe_share_group(&StrBytes::from_static_str(GROUP).into());
        let members = described.members.iter();
        members.map(|it| (it.member_id.to_string(), it.member_epoch)).collect()
    }
}

impl World {
    /// Stops the writers, then checks that every record was accepted or rejected, or reached the delivery limit.
    pub(super) fn drain_queues(&mut self, stage: &Rc<Stage>) -> Result<(), Broken> {
        stage.ledger.borrow_mut().queues.is_draining = true;
        self.wait_until("a share group is stuck", |world| {
            stage.ledger.borrow().queues.active_writers == 0 && (0..QUEUE.1).all(|index| world.is_drained(index))
        })?;
        for (_, partition) in self.healthy_replicas() {
            if &*partition.topic == QUEUE.0 {
                let deliveries = &stage.ledger.borrow().queues.deliveries;
                deliveries.check_none_lost(partition.id.partition, &self.records_of(&partition))?;
            }
        }
        Ok(())
    }

    /// Whether the share coordinator's committed start offset has reached the end of the partition.
    fn is_drained(&self, index: i32) -> bool {
        let nodes = self.members.iter().filter_map(|member| member.coordinators.as_ref());
        let coordinators = nodes.filter_map(|it| it.shares.of_partition(0));
        let starts =
            coordinators.filter_map(|it| it.read(|shard| Some(shard.get(&key(index))?.summary.start_offset)).ok());
        match &self.leaders_of(QUEUE.0, index)[..] {
            [(_, leader)] => starts.eq([Some(leader.reader().end_offset())]),
            _ => false,
        }
    }

    /// The replica's committed records from the leader's log start offset on.
    fn records_of(&self, replica: &Partition) -> Vec<Record> {
        let leaders = self.leaders_of(QUEUE.0, replica.id.partition);
        let starts = leaders.iter().map(|(_, leader)| leader.start_offset());
        let start = starts.fold(replica.start_offset(), i64::max);
        let (reader, mut next, mut records) = (replica.reader(), start, Vec::new());
        while next < reader.high_watermark().offset
            && let Some(slice) = reader
                .read(next, reader.high_watermark(), 1)
                .expect("the disk is healthy")
        {
            let batch = Bytes::from(slice.read().expect("the disk is healthy"));
            next = BatchHeader::parse(&batch).expect("a batch").next_offset();
            records.extend(records_in(batch).expect("the data is valid"));
        }
        records.retain(|record| record.offset >= start);
        records
    }
}

fn queue_partition(index: i32) -> TopicPartition {
    (QUEUE.0.into(), index)
}

fn key(partition: i32) -> Key {
    Key {
        group: GROUP.into(),
        topic_id: topic_id(QUEUE.0),
        partition,
    }
}

/// Decodes the records of some batches, skipping control batches. Returns `None` if a batch is corrupt.
fn records_in(mut bytes: Bytes) -> Option<Vec<Record>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::parse(&bytes).ok().filter(|it| it.size() <= bytes.len())?;
        let batch = bytes.split_to(header.size());
        verify_crc(&batch, &header).ok()?;
        if !header.attributes.is_control() {
            for record in Records::new(&batch, 1 << 20).ok()? {
                all.push(record.ok()?);
            }
        }
    }
    Some(all)
}
