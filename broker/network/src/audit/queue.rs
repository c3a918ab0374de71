//! The lines that wait to be written, and how many of each kind are taken. Pure.

use std::collections::VecDeque;
use std::sync::Arc;

/// Bytes that are written at once, about: less than a topic takes as one batch.
const BATCH_BYTES: usize = 256 << 10;
/// The least time between two tellings of what was left out.
const TOLD_EACH_MS: u64 = 1_000;
/// What a line costs of a lane's credit, which grows by the rate each millisecond.
const COST: u64 = 1_000;

/// Lines that share a rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An admin's act that was done.
    Act,
    /// Offsets that were set from outside a group. Consumers that choose their own partitions do so, too, and all the time.
    Commit,
    /// An act that has failed.
    Failure,
    /// An act of which it is not known.
    Unfinished,
    /// What the rules have refused.
    Refusal,
    /// A login that was refused.
    Login,
}

impl Kind {
    /// Each.
    pub const ALL: [Kind; 6] = [
        Kind::Act,
        Kind::Commit,
        Kind::Failure,
        Kind::Unfinished,
        Kind::Refusal,
        Kind::Login,
    ];

    /// As counts name it.
    pub fn name(self) -> &'static str {
        ["act", "commit", "failure", "unfinished", "refusal", "login"][self as usize]
    }

    /// As its lines name it.
    pub(super) fn event(self) -> &'static str {
        match self {
            Kind::Act | Kind::Commit | Kind::Failure | Kind::Unfinished => "act",
            Kind::Refusal => "refused",
            Kind::Login => "login_refused",
        }
    }

    /// So many may come at once, and so many may wait. One request makes at most 10,000 records of the metadata.
    pub(super) fn room(self) -> u64 {
        if self == Kind::Act { 10_000 } else { 1_000 }
    }
}

#[derive(Debug, Default)]
struct Lane {
    /// How much of its credit was used, at that time.
    used: u64,
    at_ms: u64,
    waiting: u64,
    all: u64,
    left_out: u64,
    /// How many of those are told.
    told: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Queue {
    lines_per_second: u64,
    lanes: [Lane; Kind::ALL.len()],
    /// Those without a kind tell what was left out.
    lines: VecDeque<(Option<Kind>, Arc<str>)>,
    /// How many such ones wait.
    tellings: usize,
    tell_from_ms: u64,
    pub(super) failures: u64,
}

impl Queue {
    pub(super) fn new(lines_per_second: u64) -> Self {
        Queue {
            lines_per_second,
            ..Queue::default()
        }
    }

    /// Counts an event, and says whether it gets a line. That has to be pushed then.
    pub(super) fn admits(&mut self, kind: Kind, now_ms: u64) -> bool {
        let lane = &mut self.lanes[kind as usize];
        let earned = now_ms.saturating_sub(lane.at_ms).saturating_mul(self.lines_per_second);
        (lane.used, lane.at_ms) = (lane.used.saturating_sub(earned), lane.at_ms.max(now_ms));
        lane.all += 1;
        if lane.used + COST > kind.room() * COST || lane.waiting >= kind.room() {
            lane.left_out += 1;
            return false;
        }
        lane.used += COST;
        lane.waiting += 1;
        true
    }

    pub(super) fn push(&mut self, kind: Option<Kind>, line: Arc<str>) {
        self.tellings += usize::from(kind.is_none());
        self.lines.push_back((kind, line));
    }

    /// How many were left out since that was last told. Nothing while that still waits, unless it has to be `at_once`.
    pub(super) fn take_left_out(&mut self, now_ms: u64, at_once: bool) -> Vec<(Kind, u64)> {
        if !at_once && (self.tellings > 0 || now_ms < self.tell_from_ms) {
            return Vec::new();
        }
        self.tell_from_ms = now_ms + TOLD_EACH_MS;
        let untold = |lane: &mut Lane| lane.left_out - std::mem::replace(&mut lane.told, lane.left_out);
        let counts = Kind::ALL.into_iter().zip(self.lanes.iter_mut().map(untold));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    pub(super) fn oldest(&self) -> Vec<Arc<str>> {
        let mut bytes = 0;
        let fitting = self.lines.iter().take_while(|(_, line)| {
            let has_room = bytes < BATCH_BYTES;
            bytes += line.len();
            has_room
        });
        fitting.map(|(_, line)| line.clone()).collect()
    }

    pub(super) fn remove(&mut self, count: usize) {
        for (kind, _) in self.lines.drain(..count.min(self.lines.len())) {
            match kind {
                Some(kind) => self.lanes[kind as usize].waiting -= 1,
                None => self.tellings -= 1,
            }
        }
    }

    /// The events of a kind, and how many of them were left out.
    pub(super) fn counts(&self, kind: Kind) -> (u64, u64) {
        let lane = &self.lanes[kind as usize];
        (lane.all, lane.left_out)
    }
}
