//! The topic that may lose records: it has `write.caching`, or two replicas; and the operator who founds it anew.
//!
//! What a power cut may take of it, and what its survivor has to keep, [`check`](super::check) says.

use consensus::node_of;
use node::metadata::Decision;
use storage::journal::GroupId;

use super::world::{Event, World};
use crate::simulation::Broken;

/// Its name; it has one partition.
pub(super) const FRAGILE: &str = "d";

/// Why it is fragile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fragile {
    /// Batches count before they are synced.
    Cached,
    /// It needs both of its replicas.
    OfTwo,
}

impl World {
    /// Whether it may have no leader though all nodes run that there are: some replica is lost, and with caching that matters only
    /// after a power cut.
    pub(super) fn may_need_operator(&self) -> bool {
        let has_lost = self.gone.is_some() || self.members.iter().any(|it| it.lost_disks > 0 || it.is_damaged);
        (has_lost || self.weak.is_some()) && (self.fragile == Fragile::OfTwo || self.history.has_power_cuts())
    }

    /// While batches flow, and one node lags a little: some lose their power and are back at once, and another may be killed.
    pub(super) fn cut_caches(&mut self) -> Result<(), Broken> {
        let lagging = self.random.between(1, self.options.nodes as u64) as i32;
        if self.random.percent(30) {
            // Or it alone loses its power, and the leader may stay.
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

    /// Founds it anew, if it has no leader. While things go wrong the operator is rash: those that are given up come back.
    pub(super) fn recover(&mut self) {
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
            self.say(|| format!("{replica} is to be founded anew at node {:?}", node_of(member)));
            self.report.fault("a partition founded anew");
            self.history.refound(&replica, member);
        }
    }
}
