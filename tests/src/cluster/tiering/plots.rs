//! Scripted faults that are rare by chance. Their runs have three nodes, and a plain topic that keeps nothing uploaded on the disks.

use std::sync::Arc;

use node::Partition;
use remote::simulated::ready;
use remote::{Manifest, Round};

use super::faults::{HEALTHY, OUTAGE};
use crate::cluster::FIRST_TIERED;
use crate::cluster::world::World;
use crate::simulation::Broken;

const AHEAD: &str = "a leader does not change a store that is ahead of its log";
/// Of so many seeds, the last ones play the plots.
const PERIOD: u64 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plot {
    /// A leader hears that tiering is disabled, and not that it is enabled again.
    StaleDisable,
    /// A follower's disk fills up while the store is down, and stays as small.
    FullFollower,
    /// Another copy of the cluster has written a manifest.
    StoreAhead,
}

impl Plot {
    pub(super) fn of(seed: u64) -> Option<Self> {
        let from_end = PERIOD - 1 - (seed - FIRST_TIERED) % PERIOD;
        let all = [Plot::StoreAhead, Plot::FullFollower, Plot::StaleDisable];
        all.get(from_end as usize).copied()
    }
}

impl World {
    /// Returns whether the run has a plot.
    pub(super) fn play_tiered_plot(&mut self) -> Result<bool, Broken> {
        let Some(plot) = self.plan().plot else {
            return Ok(false);
        };
        self.is_faulty = false;
        self.step_until("records are only in the store", |world| {
            world.all_know_the_voters() && world.main_leader().is_some_and(|(_, it)| it.start_offset() > 0)
        })?;
        match plot {
            Plot::StaleDisable => self.enable_again_unheard()?,
            Plot::FullFollower => self.fill_a_follower()?,
            Plot::StoreAhead => self.write_as_another_copy()?,
        }
        self.heal_all();
        self.is_faulty = true;
        Ok(true)
    }

    fn enable_again_unheard(&mut self) -> Result<(), Broken> {
        let controller = self.controller().expect("nothing has failed").meta().node_id;
        let stale = controller % 3 + 1;
        let partition = self.make_leader(stale)?;
        self.tiering().store.set_faults(OUTAGE);
        self.run_until(self.now + 100)?;
        self.set_tiered(false);
        self.step_until("the leader hears it", |_| !partition.remote_rules().is_enabled)?;
        let metadata = self.member(stale).node.as_ref().expect("it runs").metadata_partition();
        self.unheard.insert((stale, metadata.id));
        self.set_tiered(true);
        self.run_until(self.now + 200)?;
        self.tiering().may_disable = false;
        self.tiering().store.set_faults(HEALTHY);
        self.run_until(self.now + 2_000)
    }

    fn fill_a_follower(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.main_leader().expect("it was just seen");
        self.tiering().store.set_faults(OUTAGE);
        self.run_until(self.now + 2_500)?;
        let (id, topic) = (leader % 3 + 1, self.plan().topic);
        let member = self.member_mut(id);
        member.fill_disk(member.reserve_bytes() - 2_000);
        let replica = member.node.as_ref().and_then(|it| it.topics().partition(topic, 0));
        let replica = replica.expect("every node has one");
        self.run_until(self.now + 1_200)?;
        let uploaded_end = replica.remote_pointer().map_or(0, |it| it.end());
        self.tiering().store.set_faults(HEALTHY);
        self.step_until("a full follower removes what is uploaded", |_| {
            replica.start_offset() > uploaded_end
        })
    }

    fn write_as_another_copy(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.main_leader().expect("it was just seen");
        let (group, tiering) = (partition.id, self.tiering());
        let mut id = partition.remote_pointer().expect("it has uploaded").manifest;
        id.round = Round {
            epoch: id.round.epoch + 100,
            counter: 1,
        };
        let written = ready(
            tiering
                .bucket
                .put_manifest(group, &Manifest::empty(id, &partition.topic, 0)),
        );
        written.expect("it has no faults");
        tiering.store.take_changes();
        tiering.may_diverge = true;
        let successor = leader % 3 + 1;
        let partition = self.make_leader(successor)?;
        self.run_until(self.now + 100)?;
        let before = self.tiering().store.names("");
        self.run_until(self.now + 1_000)?;
        let node = self.member(successor).node.as_ref().expect("it runs");
        let error = node.remote_status(&partition).and_then(|it| it.upload_error);
        if error.is_none() || self.tiering().store.names("") != before {
            return Err(Broken::new(AHEAD, format!("node {successor} reports {error:?}")));
        }
        self.tiering().store.set_object(&id.name(group), None);
        Ok(())
    }

    fn make_leader(&mut self, id: i32) -> Result<Arc<Partition>, Broken> {
        for _ in 0..10 {
            self.hand_over_to(id);
            self.run_until(self.now + 100)?;
            match self.main_leader() {
                Some((leader, it)) if leader == id && it.established_epoch().is_some() => return Ok(it),
                _ => self.run_until(self.now + 400)?,
            }
        }
        Err(Broken::new("a leadership can be transferred", format!("to node {id}")))
    }
}
