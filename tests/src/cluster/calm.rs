//! The faults are over: everything has to come right, though a minority may be gone for good.

use std::sync::Arc;

use node::metadata::image::Partition as Assignment;
use node::{FaultKind, METADATA_TOPIC_ID, Node, Partition, PartitionFault};

use storage::journal::GroupId;

use super::admin::{PASSING, partitions_of};
use super::fragile::{FRAGILE, Fragile};
use super::groups::Assigned;
use super::member::Member;
use super::transactions::Transactions;
use super::world::World;
use crate::simulation::Broken;

/// What has to be, is so long after the last fault.
const CALM_MS: u64 = 20_000;
/// So long after the last fault a node may be lost for good.
const SETTLING_MS: u64 = 3_000;
/// Batches that each producer gets acknowledged, and offsets that the groups commit, to show that all goes on.
const GOES_ON: u64 = 3;
const LIVENESS: &str = "liveness: without faults all take batches, and become equal";

impl World {
    /// All have to take batches again, and to become equal when nobody writes any more.
    pub(super) fn calm(&mut self) -> Result<(), Broken> {
        self.say(|| "calm".to_owned());
        self.is_faulty = false;
        self.heal_network();
        self.members.iter_mut().for_each(Member::heal_disk);
        for member in &mut self.members {
            member.paused_until = member.paused_until.min(self.now + 1);
        }
        if self.random.percent(50) {
            // There may be no controller yet.
            let until = self.now + SETTLING_MS;
            while !self.lose_a_node() && self.now < until {
                self.run_until(self.now + 50)?;
            }
        }
        self.producers.retain(|producer| producer.topic != PASSING);
        self.go_on("not all are acknowledged")?;
        if self.options.restarts {
            self.restart_in_turn()?;
        }
        if self.options.has_tie_breakers && self.gone.is_none() {
            self.survive_one_node()?;
        }
        if self.fragile == Fragile::Cached && self.random.percent(60) {
            self.cut_caches()?;
            self.go_on("not all are acknowledged after a power cut")?;
        }
        if self.gone.is_none()
            && self.random.percent(40)
            && let Some(id) = self.spare_node()
        {
            self.say(|| format!("the disk of node {id} fills up, and stays full"));
            self.report.fault("a disk that stays full");
            let room = self.random.between(0, 3) * 700;
            self.member_mut(id).fill_disk(room);
            self.member_mut(id).is_ill = true;
            self.producers.retain(|producer| producer.topic != FRAGILE);
            self.run_until(self.now + 200)?;
            self.go_on("a full disk holds the others up")?;
            self.member_mut(id).heal_disk();
        }
        self.producers.clear();
        self.close_transactions()?;
        self.close_groups()?;
        if self.options.rebalances {
            self.await_balance()?;
        }
        // No time may pass after this: groups go on committing.
        self.wait_until("not equal", |world| {
            world.are_equal() && (!world.options.has_snapshots || world.is_metadata_applied())
        })
    }

    fn is_metadata_applied(&self) -> bool {
        let mut nodes = self.members.iter().flat_map(|it| &it.node);
        nodes.all(|node| node.image().offset() + 1 == node.metadata_partition().reader().end_offset())
    }

    /// Waits until all producers and groups have been answered some more times.
    pub(super) fn go_on(&mut self, what: &str) -> Result<(), Broken> {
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
            world.groups.acknowledged >= commits + GOES_ON
                && ended(world).iter().zip(&ended_before).all(|(now, before)| now > before)
                && producers.all(|(producer, before)| producer.acknowledged >= before + GOES_ON)
        })
    }

    pub(super) fn wait_until(&mut self, what: &str, is_so: impl Fn(&World) -> bool) -> Result<(), Broken> {
        let deadline = self.now + CALM_MS;
        while !is_so(self) {
            if self.now >= deadline {
                return Err(Broken::new(LIVENESS, format!("{what}: {}", self.state())));
            }
            self.attend();
            self.run_until(self.now + 50)?;
        }
        Ok(())
    }

    /// A node never comes back, if one can be spared; whether it was lost.
    fn lose_a_node(&mut self) -> bool {
        self.gone = self.spare_node();
        if let Some(id) = self.gone {
            self.stop(id, "gone for good", |member, _| member.cut_power());
        }
        self.gone.is_some()
    }

    /// Some node, if all that it holds is held by two others, too.
    fn spare_node(&mut self) -> Option<i32> {
        let controller = self.controller()?;
        let id = match self.weak {
            Some(weak) => weak,
            None => 1 + self.random.below(self.members.len() as u64) as i32,
        };
        let image = controller.image();
        let can_go =
            |known: &Assignment| !known.is_changing() && (known.replicas.len() >= 3 || !known.replicas.contains(&id));
        let is_spared = self.have_all_disks(&image)
            && self.all_know_the_voters()
            && partitions_of(&image).all(|(_, _, known)| can_go(known));
        is_spared.then_some(id)
    }

    /// What people do: they move replicas away from where they are lost, and start one anew whose partitions say that only this
    /// helps.
    pub(super) fn attend(&mut self) {
        if self.may_need_operator() {
            self.recover();
        }
        if let Some(controller) = self.controller() {
            let image = controller.image();
            let lost = partitions_of(&image).filter_map(|(topic, index, known)| {
                let lost = known.target().find(|id| self.gone == Some(*id))?;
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
                node.metadata_trouble()
                    .is_some_and(|it| it.kind != FaultKind::Unavailable)
                    || topics.partitions().any(|it| it.trouble().is_some_and(has_failed))
            };
            if self.member(id).node.as_ref().is_some_and(needs_restart) {
                self.stop(id, "started anew, as its partitions ask", |member, _| {
                    member.kill(false)
                });
            }
        }
    }

    /// Whether all changes are over, and each partition is the same on all its nodes that are there.
    pub(super) fn are_equal(&self) -> bool {
        let Some(controller) = self.controller() else {
            return false;
        };
        let image = controller.image();
        let is_done = |(topic, index, known): (&str, i32, &Assignment)| {
            let there = known.target().filter(|id| self.gone != Some(*id));
            let replica = |id| self.member(id).node.as_ref()?.topics().partition(topic, index);
            let replicas: Option<Vec<_>> = there.map(replica).collect();
            !known.is_changing() && replicas.is_some_and(are_equal)
        };
        let nodes = self.members.iter().filter_map(|member| member.node.as_ref());
        let metadata = nodes.map(|node| node.metadata_partition()).collect();
        are_equal(metadata) && partitions_of(&image).all(is_done) && self.hold_what_they_should()
    }

    /// Whether the metadata has this partition.
    pub(super) fn exists(&self, group: GroupId) -> bool {
        self.controller()
            .is_some_and(|it| group.topic_id == METADATA_TOPIC_ID || it.image().topic_by_id(group.topic_id).is_some())
    }

    /// Whether no node has a partition that the metadata gives to others, or to nobody.
    fn hold_what_they_should(&self) -> bool {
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

    /// The replicas in service, once all is over, but for those on a disk that has changed something.
    pub(super) fn sound_replicas(&self) -> Vec<(i32, Arc<Partition>)> {
        let mut sound = Vec::new();
        for member in self.members.iter().filter(|member| !member.is_damaged) {
            let Some(node) = &member.node else { continue };
            let topics = node.topics().load_full();
            let metadata = node.metadata_partition();
            let partitions = topics.partitions().chain([&metadata]);
            let partitions = partitions.filter(|it| it.out_of_service().is_none());
            sound.extend(partitions.map(|partition| (member.id, partition.clone())));
        }
        sound
    }

    pub(super) fn state(&self) -> String {
        let mut state = vec![format!("gone: {:?}, weak: {:?}", self.gone, self.weak)];
        state.extend(self.assigned.as_ref().map(Assigned::state));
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

/// Whether these replicas have the same, and know all of it to be committed. One that is damaged has to be made anew.
fn are_equal(replicas: Vec<Arc<Partition>>) -> bool {
    let ends = |it: &Arc<Partition>| (it.reader().high_watermark().offset, it.reader().end_offset());
    let mut ends = replicas.iter().map(ends);
    let first = ends.next().unwrap_or_default();
    replicas.iter().all(|it| it.out_of_service().is_none()) && first.0 == first.1 && ends.all(|it| it == first)
}
