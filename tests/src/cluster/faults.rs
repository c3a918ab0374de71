//! What goes wrong, and how it is put right. Disks fail on one node at a time; what a disk has synced is lost by none but the weak
//! one.

use std::path::Path;

use node::metadata::Decision;
use node::metadata::image::{Image, Partition as Assignment};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use storage::disk::simulated::Fault;

use super::admin::partitions_of;
use super::fragile::{FRAGILE, Fragile};
use super::member::{DATA, Member};
use super::world::{Event, World};
use super::{Clients, Workload};
use crate::simulation::Random;

impl World {
    /// The next fault.
    pub(super) fn fault(&mut self) {
        if self.options.clients != Clients::Plain && self.random.percent(20) {
            return self.strike_coordinators();
        }
        let count = self.members.len() as u64;
        let id = 1 + self.random.below(count) as i32;
        let other = 1 + (id + self.random.below(count - 1) as i32) % count as i32;
        match self
            .random
            .weighted(&[18, 12, 6, 10, 6, 6, 6, 6, 8, 18, 8, 14, 8, 4, 10, 8])
        {
            0 => self.stop(id, "killed", |member, cut| member.kill(cut)),
            1 => self.lose_power(id),
            2 => self.stop(id, "stopped in order", |member, _| member.stop()),
            3 => {
                let ms = self.random.between(50, 4_000);
                self.pause(id, ms);
            }
            4 => {
                self.say(|| format!("{id} and {other} cannot connect"));
                self.report.fault("cut off from another");
                for pair in [(id, other), (other, id)] {
                    self.disconnect(pair);
                    self.link(pair).is_cut = true;
                }
            }
            5 => {
                self.say(|| format!("{id} cannot connect to {other}"));
                self.report.fault("cut off in one direction");
                self.disconnect((id, other));
                self.link((id, other)).is_cut = true;
            }
            6 => {
                self.say(|| format!("what {id} sends to {other} is swallowed"));
                self.report.fault("a silent connection");
                self.link((id, other)).is_silent = true;
            }
            7 => {
                self.say(|| format!("large frames from {id} to {other} are swallowed"));
                self.report.fault("a connection that swallows large frames");
                self.link((id, other)).is_narrow = true;
            }
            8 => {
                self.say(|| format!("the connection from {id} to {other} breaks"));
                self.report.fault("a connection broken");
                self.disconnect((id, other));
            }
            9 => {
                self.say(|| "the network is well".to_owned());
                self.heal_network();
            }
            10 => {
                self.report.fault("all at once lost their power");
                for id in 1..=count as i32 {
                    self.stop(id, "lost its power with all others", |member, _| member.cut_power());
                }
            }
            11 => self.injure_disk(id),
            12 => {
                self.say(|| "the disks are well".to_owned());
                self.members.iter_mut().for_each(Member::heal_disk);
            }
            13 => self.set_clock(id),
            14 => self.damage_a_log(),
            _ => self.lose_disk(id),
        }
    }

    pub(super) fn pause(&mut self, id: i32, ms: u64) {
        let until = self.now + ms;
        self.say(|| format!("node {id} is paused until {until}"));
        self.report.fault("paused");
        self.member_mut(id).paused_until = until;
        self.at(until, Event::Awake(id));
    }

    /// A fault that is aimed at coordinators. They are back soon, with a checkpoint where they were stopped in order.
    pub(super) fn strike_coordinators(&mut self) {
        let topic = match self.random.percent(50) {
            true if self.options.clients == Clients::Transactions => TRANSACTION_STATE_TOPIC,
            true => SHARE_GROUP_STATE_TOPIC,
            false => CONSUMER_OFFSETS_TOPIC,
        };
        let is_orderly = self.random.percent(50);
        let struck: Vec<i32> = match is_orderly {
            true => (1..=self.options.nodes).collect(),
            false => self.leaders_of(topic, 0).iter().map(|(id, _)| *id).collect(),
        };
        for id in struck {
            match is_orderly {
                true => self.stop(id, "stopped in order", |member, _| member.stop()),
                false => self.lose_power(id),
            }
            let after = self.random.between(1, 100);
            self.at(self.now + after, Event::Start(id));
        }
    }

    /// A disk is gone, and an empty one takes its place; not before all has been replaced that the last one had, nor where the weak
    /// node may lose what only it and this one have.
    pub(super) fn lose_disk(&mut self, id: i32) {
        let Some(controller) = self.controller() else { return };
        let image = controller.image();
        // With tie-breakers every target has three voters, so the first disk may be lost in the middle of a reassignment.
        let may_be_moving =
            self.options.has_tie_breakers && self.members.iter().all(|it| it.lost_disks == 0 && !it.is_damaged);
        let is_whole = |known: &Assignment| (may_be_moving || !known.is_changing()) && known.replicas.len() >= 3;
        let may_go = self.weak.is_none_or(|weak| weak == id)
            // That could take an unclean recovery.
            && self.options.tiered != Some(Workload::Cached)
            && self.have_all_disks(&image)
            && image.topic_count() > 0
            && self.all_know_the_voters()
            && partitions_of(&image).all(|(topic, _, known)| topic == FRAGILE || is_whole(known));
        drop(image);
        // Only a proposal sees reassignments that are not committed yet. Fewer than three replicas cannot survive the loss.
        let is_shrinking = || {
            let shrinks = |known: &Assignment| known.replicas.len() < 3 + known.removing_replicas.len();
            let any = |image: &Image| partitions_of(image).any(|(topic, _, known)| topic != FRAGILE && shrinks(known));
            let proposal = controller.propose(|image| Decision::without_records(any(image)));
            proposal.is_ok_and(|proposal| proposal.response)
        };
        if may_go && !is_shrinking() {
            let mut random = Random::new(self.random.next());
            self.stop(id, "lost its disk", |member, _| member.lose_disk(&mut random));
        }
    }

    /// Whether the metadata has its voters, as each node knows that runs: until then none says that it is ready.
    pub(super) fn all_know_the_voters(&self) -> bool {
        let mut nodes = self.members.iter().filter_map(|member| member.node.as_ref());
        self.knowing_voters.len() == self.members.len() && nodes.all(|node| node.has_metadata_voters())
    }

    /// Notes who has known the voters. One that went down before may still need the founder's vote.
    pub(super) fn note_founding(&mut self) {
        for member in &self.members {
            if !self.knowing_voters.contains(&member.id)
                && member.node.as_ref().is_some_and(|it| it.has_metadata_voters())
            {
                self.knowing_voters.insert(member.id);
            }
        }
    }

    /// Whether the cluster knows the disk that each node has now.
    pub(super) fn have_all_disks(&self, image: &Image) -> bool {
        self.members.iter().all(|member| {
            let known = image.broker(member.id).and_then(|broker| broker.directory);
            member.is_settled() && known.is_some_and(|known| known.id == member.directory())
        })
    }

    /// Somebody sets a node's clock, back or right.
    fn set_clock(&mut self, id: i32) {
        let back = self.random.percent(60).then(|| self.random.between(1, 7_200_000));
        self.say(|| format!("the clock of node {id} is set back by {back:?}, or right"));
        self.report.fault("a clock that jumps");
        match back {
            Some(ms) => self.member(id).clock.set_back(ms),
            None => self.member(id).clock.set_right(),
        }
    }

    /// A disk fails some time, or from now on; never those of two nodes. Any may be slow.
    fn injure_disk(&mut self, id: i32) {
        if self.random.percent(30) {
            let slow = self.random.between(5, 400);
            self.say(|| format!("node {id} has a disk that takes {slow} ms for a sync"));
            self.report.fault("a slow disk");
            self.member_mut(id).sync_ms = slow;
            return;
        }
        if self.members.iter().any(|member| member.is_ill && member.id != id) {
            return;
        }
        let refusals = [
            Fault::ReadError,
            Fault::ShortRead,
            Fault::NoDescriptor,
            Fault::WriteError,
            Fault::ShortWrite,
            Fault::NoSpace,
        ];
        let syncs = [Fault::SyncDataError, Fault::SyncDirError, Fault::SyncFilesystemError];
        let is_weak = self.weak == Some(id);
        let what = self.random.weighted(&[2, 3, 6, if is_weak { 6 } else { 0 }]);
        let times = self.random.between(1, 40) as u32;
        let (refusal, sync) = (self.random.below(6) as usize, self.random.below(3) as usize);
        let room = self.random.between(0, 3_000);
        let member = self.member_mut(id);
        member.is_ill = true;
        let fault = match what {
            0 => {
                member.sync_ms = u64::MAX;
                "a disk that hangs".to_owned()
            }
            1 => {
                member.fill_disk(room);
                "a full disk".to_owned()
            }
            2 => {
                member.disk.fail_next(refusals[refusal], Path::new(DATA), times);
                format!("a disk that answers {:?}", refusals[refusal])
            }
            _ => {
                member.disk.fail_next(syncs[sync], Path::new(DATA), times.min(3));
                format!("a disk that answers {:?}", syncs[sync])
            }
        };
        self.report.fault(&fault);
        self.say(|| format!("node {id} has {fault}"));
    }

    /// A machine stops, and is started again before long.
    pub(super) fn lose_power(&mut self, id: i32) {
        self.stop(id, "lost its power", |member, _| member.cut_power());
    }

    /// A process ends, and is started again before long.
    pub(super) fn stop(&mut self, id: i32, how: &'static str, stop: impl FnOnce(&mut Member, bool)) {
        if !self.member(id).is_up() {
            return;
        }
        self.say(|| format!("node {id}: {how}"));
        self.report.fault(how);
        self.disconnect_all(id);
        self.transactions.iter_mut().for_each(|it| it.end_process(id));
        self.assigned.iter_mut().for_each(|it| it.end_process(id));
        // A write that was reported is over, and no kill cuts it.
        let cut = self.random.percent(50) && self.fragile != Fragile::Cached;
        let caches = self.member(id).lost_caches;
        stop(self.member_mut(id), cut);
        if self.member(id).lost_caches > caches {
            self.history.cut_power(id);
        }
        let after = self.random.between(1, 3_000);
        self.at(self.now + after, Event::Start(id));
    }
}
