//! Session and rebalance deadlines of group members.
//!
//! Invariant: a member has one timer, which fires at or before its earliest deadline. Extending a deadline does not
//! reschedule the timer, so a heartbeat does not touch the timer queue.

use std::sync::Arc;

use crate::group::runtime::{Runtime, non_negative_ms};
use crate::group::timers::{Timer, TimerKey};

/// What a member must do before a deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeadlineKind {
    /// Send any request that keeps the session alive.
    Heartbeat,
    /// Acknowledge the revocation of partitions.
    Revoke,
    /// Send JoinGroup (classic members only).
    Join,
    /// Send SyncGroup (classic members only).
    Sync,
}

const DEADLINE_KINDS: [DeadlineKind; 4] = [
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
    due_ms: [Option<u64>; DEADLINE_KINDS.len()],
    timer: Option<(u64, TimerKey)>,
}

impl Deadlines {
    pub(crate) fn new(group: &Arc<str>, member: &Arc<str>) -> Self {
        Self {
            group: Arc::clone(group),
            member: Arc::clone(member),
            due_ms: [None; DEADLINE_KINDS.len()],
            timer: None,
        }
    }

    /// Sets a deadline `within_ms` from now.
    pub(crate) fn set(&mut self, kind: DeadlineKind, within_ms: i32, runtime: &mut Runtime) {
        let due_ms = runtime.now.monotonic_ms.saturating_add(non_negative_ms(within_ms));
        self.due_ms[kind as usize] = Some(due_ms);
        self.arm_timer(due_ms, runtime);
    }

    /// Like `set`, but keeps an existing deadline.
    pub(crate) fn set_if_absent(&mut self, kind: DeadlineKind, within_ms: i32, runtime: &mut Runtime) {
        if self.due_ms[kind as usize].is_none() {
            self.set(kind, within_ms, runtime);
        }
    }

    pub(crate) fn clear(&mut self, kind: DeadlineKind) {
        self.due_ms[kind as usize] = None;
    }

    /// Called when the timer fires. Logs and returns true if a deadline has passed; otherwise reschedules the timer.
    pub(crate) fn check_expired(&mut self, runtime: &mut Runtime) -> bool {
        self.timer = None;
        let set = DEADLINE_KINDS
            .iter()
            .filter_map(|&kind| Some((self.due_ms[kind as usize]?, kind)));
        let Some((due_ms, kind)) = set.min_by_key(|(due_ms, _)| *due_ms) else {
            return false;
        };
        if due_ms > runtime.now.monotonic_ms {
            self.arm_timer(due_ms, runtime);
            return false;
        }
        tracing::info!(group = &*self.group, member = &*self.member, missed = ?kind, "member timed out");
        true
    }

    /// Cancels the member's timer.
    pub(crate) fn cancel(&mut self, runtime: &mut Runtime) {
        runtime.timers.cancel(self.timer.take().map(|(_, key)| key));
    }

    fn arm_timer(&mut self, due_ms: u64, runtime: &mut Runtime) {
        if self.timer.is_some_and(|(fires_ms, _)| fires_ms <= due_ms) {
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
