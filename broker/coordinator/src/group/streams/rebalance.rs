//! Rebalances a streams group: membership changes, epochs and target assignments.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use node::metadata::image::Image;

use super::assignor::{self, AssignorMember, Work};
use super::group::{CachedLayout, StreamsGroup};
use super::layout::Layout;
use super::member::{Member, Role, TASK_BYTES, Tasks};
use super::reconcile;
use super::records::Epoch;
use super::topology::Topology;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{Progress, TargetEpoch, epoch_after};
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Runtime, millis};
use crate::group::topics::metadata_hash;

const LOG_TARGET: &str = "broker::group::streams::advance";

/// The layout among these topics: the one that the group has, unless they have changed.
///
/// # Errors
/// STREAMS_INVALID_TOPOLOGY.
pub(super) fn lay_out(group: &StreamsGroup, topology: &Topology, image: &Image) -> Result<CachedLayout, GroupError> {
    let metadata_offset = image.offset();
    let metadata_hash = match &group.laid {
        Some(laid) if laid.metadata_offset == metadata_offset => laid.metadata_hash,
        _ => metadata_hash(topology.required_topics(), image),
    };
    let layout = match &group.laid {
        Some(laid) if laid.metadata_hash == metadata_hash => Arc::clone(&laid.layout),
        _ => Arc::new(Layout::new(topology, image)?),
    };
    Ok(CachedLayout {
        metadata_offset,
        metadata_hash,
        layout,
    })
}

/// Begins the next epoch if a member has changed, or topics or settings are not what they were.
pub(super) fn follow(
    group: &mut StreamsGroup,
    laid: CachedLayout,
    has_other_member: bool,
    image: &Image,
    runtime: &mut Runtime,
) {
    let ready = group.topology().filter(|_| laid.layout.is_ready());
    let now = Epoch {
        number: group.epoch().number,
        metadata_hash: laid.metadata_hash,
        ready_topology: ready.map(|topology| topology.epoch()),
        standby_replicas: Some(runtime.config.streams.standby_replicas(&group.id, image)),
    };
    group.laid = Some(laid);
    if has_other_member || now != group.epoch() {
        next_epoch(group, now, runtime);
    }
}

/// Makes the targets of the group's epoch, unless it has them; or says why they have to wait. A group that is not ready has no tasks.
pub(super) fn assign(
    group: &mut StreamsGroup,
    topology: &Topology,
    layout: &Layout,
    image: &Image,
    runtime: &Runtime,
) -> Result<(), &'static str> {
    let epoch = group.epoch();
    if runtime.now.monotonic_ms < group.passing.delayed_until_ms {
        return Err("Assignment is delayed by group.streams.initial.rebalance.delay.ms.");
    } else if group.target_epoch() == epoch.number {
        return Ok(());
    }
    let interval_ms = runtime.config.streams.timing.assignment_interval_ms(&group.id, image);
    if group.targets().is_younger_than(interval_ms, runtime.now.wall_ms) {
        return Err("Assignment is delayed by group.streams.assignment.interval.ms.");
    }
    let work = layout.tasks.iter().zip(topology.subtopologies());
    let work = work.map(|(&tasks, subtopology)| Work {
        tasks,
        has_state: !subtopology.state_changelog_topics.is_empty(),
    });
    let work: Vec<Work> = work.collect();
    let states: Vec<_> = group
        .members()
        .map(|member| with_local_state(member, topology))
        .collect();
    let seats = group.members().zip(&states).map(|(member, before)| AssignorMember {
        process_id: &member.profile.process_id,
        before,
    });
    let seats: Vec<AssignorMember<'_>> = seats.collect();
    let processes: BTreeSet<&str> = seats.iter().map(|seat| seat.process_id).collect();
    let replicas = usize::try_from(epoch.standby_replicas.unwrap_or(0)).unwrap_or(0);
    let replicas = replicas.min(processes.len().saturating_sub(1));
    let copies = |it: &Work| it.tasks as usize * (1 + usize::from(it.has_state) * replicas);
    let before: usize = group.members().map(|member| member.target.len()).sum();
    let more = work.iter().map(copies).sum::<usize>().saturating_sub(before);
    if more > 0 && !runtime.config.member_memory.has_room(more * TASK_BYTES) {
        return Err("Cannot assign tasks: the limit weir.max.group.memory.bytes is reached.");
    }
    let targets = group.members().zip(assignor::assign(&seats, &work, replicas));
    let changed = targets.filter(|(member, target)| member.target != *target);
    let changed: Vec<_> = changed
        .map(|(member, target)| (Arc::clone(&member.id), target))
        .collect();
    for (member_id, target) in changed {
        group.set_target(&member_id, target);
    }
    group.set_target_epoch(TargetEpoch::new(epoch.number, runtime.now.wall_ms));
    tracing::debug!(
        target: LOG_TARGET,
        group = &*group.id,
        epoch = epoch.number,
        members = group.size(),
        "new task assignment"
    );
    Ok(())
}

/// A member's target. Other tasks whose offsets it has reported count as its standbys, since it has their state on disk.
fn with_local_state<'a>(member: &'a Member, topology: &Topology) -> Cow<'a, Tasks> {
    let mut tasks = Cow::Borrowed(&member.target);
    for offset in &member.task_offsets {
        let task = topology.task(&offset.subtopology_id, offset.partition);
        if !tasks.contains(&(Role::Active, task)) && !tasks.contains(&(Role::Standby, task)) {
            tasks.to_mut().insert((Role::Standby, task));
        }
    }
    tasks
}

/// Takes a member's next step; true where it is assigned other tasks by that.
pub(super) fn step(group: &mut StreamsGroup, member_id: &str, owned: Option<&Tasks>, runtime: &mut Runtime) -> bool {
    let Some(member) = group.member(member_id) else {
        return false;
    };
    let Some(next) = reconcile::next(group, member, owned) else {
        return false;
    };
    let has_other_tasks = next.assigned != member.current.assigned;
    group.set_current(member_id, next);
    if let Some(member) = group.member_mut(member_id) {
        member.deadlines.clear(DeadlineKind::Revoke);
        await_revocation(member, runtime);
    }
    has_other_tasks
}

/// Takes a member out, and begins the next epoch.
pub(super) fn remove_member(group: &mut StreamsGroup, member_id: &str, runtime: &mut Runtime) {
    let Some(member) = group.remove(member_id, runtime) else {
        return;
    };
    if member.profile.endpoint.is_some() {
        endpoints_changed(group);
    }
    next_epoch(group, group.epoch(), runtime);
    if group.size() == 0 {
        group.set_target_epoch(TargetEpoch::of_empty_group(group.epoch().number));
    }
}

/// All members are to hear again which partitions are behind which endpoint.
pub(super) fn endpoints_changed(group: &mut StreamsGroup) {
    // Clients begin with a negative one.
    group.passing.endpoints_epoch = group.passing.endpoints_epoch.checked_add(1).unwrap_or(0);
}

/// A member's timer has fired.
pub(crate) fn deadline_passed(group: &mut Group, member_id: &str, runtime: &mut Runtime) {
    let Kind::Streams(streams) = &mut group.kind else {
        return;
    };
    let member = streams.member_mut(member_id);
    if member.is_some_and(|member| member.deadlines.has_missed_one(runtime)) {
        remove_member(streams, member_id, runtime);
        group.write(Vec::new(), runtime);
    }
}

/// The group was made of its records: members that have no deadlines get them.
pub(crate) fn resume(group: &mut StreamsGroup, runtime: &mut Runtime) {
    let timing = &runtime.config.streams.timing;
    let timeout_ms = timing.session_timeout_ms(&group.id, &runtime.image());
    for member in group.members_mut() {
        member
            .deadlines
            .set_once(DeadlineKind::Heartbeat, millis(timeout_ms), runtime);
        await_revocation(member, runtime);
    }
    // It is not stored, and must not be one that a member has heard before: the clock gives one far from those.
    group.passing.endpoints_epoch = match group.passing.endpoints_epoch {
        0 => runtime.now.wall_ms.wrapping_mul(64).rem_euclid(i32::MAX.into()) as i32,
        known => known,
    };
    endpoints_changed(group);
}

fn next_epoch(group: &mut StreamsGroup, like: Epoch, runtime: &mut Runtime) {
    let number = epoch_after(group.epoch().number);
    group.set_epoch(Epoch { number, ..like });
    runtime.counters.streams_epochs += 1;
}

fn await_revocation(member: &mut Member, runtime: &mut Runtime) {
    if member.current.progress == Progress::Revoking {
        let timeout_ms = millis(member.profile.rebalance_timeout_ms);
        member.deadlines.set_once(DeadlineKind::Revoke, timeout_ms, runtime);
    } else {
        member.deadlines.clear(DeadlineKind::Revoke);
    }
}
