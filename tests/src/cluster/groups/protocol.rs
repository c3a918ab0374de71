//! What the kinds of groups have in common, and what each says in its own words.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{Client, Response, Shard};

use super::roll::Sight;
use super::{Handler, Stage};

/// What is assigned: a partition, or the task that reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Unit {
    pub(super) topic: Uuid,
    pub(super) index: i32,
    /// Others may have it, too: it is a share group's, or a standby.
    pub(super) is_shared: bool,
}

impl Unit {
    pub(super) fn all(topic: Uuid, indexes: &[i32], is_shared: bool) -> impl Iterator<Item = Unit> {
        indexes.iter().map(move |&index| Unit {
            topic,
            index,
            is_shared,
        })
    }
}

/// Who all members say that they are.
pub(super) const CLIENT: Client<'static> = Client {
    id: "simulated",
    host: "/127.0.0.1",
    api_version: 1,
};

/// What a member wants.
#[derive(Debug, Clone, Default)]
pub(super) struct Wish {
    pub(super) topics: Vec<&'static str>,
    /// Which of its protocol's ways it takes to say so.
    pub(super) manner: u64,
}

/// A heartbeat. What is `None` is as it was.
#[derive(Debug, Clone)]
pub(super) struct Beat {
    pub(super) member: Rc<str>,
    pub(super) instance: Option<String>,
    pub(super) epoch: i32,
    pub(super) wish: Option<Wish>,
    pub(super) owned: Option<BTreeSet<Unit>>,
}

/// Its answer.
#[derive(Debug)]
pub(super) struct Told {
    pub(super) epoch: i32,
    pub(super) interval_ms: i32,
    pub(super) assigned: Option<BTreeSet<Unit>>,
}

/// A kind of group.
pub(super) trait Protocol {
    /// The name of the one group of this kind.
    fn group(&self) -> &'static str;
    fn has_static_members(&self) -> bool {
        false
    }
    /// Whether members share partitions, and commit no offsets.
    fn shares(&self) -> bool {
        false
    }
    /// Starts what else a member does for as long as it lives.
    fn set_to_work(&self, _: &Rc<Stage>, _member: &Rc<str>) {}
    fn wish(&self, stage: &Stage) -> Wish;
    /// Does what the API's handler does, up to where that waits.
    fn hand_over(&self, coordinator: &Coordinator, beat: &Beat) -> Result<Answer, ResponseError>;
    fn read(&self, response: Response) -> Result<Told, ResponseError>;
    /// The members that a coordinator describes, and their epochs.
    fn members(&self, shard: &Shard) -> BTreeMap<String, i32>;
}

impl Handler<'_> {
    /// Serves a heartbeat.
    pub(super) async fn heartbeat(&self, protocol: &dyn Protocol, beat: &Beat) -> Result<(Told, Sight), ResponseError> {
        let coordinator = self.coordinator(protocol)?;
        let answer = protocol.hand_over(&coordinator, beat)?;
        let sight = self.look(protocol, &coordinator)?;
        let told = protocol.read(self.received(answer).await?)?;
        if sight.is_deposed {
            self.stage.count("heartbeats that a deposed coordinator answered");
        } else if told.assigned.is_some() && self.stage.mishap(1) && self.stage.percent(30) {
            self.stage.to_depose.set(Some((self.id, coordinator.partition().id)));
        }
        Ok((told, sight))
    }

    pub(super) fn coordinator(&self, protocol: &dyn Protocol) -> Result<Arc<Coordinator>, ResponseError> {
        self.host().coordinators.find(protocol.group())
    }

    /// Who is in the group now. No client sees this: it is for the checks.
    pub(super) fn look(&self, protocol: &dyn Protocol, coordinator: &Coordinator) -> Result<Sight, ResponseError> {
        let epoch = coordinator.partition().leader_epoch();
        let epoch = epoch.ok_or(ResponseError::NotCoordinator)?;
        let members = coordinator.read(|shard| protocol.members(shard))?;
        let sight = {
            let mut ledger = self.stage.ledger.borrow_mut();
            Sight {
                moment: (epoch, ledger.next_number()),
                is_deposed: epoch < ledger.newest_epoch,
                members,
            }
        };
        let now = self.stage.now.get();
        self.stage.check(|ledger| ledger.roll(protocol).see(&sight, now));
        Ok(sight)
    }
}
