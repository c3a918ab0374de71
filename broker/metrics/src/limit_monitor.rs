//! Decides from periodic samples which limits are near or reached.

use std::collections::VecDeque;

use super::limits::{Effect, Limit, LimitCounters, Usage};

/// A rejection is reported for this many samples, and a report is logged once in as many.
const WINDOW_SAMPLES: usize = 20;
/// A limit that only delays is reported if it was reached in this many samples of the window.
const MIN_DELAYED_SAMPLES: usize = 15;
const NEAR_PERCENT: usize = 90;

/// A limit that is near or reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitReport {
    pub limit: Limit,
    pub usage: Option<Usage>,
    /// How often the limit was reached in the window; 0 if it is only near.
    pub reached: u64,
    /// Whether clients fail through no fault of their own.
    pub is_problem: bool,
    /// Whether the report is new, has become worse, or was last logged a window ago.
    pub is_due_for_log: bool,
}

/// The recent history of all limits.
#[derive(Debug)]
pub struct LimitMonitor(Vec<History>);

#[derive(Debug, Clone, Default)]
struct History {
    total: u64,
    /// How often the limit was reached in each sample of the window, newest first.
    counts: VecDeque<u64>,
    /// The severity of the last logged report, and the samples until it is logged again.
    logged: ((bool, bool), usize),
}

impl Default for LimitMonitor {
    fn default() -> Self {
        LimitMonitor(vec![History::default(); Limit::ALL.len()])
    }
}

impl LimitMonitor {
    /// Takes a sample. `usages` has the limits whose use is known.
    pub fn observe(&mut self, counters: &LimitCounters, usages: &[Usage]) -> Vec<LimitReport> {
        let observe = |(&limit, history): (&Limit, &mut History)| {
            let usage = usages.iter().find(|it| it.limit == limit);
            history.observe(limit, counters.get(limit), usage.copied())
        };
        Limit::ALL.iter().zip(&mut self.0).filter_map(observe).collect()
    }
}

impl History {
    fn observe(&mut self, limit: Limit, total: u64, usage: Option<Usage>) -> Option<LimitReport> {
        self.counts
            .push_front(total - std::mem::replace(&mut self.total, total));
        self.counts.truncate(WINDOW_SAMPLES);
        self.logged.1 = self.logged.1.saturating_sub(1);
        let is_sustained = self.counts.iter().filter(|count| **count > 0).count() >= MIN_DELAYED_SAMPLES;
        let reached = match limit.effect() {
            Effect::Reclaims => 0,
            Effect::Delays if !is_sustained => 0,
            _ => self.counts.iter().sum(),
        };
        let is_near = usage.map(|it| it.used > 0 && it.used.saturating_mul(100) >= it.max.saturating_mul(NEAR_PERCENT));
        if reached == 0 && is_near != Some(true) {
            return None;
        }
        // Far from the limit, a rejected request has asked for too much at once.
        let is_problem = reached > 0 && limit.effect() == Effect::Exhausts && is_near != Some(false);
        let severity = (is_problem, reached > 0);
        let is_due_for_log = self.logged.1 == 0 || severity > self.logged.0;
        if is_due_for_log {
            self.logged = (severity, WINDOW_SAMPLES);
        }
        Some(LimitReport {
            limit,
            usage,
            reached,
            is_problem,
            is_due_for_log,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhausted_resource_is_a_warning_and_then_a_problem() {
        let (counters, mut monitor, limit) = (LimitCounters::default(), LimitMonitor::default(), Limit::MaxGroups);
        let mut observe = |used| {
            let report = monitor.observe(&counters, &[Usage { limit, used, max: 100 }]).pop();
            report.map(|it| (it.reached, it.is_problem, it.is_due_for_log))
        };
        assert_eq!(observe(89), None);
        assert_eq!(observe(90), Some((0, false, true)));
        assert_eq!(observe(100), Some((0, false, false)));
        counters.reached(limit);
        assert_eq!(observe(100), Some((1, true, true)));
        for _ in 1..WINDOW_SAMPLES {
            assert_eq!(observe(10), Some((1, false, false)));
        }
        assert_eq!(observe(10), None);
    }

    #[test]
    fn rejections_are_reported_at_once_and_delays_only_if_they_last() {
        let (counters, mut monitor) = (LimitCounters::default(), LimitMonitor::default());
        for sample in 1..=MIN_DELAYED_SAMPLES {
            Limit::ALL.iter().for_each(|limit| counters.reached(*limit));
            let reported = Vec::from_iter(monitor.observe(&counters, &[]).iter().map(|it| it.limit));
            assert!(reported.contains(&Limit::MaxRequestBytes) && !reported.contains(&Limit::ConnectionsMaxIdleMs));
            assert_eq!(reported.contains(&Limit::MaxColdReads), sample == MIN_DELAYED_SAMPLES);
        }
    }
}
