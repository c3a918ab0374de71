//! The metadata in a Parquet file that describes the table it was exported from.

use serde::{Deserialize, Serialize};

use crate::Settings;

/// A table, and the moment of it that a file has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The table's name.
    pub table: String,
    /// The id of its topic, which one that is made anew does not have.
    pub topic_id: String,
    /// When the offsets were asked for, in milliseconds since 1970.
    pub taken_ms: i64,
    /// For each partition, the offset of the first record that does not count.
    pub offsets: Vec<i64>,
    /// What was set on its topic.
    pub settings: Settings,
}

impl Origin {
    /// How many partitions it has.
    pub fn partitions(&self) -> i32 {
        i32::try_from(self.offsets.len()).unwrap_or(i32::MAX).max(1)
    }
}
