//! A common interface to the consumer, share and streams group protocols.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{Client, Response, Shard};

use super::ownership::GroupView;
use super::{Handler, Stage};

/// A unit of assignment: a partition, or the streams task that reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Unit {
    pub(super) topic: Uuid,
    pub(super) index: i32,
    /// Whether several members may own the unit, as with share groups and standby tasks.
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

/// The client identity of all members.
pub(super) const CLIENT: Client<'static> = Client {
    id: "simulated",
    host: "/127.0.0.1",
    api_version: 1,
};

#[derive(Debug, Clone, Default)]
pub(super) struct Subscription {
    pub(super) topics: Vec<&'static str>,
    /// Selects a protocol-specific way to subscribe.
    pub(super) variant: u64,
}

/// A heartbeat request. `None` means unchanged.
#[derive(Debug, Clone)]
pub(super) struct Heartbeat {
    pub(super) member: Rc<str>,
    pub(super) instance: Option<String>,
    pub(super) epoch: i32,
    pub(super) subscription: Option<Subscription>,
    pub(super) owned: Option<BTreeSet<Unit>>,
}

#[derive(Debug)]
pub(super) struct HeartbeatReply {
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
    /// Starts the member's background tasks, if any.
    fn spawn_tasks(&self, _: &Rc<Stage>, _member: &Rc<str>) {}
    fn random_subscription(&self, stage: &Stage) -> Subscription;
    /// Submits the heartbeat as the API handler does, without waiting for the response.
    fn submit(&self, coordinator: &Coordinator, beat: &Heartbeat) -> Result<Answer, ResponseError>;
    fn parse_response(&self, response: Response) -> Result<HeartbeatReply, ResponseError>;
    /// The members that a coordinator describes, and their epochs.
    fn members(&self, shard: &Shard) -> BTreeMap<String, i32>;
}

impl Handler<'_> {
    /// Serves a heartbeat.
    pub(super) async fn heartbeat(
        &self,
        protocol: &dyn Protocol,
        beat: &Heartbeat,
    ) -> Result<(HeartbeatReply, GroupView), ResponseError> {
        let coordinator = self.coordinator(protocol)?;
        let answer = protocol.submit(&coordinator, beat)?;
        let view = self.observe_group(protocol, &coordinator)?;
        let reply = protocol.parse_response(self.await_response(answer).await?)?;
        if view.is_deposed {
            self.stage.count("heartbeats served by a deposed coordinator");
        } else if reply.assigned.is_some() && self.stage.fault_chance(1) && self.stage.percent(30) {
            self.stage.to_depose.set(Some((self.id, coordinator.partition().id)));
        }
        Ok((reply, view))
    }

    pub(super) fn coordinator(&self, protocol: &dyn Protocol) -> Result<Arc<Coordinator>, ResponseError> {
        self.host().coordinators.find(protocol.group())
    }

    /// The group's current membership. For invariant checks only; clients do not see it.
    pub(super) fn observe_group(
        &self,
        protocol: &dyn Protocol,
        coordinator: &Coordinator,
    ) -> Result<GroupView, ResponseError> {
        let epoch = coordinator.partition().leader_epoch();
        let epoch = epoch.ok_or(ResponseError::NotCoordinator)?;
        let members = coordinator.read(|shard| protocol.members(shard))?;
        let view = {
            let mut ledger = self.stage.ledger.borrow_mut();
            GroupView {
                moment: (epoch, ledger.next_number()),
                is_deposed: epoch < ledger.newest_epoch,
                members,
            }
        };
        let now = self.stage.now.get();
        self.stage
            .check(|ledger| ledger.roster(protocol).check_members(&view, now));
        Ok(view)
    }
}
