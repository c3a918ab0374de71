//! How far back a log is guaranteed to be uncompacted.
//!
//! The cleaner skips a segment that has a record younger than `min.compaction.lag.ms`, and all later ones. The replaced segments do not
//! show how far it has read, because a round may be running or may have been aborted. The bound is therefore derived from all lags that
//! the topic has had, which the metadata log keeps.

use model::{AsOf, Result};
use node::metadata::image::ResourceType;
use node::metadata::record::Record;
use storage::record_batch::Records;

use super::TableAsOf;
use crate::planted::PlantedBug;
use crate::store::{for_each_batch, read_log, unavailable};
use crate::table::Table;

const LAG: &str = "min.compaction.lag.ms";
/// The number by which the metadata's records name a topic's settings.
const OF_TOPIC: i8 = 2;

/// What the metadata has said of a topic's lag.
#[derive(Debug, Default)]
pub(super) struct Lags {
    /// All of its log below was read.
    next: i64,
    /// The last one, in milliseconds.
    lag_ms: i64,
    /// Under those before, the cleaner may have looked at records up to this time, in milliseconds since 1970.
    reached_ms: i64,
}

impl Lags {
    fn see(&mut self, topic: &str, record: &Record, at_ms: i64) {
        match record {
            Record::Topic(made) if made.name == topic => (self.lag_ms, self.reached_ms) = (0, 0),
            Record::Config(set) if set.resource_type == OF_TOPIC && set.resource_name == topic && set.name == LAG => {
                self.reached_ms = self.reached_ms.max(at_ms.saturating_sub(self.lag_ms));
                let lag_ms = set.value.as_ref().and_then(|value| value.trim().parse().ok());
                self.lag_ms = lag_ms.unwrap_or_default();
            }
            _ => {}
        }
    }
}

impl TableAsOf {
    /// Refuses a moment of which the cleaner may have removed rows.
    pub(super) fn check_reach(&self) -> Result<()> {
        let (table, topic) = (&self.table, &self.table.partition.topic);
        let lag_ms = table.own_lag_ms();
        if lag_ms <= 0 {
            return Err(AsOf::refusal(format!(
                "table {topic} keeps no history: set {LAG} on its topic to how far back you want to read"
            )));
        }
        let age_ms = table.node.clock().wall_ms().saturating_sub(self.lasted_ms);
        if age_ms > lag_ms {
            return Err(AsOf::refusal(format!(
                "table {topic} keeps {lag_ms} ms of history ({LAG}), but that point is {age_ms} ms old: use a later one"
            )));
        }
        let is_cleaned = table.reader.segments().first().is_some_and(|it| it.cleaned().is_some());
        let is_cleaned = is_cleaned && !PlantedBug::EarlierLagsForgotten.is_planted();
        let begin = table.reader.first_uncleaned().max(table.reader.start_offset());
        match self.until < begin || is_cleaned && self.lasted_ms < table.reached_ms()? {
            true => Err(AsOf::refusal(format!(
                "table {topic} was compacted while its {LAG} was shorter, so that point may be incomplete: use a later one"
            ))),
            false => Ok(()),
        }
    }
}

impl Table {
    /// Of a broker's default nobody knows what it was before.
    fn own_lag_ms(&self) -> i64 {
        let image = self.node.image();
        let own = image.overrides(ResourceType::Topic, &self.partition.topic).get(LAG);
        own.map_or(0, |_| self.partition.settings().log.compaction.min_lag_ms)
    }

    /// See [`Lags::reached_ms`].
    fn reached_ms(&self) -> Result<i64> {
        let metadata = self.node.metadata_partition();
        let (reader, mut lags) = (metadata.reader(), self.past.lags.lock());
        let end = reader.high_watermark();
        while lags.next < end.offset
            && let Some(bytes) = read_log(reader, lags.next, end)?
        {
            for_each_batch(&bytes, |_, header, batch| {
                if !header.attributes.is_control() {
                    for stored in Records::new(batch, self.max_decompressed).map_err(unavailable)? {
                        let stored = stored.map_err(unavailable)?;
                        let record = Record::decode(&stored.value.unwrap_or_default()).map_err(unavailable)?;
                        lags.see(&self.partition.topic, &record, stored.timestamp);
                    }
                }
                lags.next = header.next_offset();
                Ok(())
            })?;
        }
        Ok(lags.reached_ms)
    }
}
