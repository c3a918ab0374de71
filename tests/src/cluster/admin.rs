//! Administrative actions: joining nodes, creating and deleting topics, reassigning partitions, deleting records.

use std::sync::Arc;

use consensus::{FOUNDER, member_of};
use node::metadata::Decision;
use node::metadata::decide::{Decommission, Registration, admit, decommission_dir, reassign, register_broker};
use node::metadata::features::WEIR;
use node::metadata::image::Partition as Assignment;
use node::metadata::image::{Broker, CORDONED, Image, ResourceType};
use node::metadata::record::{BrokerEndpoint, ConfigRecord, Record, RemoveTopicRecord, TopicRecord};
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use node::{ClusterIdentity, DeleteRecordsError, Node, Partition};
use storage::journal::GroupId;
use uuid::Uuid;

use super::lossy_topic::{FRAGILE, Fragile};
use super::world::{Event, World};
use crate::simulation::{Broken, Random};

const CLUSTER: &str = "simulated-cluster";
/// The permanent topics and their partition counts.
pub(super) const TOPICS: [(&str, i32); 4] = [("a", 2), ("b", 1), (FRAGILE, 1), (CONSUMER_OFFSETS_TOPIC, 1)];
/// The permanent topics have consecutive ids, starting with this id.
pub(super) const FIRST_TOPIC_ID: u128 = 100;
/// A topic with short retention, so a replica that was offline falls behind the leader's log start.
pub(super) const EXPIRING: &str = "b";
/// A topic that is repeatedly deleted and recreated.
pub(super) const TRANSIENT: &str = "c";
/// Maximum size of a reassignment's target.
const MAX_REPLICAS: usize = 3;
const STARTS_UNATTENDED: &str = "startup needs no operator";

/// A pending DeleteRecords request.
pub(super) struct Deletion {
    node: i32,
    incarnation: u64,
    partition: Arc<Partition>,
    offset: i64,
}

impl World {
    pub(super) fn start(&mut self, id: i32) -> Result<(), Broken> {
        if self.member(id).is_up() || self.dead_node == Some(id) || self.held_down == Some(id) || self.defers_start(id)
        {
            return Ok(());
        }
        // A standalone broker has no cluster to join.
        if self.options.nodes > 1 && !self.member(id).is_formatted() && !self.join_cluster(id) {
            self.at(self.now + 100, Event::Start(id));
            return Ok(());
        }
        self.history.forget(id);
        for other in self.members.iter().filter_map(|member| member.node.as_ref()) {
            other.peers().leaders().forget_node(id);
        }
        let errors_before = self.member(id).disk_errors();
        let started = self.member_mut(id).start(CLUSTER);
        self.trace(|| format!("node {id} starts: {started:?}"));
        let has_disk_fault = self.member(id).has_disk_fault || self.member(id).disk_errors() > errors_before;
        match started {
            Ok(()) => {
                self.report.outcome("starts");
                if self.tiering.is_some() {
                    self.start_tiering(id);
                    self.observe_tiers(id)?;
                }
                self.check_raft_invariants(id)
            }
            Err(_) if has_disk_fault => {
                // The operator restarts the node.
                self.report.outcome("starts failed by disk faults");
                self.member_mut(id).kill(false);
                self.at(self.now + 300, Event::Start(id));
                Ok(())
            }
            Err(error) if self.lossy_node == Some(id) && error.contains("weir cluster replace") => {
                // The operator replaces the disk, as the error message advises.
                self.report.outcome("disks replaced for corrupt metadata");
                let mut random = Random::new(self.random.next());
                self.member_mut(id).lose_disk(&mut random);
                self.at(self.now + 300, Event::Start(id));
                Ok(())
            }
            Err(error) => Err(Broken::new(STARTS_UNATTENDED, format!("node {id}: {error}"))),
        }
    }

    /// Adds a new node to the cluster. Node 1 bootstraps it; the others ask the controller for admission.
    fn join_cluster(&mut self, id: i32) -> bool {
        let founder = member_of(1, FOUNDER);
        let (lost, directory) = (self.member(id).lost_disks, self.member(id).directory());
        let own = match id {
            1 if lost == 0 => founder,
            _ => {
                let Some(controller) = self.controller() else {
                    return false;
                };
                if !self.admits_nodes(&controller.image()) {
                    return false;
                }
                if lost > 0 && controller.decommission_error(id).is_none() {
                    let has_old_disk = |broker: &Broker| broker.directory.is_some_and(|known| known.id != directory);
                    _ = controller.propose(|image| match image.broker(id).is_some_and(has_old_disk) {
                        true => decommission_dir(image, id),
                        false => Decision::without_records(Decommission::Unknown),
                    });
                }
                let admitted = controller.propose(|image| admit(image, id, directory));
                let Ok(admitted) = admitted else { return false };
                // Retry later: the controller returns the same response after the record is committed.
                if admitted.end.is_some() {
                    return false;
                }
                let Ok(directory) = admitted.response else { return false };
                let committed = controller.image().broker(id).and_then(|broker| broker.directory);
                if committed != Some(directory) {
                    return false;
                }
                member_of(id, directory.epoch)
            }
        };
        let place = ClusterIdentity {
            directory,
            first: founder,
            own,
        };
        self.member(id).format_disk(CLUSTER, place)
    }

    /// A running node that believes it is the controller.
    pub(super) fn controller(&self) -> Option<Arc<Node>> {
        let running = self.members.iter().filter(|member| member.paused_until <= self.now);
        let mut nodes = running.filter_map(|member| member.node.clone());
        nodes.rfind(|node| node.is_controller())
    }

    /// Registers the running brokers, and creates the topics after all initial brokers are registered.
    pub(super) fn administer(&mut self) {
        self.prepare_registrations();
        let Some(controller) = self.controller() else { return };
        let image = controller.image();
        let nodes = 1..=self.options.nodes;
        let is_registered = |id: &i32| image.broker(*id).is_some_and(|broker| !broker.fenced);
        for id in nodes
            .clone()
            .filter(|id| self.member(*id).is_up() && !is_registered(id))
        {
            let registration = Registration {
                node_id: id,
                incarnation_id: Uuid::from_u128(u128::from(self.member(id).incarnation)),
                endpoints: vec![BrokerEndpoint {
                    name: "PLAINTEXT".to_owned(),
                    host: format!("node-{id}"),
                    port: 9092,
                    security_protocol: 0,
                }],
                rack: self
                    .voters
                    .as_ref()
                    .map(|it| it.rack(id))
                    .or_else(|| self.rebalancing.as_ref().map_or(self.rack_of(id), |it| it.rack_of(id))),
            };
            _ = controller.propose(|image| {
                let mut decision = register_broker(image, &registration);
                decision
                    .records
                    .extend(self.voters.iter().flat_map(|it| it.declare(image, id)));
                decision
            });
        }
        if (1..=self.initial_nodes()).all(|id| is_registered(&id))
            && image.topic_count() == 0
            && self.allow_tie_breakers(&controller)
            && self.allow_tiering(&controller)
        {
            _ = controller.propose(|image| Decision {
                records: match image.topic_count() {
                    0 if self.tiering.is_some() => self.new_tiered_topic(image),
                    0 => self.new_topics(image),
                    _ => Vec::new(),
                },
                response: (),
            });
        }
        drop(image);
        if self.options.has_tie_breakers {
            controller.maintain_tie_breakers(&[]);
        }
        self.send_all();
    }

    /// Deletes the [`TRANSIENT`] topic if it exists, and creates it otherwise.
    pub(super) fn toggle_transient_topic(&mut self) {
        let Some(controller) = self.controller() else { return };
        let new = Uuid::from_u128(1_000 + u128::from(self.now));
        let decided = controller.propose(|image| {
            let known = image.topic(TRANSIENT).map(|topic| topic.id);
            let records = match known {
                _ if image.topic_count() == 0 => Vec::new(),
                Some(topic_id) => vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })],
                None => self.new_topic(image, TRANSIENT, new, 1),
            };
            Decision {
                response: (!records.is_empty()).then_some(known),
                records,
            }
        });
        match decided.ok().and_then(|decided| decided.response) {
            Some(Some(id)) => {
                self.trace(|| format!("{TRANSIENT} ({id}) is deleted"));
                self.report.fault("a topic deleted");
            }
            Some(None) => self.trace(|| format!("{TRANSIENT} is created as {new}")),
            None => {}
        }
        self.send_all();
    }

    /// Deletes a random prefix of a partition, or retries the pending deletion.
    pub(super) fn delete_records(&mut self) {
        let index = self.random.below(2) as i32;
        let deletion = match self.deletion.take() {
            Some(deletion) => deletion,
            None => {
                let leaders = self.leaders_of("a", index);
                let Some((node, partition)) = self.random.pick(&leaders).cloned() else {
                    return;
                };
                let reader = partition.reader();
                let (start, end) = (reader.start_offset(), reader.high_watermark().offset);
                let offset = start + self.random.below((end - start).max(0) as u64 + 1) as i64;
                self.trace(|| format!("DeleteRecords for {partition} below {offset} on node {node}"));
                Deletion {
                    node,
                    incarnation: self.member(node).incarnation,
                    partition,
                    offset,
                }
            }
        };
        let member = self.member(deletion.node);
        let node = member
            .node
            .clone()
            .filter(|_| member.incarnation == deletion.incarnation);
        let (Some(node), Some(epoch)) = (node, deletion.partition.leader_epoch()) else {
            return;
        };
        match node
            .delete_records(&[(deletion.partition.clone(), deletion.offset)])
            .pop()
        {
            Some(Ok(start)) => {
                self.trace(|| format!("{} begins at {start}", deletion.partition));
                self.report.fault("records deleted");
                self.history.delete(&deletion.partition, epoch, start);
            }
            Some(Err(DeleteRecordsError::NotSynced)) => self.deletion = Some(deletion),
            _ => {}
        }
    }

    /// Reassigns a random partition to random nodes.
    pub(super) fn reassign(&mut self) {
        let topics = self.options.topics();
        let (topic, partitions) = topics[self.random.below(topics.len() as u64) as usize];
        let index = self.random.below(partitions as u64) as i32;
        if self.options.has_tie_breakers && self.random.percent(20) {
            return self.cancel_reassignment(topic, index);
        }
        // Keep three replicas if one disk may lose data, so that no partition depends on it. The same goes for
        // `write.caching`, where a power loss on one node must not lose records.
        let min_count = if self.lossy_node.is_some() || topic == FRAGILE {
            MAX_REPLICAS as u64
        } else {
            1
        };
        let count = match self.options.has_tie_breakers {
            true => MAX_REPLICAS - usize::from(self.random.percent(75)),
            false => self.random.between(min_count, MAX_REPLICAS as u64) as usize,
        };
        let mut nodes: Vec<i32> = (1..=self.options.nodes).collect();
        let mut target = Vec::new();
        while target.len() < count {
            target.push(nodes.swap_remove(self.random.below(nodes.len() as u64) as usize));
        }
        // Fewer than three replicas tolerate no failure, and the leader may not have noticed a recent disk loss yet.
        let is_lost = |id: &i32| self.member(*id).lost_disks > 0 && !self.member(*id).is_formatted();
        if count == MAX_REPLICAS || self.options.has_tie_breakers || !target.iter().any(is_lost) {
            self.reassign_to(topic, index, &target);
        }
    }

    /// Cordons a random node, which moves its metadata vote to another node, or uncordons it.
    pub(super) fn toggle_cordon(&mut self) {
        let Some(controller) = self.controller() else { return };
        let id = self.random.between(1, self.options.nodes as u64) as i32;
        let value = (!controller.image().is_cordoned(id)).then(|| "*".to_owned());
        self.trace(|| format!("node {id} is cordoned: {value:?}"));
        self.report.fault("a node cordoned or uncordoned");
        let record = Record::Config(ConfigRecord {
            resource_type: ResourceType::Broker.code(),
            resource_name: id.to_string(),
            name: CORDONED.to_owned(),
            value,
        });
        _ = controller.propose(|_| Decision {
            records: vec![record],
            response: (),
        });
    }

    pub(super) fn reassign_to(&mut self, topic: &str, index: i32, target: &[i32]) {
        let Some(controller) = self.controller() else { return };
        // The target cannot include a node that has not joined yet.
        if self.options.rebalances && target.iter().any(|id| controller.image().broker(*id).is_none()) {
            return;
        }
        let moved = controller.propose(|image| {
            let records = image.topic(topic).and_then(|topic| {
                let group = GroupId {
                    topic_id: topic.id,
                    partition: index,
                };
                Some(match self.options.has_tie_breakers {
                    true => self.move_with_tie_breaker(image, group, target),
                    false => Vec::from_iter(reassign(topic.partition(index)?, group, target)),
                })
            });
            let records = records.unwrap_or_default();
            Decision {
                response: !records.is_empty(),
                records,
            }
        });
        if moved.is_ok_and(|moved| moved.response) {
            self.trace(|| format!("reassigning {topic}-{index} to {target:?}"));
            self.report.fault("a reassignment");
        }
        self.send_all();
    }
}

/// Whether the metadata has a level of `weir.version`. Most runs store one first.
/// It must have no effect.
pub(super) fn has_stored_level(image: &Image) -> bool {
    image.feature_level(WEIR.name) > 0
}

/// All partitions in the image, as (topic, index, assignment).
pub(super) fn partitions_of(image: &Image) -> impl Iterator<Item = (&str, i32, &Assignment)> {
    image.topics().flat_map(|topic| {
        let partitions = topic.partitions.iter().zip(0..);
        partitions.map(|(partition, index)| (&*topic.name, index, partition))
    })
}

impl World {
    fn new_topics(&self, image: &Image) -> Vec<Record> {
        let topics = self.options.topics().iter().copied().zip(FIRST_TOPIC_ID..);
        let topics =
            topics.flat_map(|((topic, partitions), id)| self.new_topic(image, topic, Uuid::from_u128(id), partitions));
        topics.collect()
    }

    fn new_topic(&self, image: &Image, topic: &str, topic_id: Uuid, partitions: i32) -> Vec<Record> {
        let mut records = vec![Record::Topic(TopicRecord {
            name: topic.to_owned(),
            topic_id,
        })];
        let (configs, count): (&[_], _) = match (topic, self.fragile) {
            (EXPIRING, _) => (
                &[("retention.bytes", "3000"), ("segment.bytes", "1000")],
                self.options.replicas,
            ),
            (FRAGILE, Fragile::Cached) => (
                &[("retention.bytes", "9000"), ("write.caching", "true")],
                self.options.replicas,
            ),
            (FRAGILE, Fragile::TwoReplicas) => (&[], 2),
            // This topic's records have no keys, so it cannot be compacted.
            (TRANSIENT, _) => (&[("cleanup.policy", "delete")], self.options.replicas),
            _ => (&[], self.options.replicas),
        };
        for &(name, value) in configs {
            records.push(Record::Config(ConfigRecord {
                resource_type: ResourceType::Topic.code(),
                resource_name: topic.to_owned(),
                name: name.to_owned(),
                value: Some(value.to_owned()),
            }));
        }
        let placed = (0..partitions).map(|index| {
            let mut replicas: Vec<i32> = (1..=self.initial_nodes()).collect();
            replicas.rotate_left((index % self.initial_nodes()) as usize);
            replicas.truncate(count);
            Assignment::created(&replicas, &replicas)
        });
        if self.options.has_tie_breakers && count > 2 {
            records.extend(self.with_tie_breakers(image, (topic, topic_id), &Vec::from_iter(placed)));
        } else {
            records.extend(
                placed
                    .zip(0..)
                    .map(|(it, index)| Record::Partition(it.record(topic_id, index))),
            );
        }
        records
    }
}
