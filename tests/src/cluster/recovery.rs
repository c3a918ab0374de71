//! The recovery phase after the faults end. The cluster must recover fully, even if a minority of nodes is permanently
//! lost.

use std::sync::Arc;

use node::metadata::image::Partition as Assignment;
use node::{FaultKind, METADATA_TOPIC_ID, Node, Partition, PartitionFault};

use storage::journal::GroupId;

use super::admin::{TRANSIENT, partitions_of};
use super::groups::GroupWorkload;
use super::lossy_topic::{FRAGILE, Fragile};
use super::member::Member;
use super::transactions::Transactions;
use super::world::World;
use crate::simulation::Broken;

/// How long a liveness condition may take to hold once faults have stopped.
const LIVENESS_TIMEOUT_MS: u64 = 20_000;
/// A node may be lost permanently within this time after the last fault.
const NODE_LOSS_WINDOW_MS: u64 = 3_000;
/// The number of acknowledged batches per producer, and of offset commits, that counts as progress.
const MIN_PROGRESS: u64 = 3;
const LIVENESS: &str = "liveness: without faults all partitions accept writes and converge";

impl World {
    /// Ends the faults. All partitions must accept writes again, and replicas must converge after the writes stop.
    pub(super) fn run_recovery_phase(&mut self) -> Result<(), Broken> {
        self.trace(|| "calm".to_owned());
        self.is_faulty = false;
        self.heal_network();
        self.members.iter_mut().for_each(Member::heal_disk);
        for member in &mut self.members {
            member.paused_until = member.paused_until.min(self.now + 1);
        }
        if self.random.percent(50) {
            // There may be no controller yet.
            let until = self.now + NODE_LOSS_WINDOW_MS;
            while !self.lose_a_node() && self.now < until {
                self.run_until(self.now + 50)?;
            }
        }
        self.producers.retain(|producer| producer.topic != TRANSIENT);
        self.await_progress("some writes are unacknowledged")?;
        if self.options.restarts {
            self.rolling_restart()?;
        }
        if self.options.has_tie_breakers && self.dead_node.is_none() {
            self.survive_one_node()?;
        }
        if self.fragile == Fragile::Cached && self.random.percent(60) {
            self.cut_power_under_load()?;
            self.await_progress("some writes are unacknowledged after a power cut")?;
        }
        if self.dead_node.is_none()
            && self.random.percent(40)
            && let Some(id) = self.expendable_node()
        {
            self.trace(|| format!("the disk of node {id} fills up, and stays full"));
            self.report.fault("a disk that stays full");
            let free_bytes = self.random.between(0, 3) * 700;
            self.member_mut(id).fill_disk(free_bytes);
            self.member_mut(id).has_disk_fault = true;
            self.producers.retain(|producer| producer.topic != FRAGILE);
            self.run_until(self.now + 200)?;
            self.await_progress("a full disk blocks other nodes")?;
            self.member_mut(id).heal_disk();
        }
        self.producers.clear();
        self.close_transactions()?;
        self.close_groups()?;
        if self.options.rebalances {
            self.await_balance()?;
        }
        // Time must not advance after this, because groups keep committing offsets.
        self.wait_until("the replicas do not converge", |world| {
            world.has_converged() && (!world.options.has_snapshots || world.is_metadata_applied())
        })
    }

    fn is_metadata_applied(&self) -> bool {
        let mut nodes = self.members.iter().flat_map(|it| &it.node);
        nodes.all(|node| node.image().offset() + 1 == node.metadata_partition().reader().end_offset())
    }

    /// Waits until all producers and groups have received further acknowledgements.
    pub(super) fn await_progress(&mut self, what: &str) -> Result<(), Broken> {
        let before: Vec<u64> = self.producers.iter().map(|producer| producer.acknowledged).collect();
        let commits = self.groups.acknowledged;
        let ended = |world: &World| {
            world
                .transactions
                .as_ref()
                .map(Transactions::commits)
                .unwrap_or_default()
        };
        let ended_before = ended(self);
        self.wait_until(what, |world| {
            let mut producers = world.producers.iter().zip(&before);
            world.groups.acknowledged >= commits + MIN_PROGRESS
                && ended(world).iter().zip(&ended_before).all(|(now, before)| now > before)
                && producers.all(|(producer, before)| producer.acknowledged >= before + MIN_PROGRESS)
        })
    }

    pub(super) fn wait_until(&mut self, what: &str, condition: impl Fn(&World) -> bool) -> Result<(), Broken> {
        let deadline = self.now + LIVENESS_TIMEOUT_MS;
        while !condition(self) {
            if self.now >= deadline {
                return Err(Broken::new(LIVENESS, format!("{what}: {}", self.state())));
            }
            self.run_operator_repairs();
            self.run_until(self.now + 50)?;
        }
        Ok(())
    }

    /// Stops a node permanently, if the cluster can tolerate that. Returns whether it did.
    fn lose_a_node(&mut self) -> bool {
        self.dead_node = self.expendable_node();
        if let Some(id) = self.dead_node {
            self.stop(id, "failed permanently", |member, _| member.cut_power());
        }
        self.dead_node.is_some()
    }

    /// Picks a node, and returns it if each of its partitions has two other replicas.
    fn expendable_node(&mut self) -> Option<i32> {
        let controller = self.controller()?;
        let id = match self.lossy_node {
            Some(weak) => weak,
            None => 1 + self.random.below(self.members.len() as u64) as i32,
        };
        let image = controller.image();
        let can_go =
            |known: &Assignment| !known.is_changing() && (known.replicas.len() >= 3 || !known.replicas.contains(&id));
        let is_expendable = self.are_disks_registered(&image)
            && self.all_know_the_voters()
            && partitions_of(&image).all(|(_, _, known)| can_go(known));
        is_expendable.then_some(id)
    }

    /// Acts as the operator: reassigns replicas away from the dead node, and restarts nodes with partition faults that
    /// need a restart.
    pub(super) fn run_operator_repairs(&mut self) {
        if self.may_need_operator() {
            self.recover_uncleanly();
        }
        if let Some(controller) = self.controller() {
            let image = controller.image();
            let lost = partitions_of(&image).filter_map(|(topic, index, known)| {
                let lost = known.target().find(|id| self.dead_node == Some(*id))?;
                let is_left = self.is_repaired_by_controller(&image, topic, index);
                (!is_left).then(|| (topic.to_owned(), index, lost, known.is_changing()))
            });
            let lost: Vec<_> = lost.collect();
            drop(image);
            for (topic, index, lost, is_changing) in lost {
                let others: Vec<i32> = (1..=self.options.nodes).filter(|id| *id != lost).collect();
                if others.len() >= 3 || topic == FRAGILE || is_changing {
                    self.reassign_to(&topic, index, &others);
                }
            }
        }
        for id in 1..=self.options.nodes {
            let needs_restart = |node: &Arc<Node>| {
                let topics = node.topics().load_full();
                let has_failed = |trouble: PartitionFault| trouble.kind == FaultKind::Failed;
                node.metadata_fault()
                    .is_some_and(|it| it.kind != FaultKind::Unavailable)
                    || topics.partitions().any(|it| it.fault().is_some_and(has_failed))
            };
            if self.member(id).node.as_ref().is_some_and(needs_restart) {
                self.stop(id, "restarted to recover its partitions", |member, _| {
                    member.kill(false)
                });
            }
        }
    }

    /// Whether all reassignments are complete and the surviving replicas of each partition are equal.
    pub(super) fn has_converged(&self) -> bool {
        let Some(controller) = self.controller() else {
            return false;
        };
        let image = controller.image();
        let is_done = |(topic, index, known): (&str, i32, &Assignment)| {
            let surviving = known.target().filter(|id| self.dead_node != Some(*id));
            let replica = |id| self.member(id).node.as_ref()?.topics().partition(topic, index);
            let replicas: Option<Vec<_>> = surviving.map(replica).collect();
            !known.is_changing() && replicas.is_some_and(are_equal)
        };
        let nodes = self.members.iter().filter_map(|member| member.node.as_ref());
        let metadata = nodes.map(|node| node.metadata_partition()).collect();
        are_equal(metadata) && partitions_of(&image).all(is_done) && self.has_no_stray_replicas()
    }

    /// Whether the metadata has this partition.
    pub(super) fn partition_exists(&self, group: GroupId) -> bool {
        self.controller()
            .is_some_and(|it| group.topic_id == METADATA_TOPIC_ID || it.image().topic_by_id(group.topic_id).is_some())
    }

    /// Whether every node hosts only the partitions that the metadata assigns to it.
    fn has_no_stray_replicas(&self) -> bool {
        let Some(controller) = self.controller() else {
            return false;
        };
        let image = controller.image();
        let mut nodes = self
            .members
            .iter()
            .filter_map(|member| Some((member.id, member.node.as_ref()?)));
        nodes.all(|(id, node)| {
            let topics = node.topics().load_full();
            topics.partitions().all(|partition| {
                let topic = image.topic_by_id(partition.id.topic_id);
                let known = topic.and_then(|topic| topic.partition(partition.id.partition));
                known.is_some_and(|known| known.replicas.contains(&id))
            })
        })
    }

    /// The online replicas at the end of the run, excluding those on a corrupt disk.
    pub(super) fn healthy_replicas(&self) -> Vec<(i32, Arc<Partition>)> {
        let mut healthy = Vec::new();
        for member in self.members.iter().filter(|member| !member.is_corrupt) {
            let Some(node) = &member.node else { continue };
            let topics = node.topics().load_full();
            let metadata = node.metadata_partition();
            let partitions = topics.partitions().chain([&metadata]);
            let partitions = partitions.filter(|it| it.out_of_service().is_none());
            healthy.extend(partitions.map(|partition| (member.id, partition.clone())));
        }
        healthy
    }

    pub(super) fn state(&self) -> String {
        let mut state = vec![format!("dead: {:?}, lossy: {:?}", self.dead_node, self.lossy_node)];
        state.extend(self.group_workload.as_ref().map(GroupWorkload::state));
        if let Some(controller) = self.controller() {
            let image = controller.image();
            state.extend(partitions_of(&image).map(|known| format!("{known:?}")));
        }
        for member in &self.members {
            let Some(node) = &member.node else {
                state.push(format!("{} is down", member.id));
                continue;
            };
            let topics = node.topics().load_full();
            let metadata = node.metadata_partition();
            for partition in topics.partitions().chain([&metadata]) {
                state.push(format!(
                    "{}: {partition} {:?} knows {:?} {}/{} {}",
                    member.id,
                    partition.role(),
                    partition.known_leader(),
                    partition.reader().high_watermark().offset,
                    partition.reader().end_offset(),
                    partition.out_of_service().unwrap_or_default(),
                ));
            }
        }
        state.join("\n")
    }
}

/// Whether the replicas are online, end at the same offset and are fully committed. A corrupt replica must be rebuilt
/// first.
fn are_equal(replicas: Vec<Arc<Partition>>) -> bool {
    let ends = |it: &Arc<Partition>| (it.reader().high_watermark().offset, it.reader().end_offset());
    let mut ends = replicas.iter().map(ends);
    let first = ends.next().unwrap_or_default();
    replicas.iter().all(|it| it.out_of_service().is_none()) && first.0 == first.1 && ends.all(|it| it == first)
}
