//! Rebalances a streams group: membership changes, epochs and target assignments.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use node::metadata::image::Image;

use super::assignor::{self, AssignorMember, SubtopologySpec};
use super::group::{CachedLayout, StreamsGroup};
use super::layout::Layout;
use super::member::{Member, Role, TASK_BYTES, Tasks};
use super::records::Epoch;
use super::topology::Topology;
use crate::group::assigned::epochs::epoch_after;
use crate::group::group_error::GroupError;
use crate::group::runtime::Runtime;
use crate::group::topics::metadata_hash;

/// Returns the group's cached layout, or recomputes it if the topics have changed.
///
/// # Errors
/// STREAMS_INVALID_TOPOLOGY.
pub(super) fn current_layout(
    group: &StreamsGroup,
    topology: &Topology,
    image: &Image,
) -> Result<CachedLayout, GroupError> {
    let metadata_offset = image.offset();
    let metadata_hash = match &group.data.cached_layout {
        Some(cached) if cached.metadata_offset == metadata_offset => cached.metadata_hash,
        _ => metadata_hash(topology.required_topics(), image),
    };
    let layout = match &group.data.cached_layout {
        Some(cached) if cached.metadata_hash == metadata_hash => Arc::clone(&cached.layout),
        _ => Arc::new(Layout::new(topology, image)?),
    };
    Ok(CachedLayout {
        metadata_offset,
        metadata_hash,
        layout,
    })
}

/// Bumps the group epoch if `needs_bump` is set, or the topics or settings have changed.
pub(super) fn maybe_bump_epoch(
    group: &mut StreamsGroup,
    cached: CachedLayout,
    needs_bump: bool,
    image: &Image,
    runtime: &mut Runtime,
) {
    let ready = group.topology().filter(|_| cached.layout.is_ready());
    let current = Epoch {
        number: group.epoch(),
        metadata_hash: cached.metadata_hash,
        ready_topology_epoch: ready.map(|topology| topology.epoch()),
        standby_replicas: Some(runtime.config.streams.standby_replicas(&group.id, image)),
    };
    group.data.cached_layout = Some(cached);
    if needs_bump || current != group.epoch_record() {
        bump_epoch(group, current, runtime);
    }
}

/// Computes the target assignment for the group epoch unless it is current, or returns why it is delayed. A group that
/// is not ready gets no tasks.
pub(super) fn update_targets(
    group: &mut StreamsGroup,
    topology: &Topology,
    layout: &Layout,
    image: &Image,
    runtime: &Runtime,
) -> Result<(), &'static str> {
    let epoch = group.epoch_record();
    if runtime.now.monotonic_ms < group.data.transient.delayed_until_ms {
        return Err("Assignment is delayed by group.streams.initial.rebalance.delay.ms.");
    } else if group.target_epoch() == epoch.number {
        return Ok(());
    } else if group.is_assignment_delayed(&runtime.config.streams.timing, image, runtime.now.wall_ms) {
        return Err("Assignment is delayed by group.streams.assignment.interval.ms.");
    }
    let work = layout.tasks.iter().zip(topology.subtopologies());
    let work = work.map(|(&tasks, subtopology)| SubtopologySpec {
        tasks,
        has_state: !subtopology.state_changelog_topics.is_empty(),
    });
    let work: Vec<SubtopologySpec> = work.collect();
    let states: Vec<_> = group
        .members()
        .map(|member| target_with_local_standbys(member, topology))
        .collect();
    let specs = group.members().zip(&states).map(|(member, previous)| AssignorMember {
        process_id: &member.profile.process_id,
        previous,
    });
    let specs: Vec<AssignorMember<'_>> = specs.collect();
    let processes: BTreeSet<&str> = specs.iter().map(|spec| spec.process_id).collect();
    let replicas = usize::try_from(epoch.standby_replicas.unwrap_or(0)).unwrap_or(0);
    let replicas = replicas.min(processes.len().saturating_sub(1));
    let copies = |it: &SubtopologySpec| it.tasks as usize * (1 + usize::from(it.has_state) * replicas);
    let previous: usize = group.members().map(|member| member.target.len()).sum();
    let added = work.iter().map(copies).sum::<usize>().saturating_sub(previous);
    if added > 0 && !runtime.config.member_memory.fits(added * TASK_BYTES) {
        return Err("Cannot assign tasks: the limit weir.max.group.memory.bytes is reached.");
    }
    let targets = group.members().zip(assignor::assign(&specs, &work, replicas));
    let changed = targets.filter(|(member, target)| member.target != *target);
    let changed = changed.map(|(member, target)| (Arc::clone(&member.id), target));
    group.set_targets(changed.collect(), runtime.now.wall_ms);
    tracing::debug!(
        group = &*group.id,
        epoch = epoch.number,
        members = group.size(),
        "new task assignment"
    );
    Ok(())
}

/// Returns the member's target, plus as standbys the other tasks whose offsets the member has reported, because it has
/// their state on disk.
fn target_with_local_standbys<'a>(member: &'a Member, topology: &Topology) -> Cow<'a, Tasks> {
    let mut tasks = Cow::Borrowed(&member.target);
    for offset in &member.transient.task_offsets {
        let task = topology.resolve_task(&offset.subtopology_id, offset.partition);
        if !tasks.contains(&(Role::Active, task)) && !tasks.contains(&(Role::Standby, task)) {
            tasks.to_mut().insert((Role::Standby, task));
        }
    }
    tasks
}

/// Removes a member and bumps the group epoch.
pub(crate) fn remove_member(group: &mut StreamsGroup, member_id: &str, runtime: &mut Runtime) {
    let Some(member) = group.remove(member_id, runtime) else {
        return;
    };
    if member.profile.endpoint.is_some() {
        bump_endpoints_epoch(group);
    }
    bump_epoch(group, group.epoch_record(), runtime);
    group.skip_assignment_if_empty();
}

/// Bumps the endpoint information epoch, so that all members receive the endpoint-to-partition mapping again.
pub(super) fn bump_endpoints_epoch(group: &mut StreamsGroup) {
    // Wrap to 0, because clients start with a negative epoch.
    group.data.transient.endpoints_epoch = group.data.transient.endpoints_epoch.checked_add(1).unwrap_or(0);
}

/// Starts the members' missing deadlines after the group was rebuilt from its records.
pub(crate) fn resume_deadlines(group: &mut StreamsGroup, runtime: &mut Runtime) {
    let timing = &runtime.config.streams.timing;
    let timeout_ms = timing.session_timeout_ms(&group.id, &runtime.image());
    for member in group.members_mut() {
        member.resume_deadlines(timeout_ms, runtime);
    }
    // The endpoint epoch is not persisted and must differ from any that a member has seen, so derive it from the clock.
    group.data.transient.endpoints_epoch = match group.data.transient.endpoints_epoch {
        0 => runtime.now.wall_ms.wrapping_mul(64).rem_euclid(i32::MAX.into()) as i32,
        known => known,
    };
    bump_endpoints_epoch(group);
}

fn bump_epoch(group: &mut StreamsGroup, template: Epoch, runtime: &mut Runtime) {
    let number = epoch_after(group.epoch());
    group.set_epoch_record(Epoch { number, ..template });
    runtime.counters.events.streams_epochs.add(1);
}
