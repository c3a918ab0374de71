//! Rebalances of a classic group (Kafka: `prepareRebalance`, `completeClassicGroupJoin`, `expirePendingSync`).
//!
//! Join phase: a member that does not rejoin within the rebalance timeout is removed (a static member stays until its
//! session expires). Sync phase: a member that does not send SyncGroup within the rebalance timeout is removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::join::{join_response, reject};
use super::member::Member;
use super::{ClassicGroup, State, heartbeat, sync};
use crate::group::appends::{AppendId, Change, Completion};
use crate::group::config::MIN_REBALANCE_RETRY_MS;
use crate::group::runtime::{Response, Runtime};
use crate::group::timers::ClassicTimer;

/// Starts a rebalance, or completes the current join phase if all members have joined. If the group became empty,
/// returns the append that stores it.
pub(crate) fn prepare_or_complete(group: &mut ClassicGroup, runtime: &mut Runtime, reason: &str) -> Option<AppendId> {
    if group.state() == State::PreparingRebalance {
        maybe_complete_join(group, runtime)
    } else {
        prepare(group, runtime, reason)
    }
}

/// Starts a rebalance. The group must not be in PreparingRebalance.
pub(crate) fn prepare(group: &mut ClassicGroup, runtime: &mut Runtime, reason: &str) -> Option<AppendId> {
    if group.state() == State::CompletingRebalance {
        sync::fail_syncs(group, runtime, ResponseError::RebalanceInProgress);
    }
    group.pending_syncs.clear();
    group.assignment_append = None;
    runtime.timers.cancel(group.sync_timer.take());
    if !group.store_failed {
        tracing::info!(
            group = &*group.id,
            generation = group.generation,
            reason,
            "preparing to rebalance"
        );
    }

    let is_initial = group.state() == State::Empty;
    group.transition(State::PreparingRebalance, runtime.now.wall_ms);
    if is_initial {
        let delay_ms = runtime.config.initial_rebalance_delay_ms;
        let remaining_ms = group.rebalance_timeout_ms().saturating_sub(delay_ms);
        group.new_member_added = false;
        schedule_initial_delay(group, runtime, delay_ms, remaining_ms);
        None
    } else if group.all_joined() {
        complete_join(group, runtime)
    } else {
        let timeout_ms = group.rebalance_timeout_ms();
        schedule_join_phase(group, runtime, timeout_ms);
        None
    }
}

/// Completes the join phase if all members have joined. The initial rebalance always waits for its full delay.
pub(crate) fn maybe_complete_join(group: &mut ClassicGroup, runtime: &mut Runtime) -> Option<AppendId> {
    let is_complete = group.state() == State::PreparingRebalance && !group.is_initial_rebalance() && group.all_joined();
    if is_complete {
        complete_join(group, runtime)
    } else {
        None
    }
}

/// Completes the join phase with the members that have joined. If the group became empty, returns the append that
/// stores it.
pub(crate) fn complete_join(group: &mut ClassicGroup, runtime: &mut Runtime) -> Option<AppendId> {
    runtime.timers.cancel(group.join_timer.take());
    if group.state() != State::PreparingRebalance {
        return None;
    }
    let absent = |member: &&Member| member.awaiting_join.is_none() && !member.is_static();
    let absent: Vec<Arc<str>> = group
        .members()
        .filter(absent)
        .map(|member| Arc::clone(&member.id))
        .collect();
    for member_id in &absent {
        remove_member(group, runtime, member_id);
    }
    if !group.elect_joined_leader() && group.size() > 0 {
        // Only static members remain and none has rejoined: wait until one does or their sessions expire.
        let timeout_ms = group.rebalance_timeout_ms().max(MIN_REBALANCE_RETRY_MS);
        schedule_join_phase(group, runtime, timeout_ms);
        return None;
    }
    group.begin_generation(runtime.now.wall_ms);
    if !group.store_failed {
        tracing::info!(
            group = &*group.id,
            generation = group.generation,
            members = group.size(),
            removed = absent.len(),
            "new generation"
        );
    }
    if group.state() == State::Empty {
        return Some(store_group_metadata(
            group,
            runtime,
            &BTreeMap::new(),
            Completion::Nothing,
        ));
    }
    for member_id in group.member_ids() {
        let response = join_response(group, &member_id, group.is_leader(&member_id));
        if let Some(token) = group.set_awaiting_join(&member_id, None) {
            runtime.respond(token, Response::JoinGroup(response));
        }
        if let Some(member) = group.member_mut(&member_id) {
            member.is_new = false;
        }
        heartbeat::renew_session(group, runtime, &member_id);
        group.pending_syncs.insert(member_id);
    }
    let timer = ClassicTimer::SyncPhase(group.generation).of(&group.id);
    group.sync_timer = Some(runtime.schedule(group.rebalance_timeout_ms(), timer));
    None
}

/// Stores the group with this assignment.
pub(crate) fn store_group_metadata(
    group: &ClassicGroup,
    runtime: &mut Runtime,
    assignment: &BTreeMap<Arc<str>, bytes::Bytes>,
    completion: Completion,
) -> AppendId {
    let value = Some(group.to_metadata(assignment).encode());
    let group = Arc::clone(&group.id);
    runtime.append(vec![Change::Metadata { group, value }], completion, Vec::new())
}

pub(crate) fn on_timer(group: &mut ClassicGroup, runtime: &mut Runtime, timer: ClassicTimer) {
    match timer {
        ClassicTimer::Session(member_id) => heartbeat::session_expired(group, runtime, &member_id),
        ClassicTimer::InitialDelay { delay_ms, remaining_ms } => {
            initial_delay_passed(group, runtime, delay_ms, remaining_ms)
        }
        ClassicTimer::JoinPhase => _ = complete_join(group, runtime),
        ClassicTimer::SyncPhase(generation) => sync_phase_expired(group, runtime, generation),
    }
}

/// Extends the initial rebalance delay while new members keep joining, up to the rebalance timeout; then completes the
/// join phase.
fn initial_delay_passed(group: &mut ClassicGroup, runtime: &mut Runtime, delay_ms: u64, remaining_ms: u64) {
    group.join_timer = None;
    if group.new_member_added && remaining_ms > 0 {
        group.new_member_added = false;
        let next_delay_ms = runtime.config.initial_rebalance_delay_ms.min(remaining_ms);
        let next_remaining_ms = remaining_ms.saturating_sub(delay_ms);
        schedule_initial_delay(group, runtime, next_delay_ms, next_remaining_ms);
    } else {
        complete_join(group, runtime);
    }
}

/// Removes the members that did not send SyncGroup in time, and starts a rebalance.
fn sync_phase_expired(group: &mut ClassicGroup, runtime: &mut Runtime, generation: i32) {
    group.sync_timer = None;
    let is_running = matches!(group.state(), State::CompletingRebalance | State::Stable);
    if !is_running || generation != group.generation || group.pending_syncs.is_empty() {
        return;
    }
    for member_id in std::mem::take(&mut group.pending_syncs) {
        remove_member(group, runtime, &member_id);
    }
    prepare(group, runtime, "members did not sync in time");
}

/// Removes a member or a pending member id. Its pending requests get UNKNOWN_MEMBER_ID, so that a live client rejoins.
/// The caller decides whether to rebalance.
pub(crate) fn remove_member(group: &mut ClassicGroup, runtime: &mut Runtime, member_id: &str) {
    let pending = group.pending_joins.remove(member_id);
    runtime.timers.cancel(pending.map(|pending| pending.timer));
    let Some(member) = group.remove(member_id) else { return };
    runtime.timers.cancel(member.session_timer);
    if let Some(token) = member.awaiting_join {
        reject(runtime, token, "", ResponseError::UnknownMemberId);
    }
    if let Some(token) = member.awaiting_sync {
        sync::reject(runtime, token, ResponseError::UnknownMemberId);
    }
}

/// Starts all sessions of a loaded or downgraded group, and a rebalance if one is needed.
pub(crate) fn resume_group(group: &mut ClassicGroup, runtime: &mut Runtime, reason: Option<&str>) {
    for member_id in group.member_ids() {
        heartbeat::renew_session(group, runtime, &member_id);
    }
    // If the limit was lowered, the last members to rejoin will be rejected.
    let reason = reason
        .or((group.size() > runtime.config.max_size).then_some("the loaded group exceeds group.max.size"))
        .or(group
            .stored_mid_rebalance
            .then_some("the group was stored with a rebalance pending"));
    if let Some(reason) = reason.filter(|_| group.state() == State::Stable) {
        prepare(group, runtime, reason);
    }
}

/// Cancels the group's timers and fails its pending requests with `error`, before the group is dropped.
pub(crate) fn shut_down(group: &mut ClassicGroup, runtime: &mut Runtime, error: ResponseError) {
    for member in group.members() {
        runtime.timers.cancel(member.session_timer);
        if let Some(token) = member.awaiting_join {
            reject(runtime, token, &member.id, error);
        }
        if let Some(token) = member.awaiting_sync {
            sync::reject(runtime, token, error);
        }
    }
    let pending = group.pending_joins.values().map(|pending| Some(pending.timer));
    for timer in pending.chain([group.join_timer, group.sync_timer]) {
        runtime.timers.cancel(timer);
    }
}

pub(crate) fn restart_session(group: &mut ClassicGroup, runtime: &mut Runtime, member_id: &str, timeout_ms: u64) {
    let group_id = Arc::clone(&group.id);
    let Some(member) = group.member_mut(member_id) else {
        return;
    };
    runtime.timers.cancel(member.session_timer.take());
    let timer = ClassicTimer::Session(Arc::clone(&member.id)).of(&group_id);
    member.session_timer = Some(runtime.schedule(timeout_ms, timer));
}

fn schedule_initial_delay(group: &mut ClassicGroup, runtime: &mut Runtime, delay_ms: u64, remaining_ms: u64) {
    let timer = ClassicTimer::InitialDelay { delay_ms, remaining_ms }.of(&group.id);
    runtime.timers.cancel(group.join_timer.take());
    group.join_timer = Some(runtime.schedule(delay_ms, timer));
}

fn schedule_join_phase(group: &mut ClassicGroup, runtime: &mut Runtime, timeout_ms: u64) {
    let timer = ClassicTimer::JoinPhase.of(&group.id);
    runtime.timers.cancel(group.join_timer.take());
    group.join_timer = Some(runtime.schedule(timeout_ms, timer));
}
