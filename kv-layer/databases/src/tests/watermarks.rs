use std::time::Duration;

use proptest::prelude::*;

use crate::value::Cell;
use crate::{PollRange, Watermark, Watermarks};

const OVERLAP_MS: u64 = 5000;

proptest! {
    /// Rows get whole-second timestamps and commit within the overlap. Polls happen at random times, and some fail.
    #[test]
    fn polling_never_misses_late_commits(
        rows in prop::collection::vec((0..30_000u64, 0..=OVERLAP_MS), 1..20),
        polls in prop::collection::vec((1..4000u64, prop::bool::weighted(0.8)), 0..30),
    ) {
        let (mut marks, mut now) = (Watermarks::new(Duration::from_millis(OVERLAP_MS)), 0);
        let mut are_read = vec![false; rows.len()];
        let stamp = |at: usize| (rows[at].0 / 1000) as i64;
        for (pause, succeeds) in polls.into_iter().chain([(50_000, true); 2]) {
            now += pause;
            let time = Duration::from_millis(now);
            let visible = (0..rows.len()).filter(|at| rows[*at].0 + rows[*at].1 <= now);
            let least = match marks.reach(time) {
                _ if !succeeds => continue,
                PollRange::All => 0,
                PollRange::From(mark) => mark.0.as_int(),
                PollRange::After(mark) => mark.0.as_int() + 1,
            };
            visible.clone().for_each(|at| are_read[at] |= stamp(at) >= least);
            marks.polled(time, time, visible.map(stamp).max().map(|it| Watermark(Cell::Int(it))));
        }
        prop_assert!(are_read.iter().all(|it| *it), "{are_read:?}");
        // Eventually, polls stop rereading old rows.
        let highest = (0..rows.len()).map(stamp).max().unwrap();
        prop_assert_eq!(marks.reach(Duration::from_millis(now)), PollRange::After(Watermark(Cell::Int(highest))));
    }
}
