//! What a member has to do in time.
//!
//! Invariant: a member has one timer, which fires at or before the first of its deadlines. A deadline that is put off
//! leaves the timer alone, so a heartbeat does not touch the queue of timers.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::group::runtime::Runtime;
use crate::group::timers::{Timer, TimerKey};

const LOG_TARGET: &str = "broker::group::assigned::deadlines";

/// What a member must do before a deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeadlineKind {
    /// Any sign of life.
    Heartbeat,
    /// That it gives up partitions.
    Revoke,
    /// Of a classic member: its JoinGroup.
    Join,
    /// Of a classic member: its SyncGroup.
    Sync,
}

const DUTIES: [DeadlineKind; 4] = [
    DeadlineKind::Heartbeat,
    DeadlineKind::Revoke,
    DeadlineKind::Join,
    DeadlineKind::Sync,
];

/// The deadlines of one member, on the monotonic clock.
#[derive(Debug)]
pub(crate) struct Deadlines {
    group: Arc<str>,
    member: Arc<str>,
    due_ms: [Option<u64>; DUTIES.len()],
    timer: Option<(u64, TimerKey)>,
}

impl Deadlines {
    /// None yet.
    pub(crate) fn new(group: &Arc<str>, member: &Arc<str>) -> Self {
        Self {
            group: Arc::clone(group),
            member: Arc::clone(member),
            due_ms: [None; DUTIES.len()],
            timer: None,
        }
    }

    /// The member has so long from now.
    pub(crate) fn set(&mut self, duty: DeadlineKind, within_ms: u64, runtime: &mut Runtime) {
        let due_ms = runtime.now.monotonic_ms.saturating_add(within_ms);
        self.due_ms[duty as usize] = Some(due_ms);
        self.ring_by(due_ms, runtime);
    }

    /// The same, unless it has been given a time already.
    pub(crate) fn set_once(&mut self, duty: DeadlineKind, within_ms: u64, runtime: &mut Runtime) {
        if self.due_ms[duty as usize].is_none() {
            self.set(duty, within_ms, runtime);
        }
    }

    /// It is done, or not needed any more.
    pub(crate) fn clear(&mut self, duty: DeadlineKind) {
        self.due_ms[duty as usize] = None;
    }

    /// The timer has fired: whether the member has failed to do something, which is logged. Where not, the timer is set again.
    pub(crate) fn has_missed_one(&mut self, runtime: &mut Runtime) -> bool {
        self.timer = None;
        let set = DUTIES
            .iter()
            .filter_map(|&duty| Some((self.due_ms[duty as usize]?, duty)));
        let Some((due_ms, duty)) = set.min_by_key(|(due_ms, _)| *due_ms) else {
            return false;
        };
        if due_ms > runtime.now.monotonic_ms {
            self.ring_by(due_ms, runtime);
            return false;
        }
        tracing::info!(target: LOG_TARGET, group = &*self.group, member = &*self.member, missed = ?duty, "member timed out");
        true
    }

    /// The member is gone.
    pub(crate) fn cancel(&mut self, runtime: &mut Runtime) {
        runtime.timers.cancel(self.timer.take().map(|(_, key)| key));
    }

    fn ring_by(&mut self, due_ms: u64, runtime: &mut Runtime) {
        if self.timer.is_some_and(|(rings_ms, _)| rings_ms <= due_ms) {
            return;
        }
        self.cancel(runtime);
        let timer = Timer::Member {
            group: Arc::clone(&self.group),
            member: Arc::clone(&self.member),
        };
        self.timer = Some((due_ms, runtime.timers.schedule(due_ms, timer)));
    }
}

/// A group was made anew: those of its members that it had `before`, too, go on with the time that they had.
pub(crate) fn take_over<M>(
    members: &mut BTreeMap<Arc<str>, M>,
    before: &mut BTreeMap<Arc<str>, M>,
    deadlines: fn(&mut M) -> &mut Deadlines,
) {
    for (id, member) in members {
        if let Some(before) = before.get_mut(id) {
            std::mem::swap(deadlines(member), deadlines(before));
        }
    }
}
