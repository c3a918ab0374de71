//! Scripted scenarios that random faults rarely produce. They use three nodes and a topic with no local retention.

use std::sync::Arc;

use node::Partition;
use node::tiering::RemoteSettings;
use tiered_storage::simulated::{Faults, ready};
use tiered_storage::{Manifest, Round};

use super::faults::{HEALTHY, OUTAGE};
use super::plan::{ENABLE, LOCAL_BYTES};
use super::recovery::require;
use crate::cluster::FIRST_COMBINED;
use crate::cluster::world::World;
use crate::simulation::{Broken, Random};

const AHEAD: &str = "a leader does not change a store that is ahead of its log";
const KEEPS_SEGMENTS: &str = "a replica keeps the segments whose remote copies it has allowed to be deleted";
/// In each block of this many seeds, the last seeds run the scenarios.
const PERIOD: u64 = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scenario {
    /// A leader learns that tiering is disabled, but misses that it is re-enabled.
    StaleDisable,
    /// A follower's disk fills up while the store is down, and gets no extra space.
    FullFollower,
    /// Another copy of the cluster has written a manifest.
    StoreAhead,
    /// A leader is deposed and re-elected while a slow store delays its upload round. It is then isolated during a
    /// later round.
    Reelected,
    /// Commits take longer than an upload round, and then a new leader is slow to become established.
    SlowSyncs,
    /// A leader with an uncompacted log starts the first upload, and a replica with a compacted log takes over.
    CleanedDifferently,
    /// Replicas that lack the front of the log compact the rest sooner than the leader compacts the remote log.
    CleanedLocally,
    /// The followers remove uploaded segments early. Then tiering is disabled, and the leader restarts.
    DisabledAfterEviction,
    /// Both followers run out of space and drop batches while the store is down. Their disks get no extra space.
    FullMajority,
    /// While tiering is being disabled, the only replica that has the oldest records loses its disk.
    BackfillSourceLost,
    /// A follower loses power, and learns that tiering is enabled again before it learns that the remote log was deleted.
    ReenabledAfterDeletion,
}

impl Scenario {
    pub(super) fn of(seed: u64) -> Option<Self> {
        let from_end = PERIOD - 1 - (seed - FIRST_COMBINED) % PERIOD;
        let all = [
            Scenario::StoreAhead,
            Scenario::FullFollower,
            Scenario::StaleDisable,
            Scenario::Reelected,
            Scenario::SlowSyncs,
            Scenario::CleanedDifferently,
            Scenario::CleanedLocally,
            Scenario::DisabledAfterEviction,
            Scenario::FullMajority,
            Scenario::BackfillSourceLost,
            Scenario::ReenabledAfterDeletion,
        ];
        all.get(from_end as usize).copied()
    }
}

impl World {
    /// Returns whether the run has a scenario.
    pub(super) fn run_tiered_scenario(&mut self) -> Result<bool, Broken> {
        let Some(scenario) = self.plan().scenario else {
            return Ok(false);
        };
        self.is_faulty = false;
        self.step_until("the cluster is bootstrapped", World::all_know_the_voters)?;
        if scenario == Scenario::CleanedLocally {
            self.change_settings(|it| it.compaction_map_bytes = 24 * 3);
        }
        self.step_until("records are only in the store", |world| {
            scenario == Scenario::CleanedDifferently || world.main_leader().is_some_and(|(_, it)| it.start_offset() > 0)
        })?;
        match scenario {
            Scenario::StaleDisable => self.hide_reenabling()?,
            Scenario::FullFollower => self.fill_a_follower()?,
            Scenario::StoreAhead => self.write_as_another_copy()?,
            Scenario::Reelected => self.reelect_within_rounds()?,
            Scenario::SlowSyncs => self.slow_down_commits()?,
            Scenario::CleanedDifferently => self.interrupt_the_first_upload()?,
            Scenario::DisabledAfterEviction => self.disable_after_eviction()?,
            Scenario::FullMajority => {
                self.fill_disks_during_outage(|it, _| it.leader_epoch().is_none().then_some(24_000))?
            }
            Scenario::BackfillSourceLost => self.lose_backfill_source()?,
            Scenario::ReenabledAfterDeletion => self.hide_remote_deletion()?,
            Scenario::CleanedLocally => {
                self.run_until(self.now + 1_000)?;
                self.configure(LOCAL_BYTES, None);
                self.run_until(self.now + 4_000)?;
            }
        }
        self.change_settings(|_| ());
        self.heal_all();
        self.is_faulty = true;
        Ok(true)
    }

    fn hide_reenabling(&mut self) -> Result<(), Broken> {
        let controller = self.controller().expect("nothing has failed").meta().node_id;
        let stale = controller % 3 + 1;
        let partition = self.make_leader(stale)?;
        self.tiering().store.set_faults(OUTAGE);
        self.run_until(self.now + 100)?;
        // Otherwise the leader would also wait for the other replicas' reports.
        self.delete_below(stale, partition.clone(), partition.reader().committed());
        self.set_tiered(false);
        self.step_until("the leader sees that tiering is disabled", |_| {
            !partition.remote_rules().is_enabled
        })?;
        let metadata = self
            .member(stale)
            .node
            .as_ref()
            .expect("the broker is running")
            .metadata_partition();
        self.blocked_groups.insert((stale, metadata.id));
        self.set_tiered(true);
        self.run_until(self.now + 200)?;
        self.tiering().may_disable = false;
        self.tiering().store.set_faults(HEALTHY);
        self.run_until(self.now + 2_000)
    }

    fn hide_remote_deletion(&mut self) -> Result<(), Broken> {
        self.configure(LOCAL_BYTES, None);
        self.run_until(self.now + 2_000)?;
        self.set_tiered(false);
        self.poll_until(|world| {
            let replicas = world.replicas_of(world.plan().topic);
            let are_equal = replicas
                .windows(2)
                .all(|it| it[0].1.start_offset() == it[1].1.start_offset());
            require(are_equal, "the backfill does not finish")
        })?;
        self.step_until("the leader has disabled tiering", |world| {
            world.main_leader().is_some_and(|(_, it)| it.remote_pointer().is_none())
        })?;
        let replicas = self.replicas_of(self.plan().topic).into_iter();
        let unaware = replicas
            .map(|(node, it)| (node.meta().node_id, it))
            .find(|(_, it)| it.remote_pointer().is_some());
        let Some((id, replica)) = unaware else {
            self.set_tiered(true);
            return Ok(());
        };
        let (pointer, start) = (replica.remote_pointer(), replica.start_offset());
        self.blocked_groups.insert((id, replica.id));
        drop(replica);
        self.set_tiered(true);
        self.run_until(self.now + 200)?;
        self.stop(id, "lost power", |member, _| member.cut_power());
        self.run_until(self.now + 4_000)?;
        self.configure(LOCAL_BYTES, Some(0.to_string()));
        self.run_until(self.now + 3_000)?;
        let mut replicas = self.replicas_of(self.plan().topic).into_iter();
        let has_removed = replicas
            .any(|(node, it)| node.meta().node_id == id && it.remote_pointer() == pointer && it.start_offset() > start);
        match has_removed {
            true => Err(Broken::new(KEEPS_SEGMENTS, format!("node {id} began at {start}"))),
            false => Ok(()),
        }
    }

    fn fill_a_follower(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.main_leader().expect("checked above");
        self.tiering().store.set_faults(OUTAGE);
        self.run_until(self.now + 2_500)?;
        let (id, topic) = (leader % 3 + 1, self.plan().topic);
        let member = self.member_mut(id);
        member.fill_disk(member.reserve_bytes() / 2);
        let replica = member.node.as_ref().and_then(|it| it.topics().partition(topic, 0));
        let replica = replica.expect("every node has a replica");
        self.run_until(self.now + 1_200)?;
        let uploaded_end = replica.remote_pointer().map_or(0, |it| it.end());
        self.tiering().store.set_faults(HEALTHY);
        self.step_until("a follower with a full disk evicts uploaded segments", |_| {
            replica.start_offset() > uploaded_end
        })
    }

    /// Leaves the followers so little space that they remove uploaded segments. Returns the leader.
    fn evict_on_followers(&mut self) -> Result<(i32, Arc<Partition>), Broken> {
        let (leader, partition) = self.main_leader().expect("checked above");
        self.configure(LOCAL_BYTES, None);
        for member in self.members.iter_mut().filter(|it| it.id != leader) {
            member.fill_disk(member.reserve_bytes() * 2);
        }
        self.run_until(self.now + 5_000)?;
        self.step_until("only the leader has its oldest records on disk", |world| {
            let replicas = world.replicas_of(world.plan().topic).into_iter();
            replicas
                .filter(|(_, it)| it.start_offset() <= partition.start_offset())
                .count()
                == 1
        })?;
        Ok((leader, partition))
    }

    fn lose_backfill_source(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.evict_on_followers()?;
        // Leave the followers too little space to copy the leader's log.
        for member in self.members.iter_mut().filter(|it| it.id != leader) {
            member.fill_disk(member.reserve_bytes() * 9 / 10);
        }
        self.configure(ENABLE, Some(false.to_string()));
        self.run_until(self.now + 2_500)?;
        let mut random = Random::new(self.random.next());
        self.stop(leader, "lost its disk", |member, _| member.lose_disk(&mut random));
        self.heal_all();
        // `may_disable` is not set, so deleting the remote log fails the run.
        self.run_until(self.now + 15_000)?;
        self.tiering().may_disable = true;
        Ok(())
    }

    fn disable_after_eviction(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.evict_on_followers()?;
        self.heal_all();
        self.set_tiered(false);
        self.step_until("the leader sees that tiering is disabled", |_| {
            !partition.remote_rules().is_enabled
        })?;
        let start = partition.start_offset();
        self.stop(leader, "shut down cleanly", |member, _| member.stop());
        self.poll_until(|world| {
            let replicas = world.replicas_of(world.plan().topic).into_iter();
            let whole = replicas.filter(|(_, it)| it.remote_pointer().is_none() && it.start_offset() == start);
            require(whole.count() == 3, "not every replica gets the old leader's records")
        })
    }

    fn write_as_another_copy(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.main_leader().expect("checked above");
        let (group, tiering) = (partition.id, self.tiering());
        let mut id = partition.remote_pointer().expect("the leader has uploaded").manifest;
        id.round = Round {
            epoch: id.round.epoch + 100,
            counter: 1,
        };
        let written = ready(
            tiering
                .bucket
                .put_manifest(group, &Manifest::empty(id, &partition.topic, 0)),
        );
        written.expect("no faults are injected");
        tiering.store.take_changes();
        tiering.may_diverge = true;
        let successor = leader % 3 + 1;
        let partition = self.make_leader(successor)?;
        self.run_until(self.now + 100)?;
        let before = self.tiering().store.names("");
        self.run_until(self.now + 1_000)?;
        let node = self.member(successor).node.as_ref().expect("the broker is running");
        let error = node.remote_status(&partition).and_then(|it| it.upload_error);
        if error.is_none() || self.tiering().store.names("") != before {
            return Err(Broken::new(AHEAD, format!("node {successor} reports {error:?}")));
        }
        self.tiering().store.set_object(&id.name(group), None);
        Ok(())
    }

    fn reelect_within_rounds(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.main_leader().expect("checked above");
        self.tiering().store.set_faults(Faults {
            latency_ms: 250,
            ..HEALTHY
        });
        self.run_until(self.now + 800)?;
        self.make_leader(leader % 3 + 1)?;
        self.make_leader(leader)?;
        self.run_until(self.now + 1_500)?;
        self.tiering().store.set_faults(HEALTHY);
        self.run_until(self.now + 500)?;
        self.tiering().store.set_faults(Faults {
            latency_ms: 100,
            ..HEALTHY
        });
        self.run_until(self.now + 500)?;
        self.isolate_leader();
        self.run_until(self.now + 3_000)
    }

    fn slow_down_commits(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.main_leader().expect("checked above");
        self.members.iter_mut().for_each(|it| it.sync_ms = 900);
        self.run_until(self.now + 4_000)?;
        self.members.iter_mut().for_each(|it| it.sync_ms = 250);
        for to in [leader % 3 + 1, leader] {
            self.run_until(self.now + 1_000)?;
            self.transfer_leadership(to);
            self.run_until(self.now + 1_000)?;
        }
        Ok(())
    }

    fn interrupt_the_first_upload(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.main_leader().expect("checked above");
        self.member_mut(leader).is_cleaner_paused = true;
        self.change_settings(|it| it.round_bytes = 1);
        self.run_until(self.now + 5_000)?;
        self.set_tiered(true);
        self.step_until("the upload has begun", |_| {
            partition.remote_pointer().is_some_and(|it| it.end() > 60)
        })?;
        self.make_leader(leader % 3 + 1)?;
        self.member_mut(leader).is_cleaner_paused = false;
        self.run_until(self.now + 1_000)
    }

    /// Gives the running nodes the plan's settings with a change.
    fn change_settings(&self, change: impl FnOnce(&mut RemoteSettings)) {
        let mut settings = self.plan().settings;
        change(&mut settings);
        let nodes = self.members.iter().flat_map(|it| &it.node);
        nodes.for_each(|it| it.set_remote_settings(settings));
    }

    fn make_leader(&mut self, id: i32) -> Result<Arc<Partition>, Broken> {
        for _ in 0..10 {
            self.transfer_leadership(id);
            self.run_until(self.now + 100)?;
            match self.main_leader() {
                Some((leader, it)) if leader == id && it.established_epoch().is_some() => return Ok(it),
                _ => self.run_until(self.now + 400)?,
            }
        }
        Err(Broken::new("a leadership can be transferred", format!("to node {id}")))
    }
}
