//! The topic that may lose records, because it has `write.caching` or only two replicas, and its unclean recovery.
//!
//! [`check`](super::check) defines what a power cut may lose and what the surviving replica must keep.

use consensus::node_of;
use node::metadata::Decision;
use storage::journal::GroupId;

use super::world::{Event, World};
use crate::simulation::Broken;

/// The topic's name. It has one partition.
pub(super) const FRAGILE: &str = "d";

/// Why the topic may lose records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fragile {
    /// Batches are committed before they are synced.
    Cached,
    /// The quorum needs both replicas.
    TwoReplicas,
}

impl World {
    /// Whether the partition may stay leaderless although all remaining nodes run. That takes a lost replica and, with
    /// `write.caching`, also a power cut.
    pub(super) fn may_need_operator(&self) -> bool {
        let has_lost = self.dead_node.is_some() || self.members.iter().any(|it| it.lost_disks > 0 || it.is_corrupt);
        (has_lost || self.lossy_node.is_some())
            && (self.fragile == Fragile::TwoReplicas || self.history.has_power_cuts())
    }

    /// Under load and with one node lagging, cuts the power of random nodes and restarts them at once. Other nodes may
    /// be killed.
    pub(super) fn cut_power_under_load(&mut self) -> Result<(), Broken> {
        let lagging = self.random.between(1, self.options.nodes as u64) as i32;
        if self.random.percent(30) {
            // Variant: only this node loses power, so the leader may stay the same.
            self.lose_power(lagging);
            return Ok(());
        }
        let until = self.now + self.random.between(0, 150);
        self.member_mut(lagging).paused_until = until;
        self.run_until(until)?;
        self.disconnect_all(lagging);
        for id in 1..=self.options.nodes {
            match self.random.below(4) {
                0 => {}
                1 => self.stop(id, "killed", |member, _| member.kill(false)),
                _ => {
                    self.lose_power(id);
                    self.at(self.now + 1, Event::Start(id));
                }
            }
        }
        Ok(())
    }

    /// Runs an unclean recovery if the partition has no leader. In the fault phase this is premature: abandoned
    /// replicas come back.
    pub(super) fn recover_uncleanly(&mut self) {
        let Some(controller) = self.controller() else { return };
        let recovered = controller.propose(|image| {
            let decide = || {
                let topic = image.topic(FRAGILE)?;
                let (group, known) = (
                    GroupId {
                        topic_id: topic.id,
                        partition: 0,
                    },
                    topic.partition(0)?,
                );
                let survivors = controller.survivors(group, known);
                let id = survivors
                    .iter()
                    .filter(|it| !it.is_damaged)
                    .find_map(|it| node_of(it.member))?;
                let replica = self.member(id).node.as_ref()?.topics().partition(FRAGILE, 0)?;
                let record = controller.recover(image, group, id).ok()?;
                Some((
                    record,
                    (replica, consensus::member_of(id, known.partition_epoch as u32 + 1)),
                ))
            };
            let (record, response) = decide().unzip();
            Decision {
                records: record.into_iter().collect(),
                response,
            }
        });
        if let Some((replica, member)) = recovered.ok().and_then(|it| it.response) {
            self.trace(|| format!("unclean recovery of {replica} on node {:?}", node_of(member)));
            self.report.fault("an unclean recovery");
            self.history.record_unclean_recovery(&replica, member);
        }
    }
}
