//! Runs in which topics have replication factor 2 and a tie-breaker. They are reassigned, and moves are cancelled.
//!
//! Additional checks: with any one node down, every partition accepts writes and no tie-breaker remains leader; a write
//! that requires two racks is in both when it is acknowledged.

use node::metadata::Decision;
use node::metadata::decide::{TieBreakerPlacer, cancel_move, move_replicas};
use node::metadata::features::WEIR;
use node::metadata::image::{Image, Partition as Assignment, ResourceType};
use node::metadata::record::Record;
use node::{Commit, Node};
use storage::journal::GroupId;
use uuid::Uuid;

use super::Clients;
use super::admin::{has_stored_level, partitions_of};
use super::lossy_topic::FRAGILE;
use super::pending_requests::PendingWrite;
use super::world::{Event, World};
use crate::simulation::Broken;

/// In runs with plain producers and no moves, this topic has a `min.insync.replicas` above its replication factor.
const STRICT_TOPIC: &str = "a";

fn group_of(image: &Image, topic: &str, index: i32) -> Option<GroupId> {
    Some(GroupId::new(image.topic(topic)?.id, index))
}

impl World {
    fn is_strict(&self, topic: &str) -> bool {
        topic == STRICT_TOPIC && self.tiering.is_none() && !self.options.moves && self.options.clients == Clients::Plain
    }

    /// Stores a level of `weir.version` if the run needs it. Returns whether topics can be created.
    pub(super) fn allow_tie_breakers(&self, controller: &Node) -> bool {
        if !self.options.has_tie_breakers || has_stored_level(&controller.image()) {
            return true;
        }
        _ = controller.propose(|image| Decision::from_iter((!has_stored_level(image)).then(|| WEIR.at_max())));
        false
    }

    /// Half of the three-node runs use two racks, so that a tie-breaker shares a rack with a replica.
    pub(super) fn rack_of(&self, id: i32) -> Option<String> {
        let has_racks = self.options.has_tie_breakers && self.options.nodes == 3 && (self.seed / 4).is_multiple_of(2);
        has_racks.then(|| format!("rack-{}", id % 2))
    }

    /// Builds a topic's partition records from three-replica assignments, replacing the third replica with a
    /// tie-breaker. If none can be placed, for example because nodes are cordoned, the partitions keep three regular
    /// replicas.
    pub(super) fn with_tie_breakers(
        &self,
        image: &Image,
        (topic, id): (&str, Uuid),
        all: &[Assignment],
    ) -> Vec<Record> {
        let pair = |it: &Assignment| Assignment::created(&it.replicas[..2], &it.replicas[..2]);
        let pairs: Vec<Assignment> = all.iter().map(pair).collect();
        let mut records = TieBreakerPlacer::new(image, true).create(id, 0, &pairs);
        if records.len() < 2 * all.len() {
            return TieBreakerPlacer::new(image, false).create(id, 0, all);
        }
        if self.is_strict(topic) {
            records.push(Record::config(
                ResourceType::Topic,
                topic,
                "min.insync.replicas",
                Some(&"3".to_owned()),
            ));
        }
        records
    }

    /// The records of a reassignment, as the controller makes them. Without a third node, only a lost node's replicas move.
    pub(super) fn move_with_tie_breaker(&self, image: &Image, group: GroupId, listed: &[i32]) -> Vec<Record> {
        let records = match self.dead_node {
            Some(_) if listed.len() == 2 => return move_replicas(image, group, listed, None),
            _ => TieBreakerPlacer::new(image, true).reassign(group, listed),
        };
        let after = image
            .after(&records, image.offset(), image.epoch())
            .expect("the records apply");
        match after.partition(group).is_some_and(|it| it.target().count() >= 3) {
            true => records,
            false => Vec::new(),
        }
    }

    /// Cancels a partition's reassignment, unless that returns it to fewer than three voters.
    pub(super) fn cancel_reassignment(&mut self, topic: &str, index: i32) {
        let Some(controller) = self.controller() else { return };
        let cancelled = controller.propose(|image| {
            let group = group_of(image, topic, index).filter(|_| topic != FRAGILE);
            let group = group.filter(|group| image.listed_change(*group).is_some());
            let records = group.and_then(|group| cancel_move(image, group)).unwrap_or_default();
            let after = image
                .after(&records, image.offset(), image.epoch())
                .expect("the records apply");
            let is_safe = group
                .and_then(|it| after.partition(it))
                .is_some_and(|it| it.target().count() >= 3);
            Decision::from_iter(records.into_iter().filter(|_| is_safe))
        });
        if cancelled.is_ok_and(|it| it.end.is_some()) {
            self.trace(|| format!("the reassignment of {topic}-{index} is cancelled"));
            self.report.fault("a cancelled reassignment");
        }
        self.send_all();
    }

    /// If a broker would acknowledge this committed batch of [`STRICT_TOPIC`] in a two-rack cluster, both regular
    /// replicas must have it.
    pub(super) fn check_both_racks(&self, waiting: &PendingWrite) -> Result<(), Broken> {
        let (partition, end) = (&waiting.partition, waiting.end);
        if self.rack_of(waiting.node).is_none() || !self.is_strict(&partition.topic) {
            return Ok(());
        }
        let image = self
            .member(waiting.node)
            .node
            .as_ref()
            .expect("the node is running")
            .image();
        if !image.tie_breaker_shares_rack(partition.id) || !Commit::new(partition.clone(), end).is_done() {
            return Ok(());
        }
        let lacks_it = |id: &i32| {
            let member = self.member(*id);
            let is_sound = member.lost_disks == 0 && self.lossy_node != Some(*id);
            let node = member.node.as_ref().filter(|_| is_sound);
            let replica = node.and_then(|node| node.topics().partition(STRICT_TOPIC, partition.id.partition));
            replica.is_some_and(|it| it.out_of_service().is_none() && it.reader().end_offset() < end.offset)
        };
        let mut listed = image.placement(partition.id).into_iter().flat_map(|it| it.listed);
        match listed.find(lacks_it) {
            Some(id) => Err(Broken::new(
                "min.insync.replicas=2 keeps a write in both racks",
                format!(
                    "{partition} is acknowledged up to {}, which node {id} lacks",
                    end.offset
                ),
            )),
            None => Ok(()),
        }
    }

    /// After the faults, checks that clients make progress while one node is down and its replicas are not reassigned.
    pub(super) fn survive_one_node(&mut self) -> Result<(), Broken> {
        self.wait_until("the cluster does not converge", |world| {
            world.controller().is_some_and(|controller| {
                let image = controller.image();
                let is_settled = partitions_of(&image).all(|(_, _, known)| !known.is_changing());
                is_settled && world.are_disks_registered(&image) && world.all_know_the_voters()
            })
        })?;
        let any = self.random.between(1, self.options.nodes as u64) as i32;
        let id = self.lossy_node.unwrap_or(any);
        self.producers.retain(|producer| producer.topic != FRAGILE);
        self.held_down = Some(id);
        match self.random.percent(50) {
            true => self.stop(id, "killed, and stays down", |member, _| member.kill(false)),
            false => self.stop(id, "stopped, and stays down", |member, _| member.stop()),
        }
        self.await_progress("replication factor 2 does not survive the loss of a node")?;
        self.wait_until("a tie-breaker leads, or acks=all is refused", |world| {
            world.serves_without(id)
        })?;
        self.held_down = None;
        self.at(self.now + 1, Event::Start(id));
        self.wait_until("the node does not return", |world| world.member(id).is_up())
    }

    /// Whether each partition with a tie-breaker is led by a regular replica that has noticed the outage and accepts
    /// `acks=all`.
    fn serves_without(&self, down: i32) -> bool {
        let Some(controller) = self.controller() else {
            return false;
        };
        let image = controller.image();
        partitions_of(&image).all(|(topic, index, _)| {
            let group = group_of(&image, topic, index).expect("present in the metadata image");
            let Some(tie_breaker) = image.tie_breaker(group).filter(|_| topic != FRAGILE) else {
                return true;
            };
            let needs_both = self.is_strict(topic) && image.tie_breaker_shares_rack(group) && tie_breaker != down;
            let reported = controller.peers().leaders().of(group);
            let has_noticed = !self.is_strict(topic) || reported.is_some_and(|it| !it.in_sync.contains(&down));
            let leaders = self.leaders_of(topic, index);
            has_noticed
                && matches!(&leaders[..], [(id, led)] if *id != tie_breaker && (needs_both || !led.lacks_replicas()))
        })
    }
}
