//! Derives the cluster time from the system clocks that the nodes report.
//!
//! Invariant: once agreed, the time runs on the monotonic clock, and moves in either direction only as far as a majority's clocks
//! have. So a minority changes nothing, even while other nodes are down.
//!
//! Wall clock times are kept as offsets from this node's monotonic clock.

use std::collections::{BTreeMap, BTreeSet};

/// How long a clock report stays valid. Nodes send one each second.
const REPORT_VALID_MS: u64 = 3_000;
/// The agreed time moves back only after a majority's clocks have been behind it for this long, because a delayed
/// report looks like a slow clock.
const SET_BACK_AFTER_MS: u64 = 5_000;
/// The first agreement needs a majority whose clocks differ by at most this. The slowest of them sets the time.
const MAX_SPREAD_MS: i64 = 60_000;
/// After startup, how long a node waits for all others before it accepts a time that too few have reported.
const STARTUP_WAIT_MS: u64 = 10_000;

/// A node's report of its clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) system_ms: i64,
    /// The cluster time, if a majority has confirmed it.
    pub(crate) agreed_ms: Option<i64>,
}

impl Report {
    pub(super) fn shifted(self, by_ms: i64) -> Self {
        Report {
            system_ms: self.system_ms.saturating_add(by_ms),
            agreed_ms: self.agreed_ms.map(|it| it.saturating_add(by_ms)),
        }
    }
}

/// The other nodes.
#[derive(Debug, Default, Clone)]
pub(crate) struct Members {
    /// Nodes that count towards a majority even while unreachable: the metadata voters and the unfenced brokers.
    pub(crate) active: BTreeSet<i32>,
    /// Whether any node, even a fenced one, is unreachable.
    pub(crate) has_unreachable: bool,
}

/// The time that a node is to use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClusterTime {
    Agreed(i64),
    /// No time is agreed. Holds the known clock that is furthest ahead, so that nothing stamped with it expires early.
    Unconfirmed(i64),
}

#[derive(Debug, Default)]
pub(super) struct Agreement {
    pub(super) members: Members,
    /// Each node's latest report and its arrival time.
    pub(super) reports: BTreeMap<i32, (Report, u64)>,
    pub(super) agreed: Option<i64>,
    /// Set while a majority's clocks are behind the agreed time: when that began, and the time to move back to, which
    /// is the highest upper bound seen since.
    behind: Option<(u64, i64)>,
    started_ms: Option<u64>,
    pub(super) has_waited: bool,
}

impl Agreement {
    /// `own` is this node's system clock.
    pub(super) fn update(&mut self, own: i64, now_ms: u64) -> ClusterTime {
        self.has_waited = now_ms >= *self.started_ms.get_or_insert(now_ms) + STARTUP_WAIT_MS;
        let fresh = self.reports.iter().filter(|(_, it)| now_ms < it.1 + REPORT_VALID_MS);
        let fresh: BTreeMap<_, _> = fresh.map(|(id, it)| (*id, it.0)).collect();
        let mut clocks: Vec<_> = fresh.values().map(|it| it.system_ms).chain([own]).collect();
        clocks.sort_unstable();
        let others: BTreeSet<_> = fresh.keys().chain(&self.members.active).collect();
        let nodes = others.len() + 1;
        let majority = nodes / 2 + 1;
        self.agreed = match nodes == 1 && !self.members.has_unreachable {
            true => None,
            false => self
                .agreed
                .or_else(|| fresh.values().filter_map(|it| it.agreed_ms).min()),
        };
        match clocks.len() >= majority.max(2) {
            true => self.adjust_agreed_time(clocks[clocks.len() - majority], clocks[majority - 1], now_ms),
            false => self.behind = None,
        }
        if let Some(agreed) = self.agreed {
            return ClusterTime::Agreed(agreed);
        }
        // This node alone is a majority. The result is not stored, so it holds only while no report contradicts it.
        let has_waited = !self.members.has_unreachable || self.has_waited;
        match has_waited && nodes == 1 {
            true => ClusterTime::Agreed(own),
            false => ClusterTime::Unconfirmed(clocks[clocks.len() - 1]),
        }
    }

    /// Moves the agreed time towards `earliest..=latest`. A majority's clocks are at or after `earliest`, and a
    /// majority's are at or before `latest`.
    fn adjust_agreed_time(&mut self, earliest: i64, latest: i64, now_ms: u64) {
        let (since_ms, allowed) = self.behind.take().unwrap_or((now_ms, latest));
        let allowed = allowed.max(latest);
        match self.agreed {
            None => self.agreed = (latest.saturating_sub(earliest) <= MAX_SPREAD_MS).then_some(earliest),
            Some(agreed) if agreed <= latest => self.agreed = Some(agreed.max(earliest)),
            Some(_) if now_ms >= since_ms + SET_BACK_AFTER_MS => self.agreed = Some(allowed),
            Some(_) => self.behind = Some((since_ms, allowed)),
        }
    }
}

#[cfg(test)]
mod tests;
