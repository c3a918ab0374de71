//! How far groups were behind in the last hour. Pure.
//!
//! It is kept by group and topic, for a visitor is shown the sum of those topics that they may see.

use std::collections::{BTreeMap, VecDeque};

/// Between two points that stay.
pub(super) const STEP_MS: i64 = 10_000;
/// So long points stay.
pub(super) const SPAN_MS: i64 = 3_600_000;
/// Pairs of group and topic that have a history, of some 10 KiB each.
const MAX_SERIES: usize = 5_000;

/// A time, and the lag then, if it was known.
pub(super) type Point = (i64, Option<i64>);

/// The points of each group's topics, the oldest first. Those of one time are in all series that there were then.
#[derive(Debug, Default)]
pub(super) struct History {
    series: BTreeMap<String, BTreeMap<String, VecDeque<Point>>>,
    /// The time of the last points that stay. Newer ones are replaced by the next.
    settled: Option<i64>,
}

impl History {
    /// Notes the lag of each group in each topic. What is not among them is forgotten.
    pub(super) fn note<'a>(&mut self, now: i64, lags: impl Iterator<Item = (&'a str, &'a str, Option<i64>)>) {
        let mut before = std::mem::take(&mut self.series);
        // A clock that was set back leaves nothing that lies ahead.
        let stays = now - SPAN_MS + 1..=self.settled.unwrap_or(now).min(now - 1);
        for (group, topic, lag) in lags.take(MAX_SERIES) {
            let points = before.get_mut(group).and_then(|topics| topics.remove(topic));
            let mut points = points.unwrap_or_default();
            points.retain(|(time, _)| stays.contains(time));
            points.push_back((now, lag));
            let topics = self.series.entry(group.to_owned()).or_default();
            topics.insert(topic.to_owned(), points);
        }
        if self
            .settled
            .is_none_or(|settled| !(settled..settled + STEP_MS).contains(&now))
        {
            self.settled = Some(now);
        }
    }

    /// The sums over some topics of a group. One is unknown if a part of it is.
    pub(super) fn of(&self, group: &str, counts: impl Fn(&str) -> bool) -> Vec<Point> {
        let mut sums = BTreeMap::new();
        let topics = self.series.get(group).into_iter().flatten();
        for (time, lag) in topics.filter(|(topic, _)| counts(topic)).flat_map(|(_, points)| points) {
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
    fn however_often_it_is_told_an_hour_stays_and_the_newest() {
        let mut history = History::default();
        for now in (0..=2 * SPAN_MS + 3_000).step_by(1_000) {
            history.note(now, [("g", "t", Some(now))].into_iter());
        }
        let points = history.of("g", |_| true);
        assert_eq!(points.len() as i64, SPAN_MS / STEP_MS + 1);
        assert_eq!(points[0].0, SPAN_MS + STEP_MS);
        assert_eq!(points.last().unwrap().1, Some(2 * SPAN_MS + 3_000));
    }

    #[test]
    fn a_sum_has_the_topics_that_count_and_is_unknown_with_one_of_them() {
        let mut history = History::default();
        history.note(0, [("g", "a", Some(1)), ("g", "b", Some(10))].into_iter());
        history.note(1, [("g", "a", Some(2)), ("g", "b", None)].into_iter());
        assert_eq!(history.of("g", |_| true), [(0, Some(11)), (1, None)]);
        assert_eq!(history.of("g", |topic| topic == "a"), [(0, Some(1)), (1, Some(2))]);
    }

    #[test]
    fn what_is_gone_is_forgotten_and_series_are_bounded() {
        let mut history = History::default();
        history.note(0, [("gone", "t", Some(1))].into_iter());
        let names: Vec<_> = (0..2 * MAX_SERIES).map(|it| it.to_string()).collect();
        history.note(STEP_MS, names.iter().map(|name| (name.as_str(), "t", Some(1))));
        assert_eq!(history.series.len(), MAX_SERIES);
        assert_eq!(history.of("gone", |_| true), []);
    }

    #[test]
    fn a_clock_that_is_set_back_leaves_no_future() {
        let mut history = History::default();
        for now in [0, 5 * STEP_MS, STEP_MS, 2 * STEP_MS] {
            history.note(now, [("g", "t", Some(1))].into_iter());
        }
        let times: Vec<_> = history.of("g", |_| true).iter().map(|it| it.0).collect();
        assert_eq!(times, [0, STEP_MS, 2 * STEP_MS]);
    }
}
