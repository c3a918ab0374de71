//! How far back a log is guaranteed to be uncompacted.
//!
//! The cleaner skips a segment that has a record younger than `min.compaction.lag.ms`, and all later ones. The replaced segments do not
//! show how far it has read, because a round may be running or may have been aborted. The bound is therefore derived from all lags that
//! the topic has had, which the metadata's history sums up.

use model::{AsOf, Result};
use node::metadata::image::ResourceType;

use super::TableAsOf;
use crate::store::unavailable;
use crate::table::Table;

const COMPACTION_LAG_SETTING: &str = "min.compaction.lag.ms";

impl TableAsOf {
    /// Rejects a point in time whose rows compaction may have removed.
    pub(super) fn check_retained(&self) -> Result<()> {
        let (table, topic) = (&self.table, &self.table.partition.topic);
        let lag_ms = table.compaction_lag_ms();
        if lag_ms <= 0 {
            return Err(AsOf::refusal(format!(
                "table {topic} keeps no history: set {COMPACTION_LAG_SETTING} on its topic to how far back you want to read"
            )));
        }
        let age_ms = table.node.clock().wall_ms().saturating_sub(self.valid_to_ms);
        if age_ms > lag_ms {
            return Err(AsOf::refusal(format!(
                "table {topic} keeps {lag_ms} ms of history ({COMPACTION_LAG_SETTING}), but that point is {age_ms} ms old: use a later one"
            )));
        }
        let is_cleaned = table.reader.segments().first().is_some_and(|it| it.cleaned().is_some());
        let begin = table.reader.first_uncleaned().max(table.reader.start_offset());
        match self.until < begin || is_cleaned && self.valid_to_ms < table.compactable_until_ms()? {
            true => Err(AsOf::refusal(format!(
                "table {topic} was compacted while its {COMPACTION_LAG_SETTING} was shorter, so that point may be incomplete: use a later one"
            ))),
            false => Ok(()),
        }
    }
}

impl Table {
    /// The topic's own compaction lag, or 0. A broker default does not count, because its earlier values are unknown.
    fn compaction_lag_ms(&self) -> i64 {
        let image = self.node.image();
        let own = image
            .overrides(ResourceType::Topic, &self.partition.topic)
            .get(COMPACTION_LAG_SETTING);
        own.map_or(0, |_| self.partition.settings().log.compaction.min_lag_ms)
    }

    /// The highest record timestamp that the cleaner may have reached under the topic's earlier values of
    /// `min.compaction.lag.ms`.
    fn compactable_until_ms(&self) -> Result<i64> {
        let history = self.node.metadata_history().map_err(unavailable)?;
        Ok(history.compactable_until_ms(self.partition.id.topic_id))
    }
}
