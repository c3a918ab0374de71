//! Injects and heals faults. Only one node's disk fails at a time, and only `lossy_node` loses synced data.

use std::path::Path;

use node::metadata::Decision;
use node::metadata::image::{Image, Partition as Assignment};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use storage::disk::simulated::Fault;

use super::admin::partitions_of;
use super::lossy_topic::{FRAGILE, Fragile};
use super::member::{DATA, Member};
use super::world::{Event, World};
use super::{Clients, Workload};
use crate::simulation::{Random, STOPPED_WITH_TAIL, has_tails};

impl World {
    pub(super) fn inject_fault(&mut self) {
        if self.options.clients != Clients::Plain && self.random.percent(20) {
            return self.restart_coordinators();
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
            2 => self.stop(id, "shut down cleanly", |member, _| member.stop()),
            3 => {
                let ms = self.random.between(50, 4_000);
                self.pause(id, ms);
            }
            4 => {
                self.trace(|| format!("{id} and {other} cannot connect"));
                self.report.fault("a two-way network partition");
                for pair in [(id, other), (other, id)] {
                    self.disconnect(pair);
                    self.link(pair).is_cut = true;
                }
            }
            5 => {
                self.trace(|| format!("{id} cannot connect to {other}"));
                self.report.fault("a one-way network partition");
                self.disconnect((id, other));
                self.link((id, other)).is_cut = true;
            }
            6 => {
                self.trace(|| format!("messages from {id} to {other} are dropped"));
                self.report.fault("a black-holed connection");
                self.link((id, other)).drops_all = true;
            }
            7 => {
                self.trace(|| format!("large frames from {id} to {other} are dropped"));
                self.report.fault("a connection that drops large frames");
                self.link((id, other)).drops_large = true;
            }
            8 => {
                self.trace(|| format!("the connection from {id} to {other} breaks"));
                self.report.fault("a connection reset");
                self.disconnect((id, other));
            }
            9 => {
                self.trace(|| "the network heals".to_owned());
                self.heal_network();
            }
            10 => {
                self.report.fault("a cluster-wide power cut");
                for id in 1..=count as i32 {
                    self.stop(id, "lost power with all other nodes", |member, _| member.cut_power());
                }
            }
            11 => self.inject_disk_fault(id),
            12 => {
                self.trace(|| "the disks heal".to_owned());
                self.members.iter_mut().for_each(Member::heal_disk);
            }
            13 => self.set_clock(id),
            14 => self.corrupt_random_log(),
            _ => self.lose_disk(id),
        }
    }

    pub(super) fn pause(&mut self, id: i32, ms: u64) {
        let until = self.now + ms;
        self.trace(|| format!("node {id} is paused until {until}"));
        self.report.fault("paused");
        self.member_mut(id).paused_until = until;
        self.at(until, Event::Resume(id));
    }

    /// Stops the nodes that host coordinators and restarts them quickly. A graceful stop leaves a checkpoint.
    pub(super) fn restart_coordinators(&mut self) {
        let topic = match self.random.percent(50) {
            true if self.options.clients == Clients::Transactions => TRANSACTION_STATE_TOPIC,
            true => SHARE_GROUP_STATE_TOPIC,
            false => CONSUMER_OFFSETS_TOPIC,
        };
        let is_graceful = self.random.percent(50);
        let targets: Vec<i32> = match is_graceful {
            true => (1..=self.options.nodes).collect(),
            false => self.leaders_of(topic, 0).iter().map(|(id, _)| *id).collect(),
        };
        for id in targets {
            match is_graceful {
                true => self.stop(id, "shut down cleanly", |member, _| member.stop()),
                false => self.lose_power(id),
            }
            let after = self.random.between(1, 100);
            self.at(self.now + after, Event::Start(id));
        }
    }

    /// Replaces a node's disk with an empty one. Skipped until the previous disk loss is fully repaired, and if another
    /// node is lossy, because the two might hold the only copies of some data.
    pub(super) fn lose_disk(&mut self, id: i32) {
        let Some(controller) = self.controller() else { return };
        let image = controller.image();
        // With tie-breakers every target has three voters, so the first disk may be lost in the middle of a reassignment.
        let may_be_moving =
            self.options.has_tie_breakers && self.members.iter().all(|it| it.lost_disks == 0 && !it.is_corrupt);
        let is_whole = |known: &Assignment| (may_be_moving || !known.is_changing()) && known.replicas.len() >= 3;
        let may_go = self.lossy_node.is_none_or(|weak| weak == id)
            // With `write.caching`, a disk loss could require an unclean recovery.
            && self.options.tiered != Some(Workload::Cached)
            && self.are_disks_registered(&image)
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

    /// Whether every running node knows that the metadata quorum is complete. No node reports ready before that.
    pub(super) fn all_know_the_voters(&self) -> bool {
        let mut nodes = self.members.iter().filter_map(|member| member.node.as_ref());
        self.bootstrapped.len() == self.members.len() && nodes.all(|node| node.has_metadata_voters())
    }

    /// Records which nodes have learned the voter set. A node that stopped before that may still need the bootstrap
    /// node's vote.
    pub(super) fn track_bootstrap(&mut self) {
        for member in &self.members {
            if !self.bootstrapped.contains(&member.id)
                && member.node.as_ref().is_some_and(|it| it.has_metadata_voters())
            {
                self.bootstrapped.insert(member.id);
            }
        }
    }

    /// Whether the metadata has every node's current directory id.
    pub(super) fn are_disks_registered(&self, image: &Image) -> bool {
        self.members.iter().all(|member| {
            let known = image.broker(member.id).and_then(|broker| broker.directory);
            member.is_formatted() && known.is_some_and(|known| known.id == member.directory())
        })
    }

    /// Sets a node's wall clock back, or corrects it.
    fn set_clock(&mut self, id: i32) {
        let back = self.random.percent(60).then(|| self.random.between(1, 7_200_000));
        self.trace(|| format!("the clock of node {id} lags by {back:?}"));
        self.report.fault("a clock jump");
        match back {
            Some(ms) => self.member(id).clock.set_back(ms),
            None => self.member(id).clock.clear_skew(),
        }
    }

    /// Injects a transient or lasting disk fault, on at most one node at a time. Any number of disks may be slow.
    fn inject_disk_fault(&mut self, id: i32) {
        if self.random.percent(30) {
            let slow = self.random.between(5, 400);
            self.trace(|| format!("syncs on node {id} take {slow} ms"));
            self.report.fault("a slow disk");
            self.member_mut(id).sync_ms = slow;
            return;
        }
        if self
            .members
            .iter()
            .any(|member| member.has_disk_fault && member.id != id)
        {
            return;
        }
        let io_errors = [
            Fault::ReadError,
            Fault::ShortRead,
            Fault::NoDescriptor,
            Fault::WriteError,
            Fault::ShortWrite,
            Fault::NoSpace,
        ];
        let syncs = [Fault::SyncDataError, Fault::SyncDirError, Fault::SyncFilesystemError];
        let is_lossy = self.lossy_node == Some(id);
        let what = self.random.weighted(&[2, 3, 6, if is_lossy { 6 } else { 0 }]);
        let times = self.random.between(1, 40) as u32;
        let (io_error, sync) = (self.random.below(6) as usize, self.random.below(3) as usize);
        let free_bytes = self.random.between(0, 3_000);
        let member = self.member_mut(id);
        member.has_disk_fault = true;
        let fault = match what {
            0 => {
                member.sync_ms = u64::MAX;
                "a stalled disk".to_owned()
            }
            1 => {
                member.fill_disk(free_bytes);
                "a full disk".to_owned()
            }
            2 => {
                member.disk.fail_next(io_errors[io_error], Path::new(DATA), times);
                format!("a disk that returns {:?}", io_errors[io_error])
            }
            _ => {
                member.disk.fail_next(syncs[sync], Path::new(DATA), times.min(3));
                format!("a disk that returns {:?}", syncs[sync])
            }
        };
        self.report.fault(&fault);
        self.trace(|| format!("node {id} has {fault}"));
    }

    /// Cuts a node's power and schedules its restart.
    pub(super) fn lose_power(&mut self, id: i32) {
        self.stop(id, "lost power", |member, _| member.cut_power());
    }

    /// Ends a node's process and schedules its restart.
    pub(super) fn stop(&mut self, id: i32, how: &'static str, stop: impl FnOnce(&mut Member, bool)) {
        if !self.member(id).is_up() {
            return;
        }
        self.trace(|| format!("node {id}: {how}"));
        self.report.fault(how);
        if self.member(id).node.as_deref().is_some_and(has_tails) {
            self.report.outcome(STOPPED_WITH_TAIL);
        }
        self.disconnect_all(id);
        self.transactions.iter_mut().for_each(|it| it.end_process(id));
        self.group_workload.iter_mut().for_each(|it| it.end_process(id));
        // A kill cannot tear a write that was already reported as complete.
        let cut = self.random.percent(50) && self.fragile != Fragile::Cached;
        let caches = self.member(id).power_cuts;
        stop(self.member_mut(id), cut);
        if self.member(id).power_cuts > caches {
            self.history.cut_power(id);
        }
        let after = self.random.between(1, 3_000);
        self.at(self.now + after, Event::Start(id));
    }
}
