//! Consumer group lag over the last hour. No I/O.
//!
//! Lag is stored per group and topic, because each caller sees the sum over only the topics that it may describe.

use std::collections::{BTreeMap, VecDeque};

/// Minimum interval between retained points.
pub(super) const SAMPLE_INTERVAL_MS: i64 = 10_000;
pub(super) const RETENTION_MS: i64 = 3_600_000;
/// Maximum (group, topic) pairs with a history. Each takes about 10 KiB.
const MAX_SERIES: usize = 5_000;

/// A timestamp and the lag at that time, if known.
pub(super) type LagSample = (i64, Option<i64>);

/// Lag points by group and topic, oldest first. Each sample adds a point with the same timestamp to every series.
#[derive(Debug, Default)]
pub(super) struct LagHistory {
    series: BTreeMap<String, BTreeMap<String, VecDeque<LagSample>>>,
    /// Timestamp of the last sample that stays in the history. A sample taken since then is temporary: the next sample
    /// replaces it.
    last_retained: Option<i64>,
}

impl LagHistory {
    /// Records the lag per group and topic. Drops series that are not in `lags`.
    pub(super) fn record<'a>(&mut self, now: i64, lags: impl Iterator<Item = (&'a str, &'a str, Option<i64>)>) {
        let mut previous = std::mem::take(&mut self.series);
        // Also drops points in the future, in case the clock went backwards.
        let retained = now - RETENTION_MS + 1..=self.last_retained.unwrap_or(now).min(now - 1);
        for (group, topic, lag) in lags.take(MAX_SERIES) {
            let points = previous.get_mut(group).and_then(|topics| topics.remove(topic));
            let mut points = points.unwrap_or_default();
            points.retain(|(time, _)| retained.contains(time));
            points.push_back((now, lag));
            let topics = self.series.entry(group.to_owned()).or_default();
            topics.insert(topic.to_owned(), points);
        }
        if self
            .last_retained
            .is_none_or(|last| !(last..last + SAMPLE_INTERVAL_MS).contains(&now))
        {
            self.last_retained = Some(now);
        }
    }

    /// A group's lag over time, summed over the selected topics. A sum is `None` if any topic's lag is unknown.
    pub(super) fn group_lag(&self, group: &str, includes: impl Fn(&str) -> bool) -> Vec<LagSample> {
        let mut sums = BTreeMap::new();
        let topics = self.series.get(group).into_iter().flatten();
        for (time, lag) in topics
            .filter(|(topic, _)| includes(topic))
            .flat_map(|(_, points)| points)
        {
            let sum: &mut Option<i64> = sums.entry(*time).or_insert(Some(0));
            *sum = sum.zip(*lag).map(|(sum, lag)| sum.saturating_add(lag));
        }
        sums.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_one_downsampled_hour_plus_newest_point() {
        let mut history = LagHistory::default();
        for now in (0..=2 * RETENTION_MS + 3_000).step_by(1_000) {
            history.record(now, [("g", "t", Some(now))].into_iter());
        }
        let points = history.group_lag("g", |_| true);
        assert_eq!(points.len() as i64, RETENTION_MS / SAMPLE_INTERVAL_MS + 1);
        assert_eq!(points[0].0, RETENTION_MS + SAMPLE_INTERVAL_MS);
        assert_eq!(points.last().unwrap().1, Some(2 * RETENTION_MS + 3_000));
    }

    #[test]
    fn sums_selected_topics_and_propagates_unknown_lag() {
        let mut history = LagHistory::default();
        history.record(0, [("g", "a", Some(1)), ("g", "b", Some(10))].into_iter());
        history.record(1, [("g", "a", Some(2)), ("g", "b", None)].into_iter());
        assert_eq!(history.group_lag("g", |_| true), [(0, Some(11)), (1, None)]);
        assert_eq!(
            history.group_lag("g", |topic| topic == "a"),
            [(0, Some(1)), (1, Some(2))]
        );
    }

    #[test]
    fn drops_absent_groups_and_limits_series_count() {
        let mut history = LagHistory::default();
        history.record(0, [("gone", "t", Some(1))].into_iter());
        let names: Vec<_> = (0..2 * MAX_SERIES).map(|it| it.to_string()).collect();
        history.record(
            SAMPLE_INTERVAL_MS,
            names.iter().map(|name| (name.as_str(), "t", Some(1))),
        );
        assert_eq!(history.series.len(), MAX_SERIES);
        assert_eq!(history.group_lag("gone", |_| true), []);
    }

    #[test]
    fn drops_future_points_after_clock_goes_backwards() {
        let mut history = LagHistory::default();
        for now in [0, 5 * SAMPLE_INTERVAL_MS, SAMPLE_INTERVAL_MS, 2 * SAMPLE_INTERVAL_MS] {
            history.record(now, [("g", "t", Some(1))].into_iter());
        }
        let times: Vec<_> = history.group_lag("g", |_| true).iter().map(|it| it.0).collect();
        assert_eq!(times, [0, SAMPLE_INTERVAL_MS, 2 * SAMPLE_INTERVAL_MS]);
    }
}
