//! Keys whose latest record is not a row: counted by reason and logged, so that a table never hides data silently.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::SkipReason;

use super::Table;

/// The least time between two warnings about one partition.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Rate-limits a partition's warnings about skipped keys: the time and the counts of the last check.
#[derive(Default)]
pub(crate) struct SkipLog {
    checked: Option<Instant>,
    counts: BTreeMap<SkipReason, u64>,
}

impl Table {
    /// Logs a warning for each reason whose count has grown.
    pub(crate) fn log_skipped(&self) {
        let mut log = self.skip_log.lock();
        if log.checked.is_some_and(|checked| checked.elapsed() < LOG_INTERVAL) {
            return;
        }
        let counts = self.keydir.skipped_counts_by_reason();
        for (reason, &keys) in &counts {
            if log.counts.get(reason).is_none_or(|before| keys > *before) {
                let (problem, fix) = (reason.problem(), reason.fix(self.layout.key_partitioner()));
                tracing::warn!(partition = %self.partition, reason = reason.name(), keys, "table skips records ({problem}): {fix}");
            }
        }
        (log.checked, log.counts) = (Some(Instant::now()), counts);
    }
}
