//! Tracks which partitions each member of a group believes it owns, and checks the ownership invariants.
//!
//! A fenced member may not know it yet, so two members may own the same partition. But the coordinator must not assign
//! the partition to the second while the first is still in the group, and must not remove a member that met all its
//! deadlines.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use node::metadata::image::Image;

use super::protocol::Unit;
use crate::simulation::Broken;

const ONE_OWNER: &str = "an assignment has at most one unfenced owner";
const NO_EARLY_EVICTION: &str = "a member is not evicted before its timeout";

/// Leader epoch and sequence number. Orders coordinator actions as the log does.
pub(super) type LogicalTime = (i32, u64);

/// A snapshot of a group's membership, as seen by its coordinator.
#[derive(Debug)]
pub(super) struct GroupView {
    pub(super) moment: LogicalTime,
    /// Whether a newer coordinator had already been elected.
    pub(super) is_deposed: bool,
    /// Member epochs by member id.
    pub(super) members: BTreeMap<String, i32>,
}

/// A running member's own view of its state.
#[derive(Debug, Default)]
pub(super) struct MemberState {
    pub(super) topics: Vec<&'static str>,
    /// Each owned partition, with the group's membership when it was assigned.
    pub(super) owned: BTreeMap<Unit, Rc<GroupView>>,
    /// The member has joined and has nothing to revoke.
    pub(super) is_reconciled: bool,
    /// Neither the session timeout nor the rebalance timeout can expire before this time.
    pub(super) safe_until: u64,
}

#[derive(Debug, Default)]
pub(super) struct Roster {
    pub(super) members: BTreeMap<Rc<str>, MemberState>,
    /// When each partition was last assigned, and to which member.
    last_assigned: BTreeMap<Unit, (LogicalTime, Rc<str>)>,
}

impl Roster {
    /// Records that a member starts to consume an assigned partition.
    pub(super) fn take_ownership(&mut self, member: &Rc<str>, unit: Unit, view: &Rc<GroupView>) -> Result<(), Broken> {
        for (other, state) in self.members.iter().filter(|_| !unit.is_shared) {
            let Some(others) = state.owned.get(&unit) else { continue };
            // Responses to different members may arrive out of order.
            let ((first, _), (second, then)) = match others.moment < view.moment {
                true => ((other, others), (member, view)),
                false => ((member, view), (other, others)),
            };
            if then.members.contains_key(&**first) {
                let what = format!("{first} holds {unit:?}, and {second} got it in {then:?}");
                return Err(Broken::new(ONE_OWNER, what));
            }
        }
        if self
            .last_assigned
            .get(&unit)
            .is_none_or(|(last, _)| *last < view.moment)
        {
            self.last_assigned.insert(unit, (view.moment, member.clone()));
        }
        let state = self.members.entry(member.clone()).or_default();
        state.owned.insert(unit, view.clone());
        Ok(())
    }

    /// Checks that the coordinator has not removed a member before its deadline.
    pub(super) fn check_members(&self, view: &GroupView, now: u64) -> Result<(), Broken> {
        let mut safe = self.members.iter().filter(|(_, state)| state.safe_until > now);
        match safe.find(|(id, _)| !view.is_deposed && !view.members.contains_key(&***id)) {
            Some((id, state)) => Err(Broken::new(
                NO_EARLY_EVICTION,
                format!("{id} is missing from {view:?} before its deadline {}", state.safe_until),
            )),
            None => Ok(()),
        }
    }

    /// Whether `unit` was assigned to another member after `since`.
    pub(super) fn was_reassigned(&self, member: &str, unit: Unit, since: LogicalTime) -> bool {
        let given = self.last_assigned.get(&unit);
        given.is_some_and(|(moment, to)| *moment > since && **to != *member)
    }

    /// Whether all members are reconciled and each subscribed partition is owned by exactly one subscriber (at least
    /// one if `is_shared`). Members must own nothing else, except standby tasks.
    pub(super) fn is_all_assigned(&self, image: &Image, is_shared: bool) -> bool {
        let (mut wanted, mut held) = (BTreeSet::new(), Vec::new());
        for state in self.members.values() {
            let mut own = BTreeSet::new();
            for topic in state.topics.iter().filter_map(|name| image.topic(name)) {
                let indexes: Vec<i32> = (0..topic.partitions.len() as i32).collect();
                own.extend(Unit::all(topic.id, &indexes, is_shared));
            }
            let holds = || state.owned.keys().filter(|unit| unit.is_shared == is_shared);
            if !state.is_reconciled || holds().any(|unit| !own.contains(unit)) {
                return false;
            }
            held.extend(holds().copied());
            wanted.append(&mut own);
        }
        held.sort_unstable();
        held.dedup_by(|one, other| is_shared && one == other);
        held.into_iter().eq(wanted)
    }
}

impl fmt::Display for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.members.iter().try_for_each(|(id, state)| {
            let (topics, holds) = (&state.topics, state.owned.keys());
            write!(
                f,
                "{id} subscribes to {topics:?}, owns {holds:?}, stable: {}; ",
                state.is_reconciled
            )
        })
    }
}
