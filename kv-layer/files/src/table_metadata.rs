//! The metadata in a Parquet file that describes the table it was exported from.

use serde::{Deserialize, Serialize};

use crate::Settings;

/// The source table of an export, and the point in time that the export captures.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    pub table: String,
    /// The topic id, which changes if the topic is recreated.
    pub topic_id: String,
    /// When the offsets were fetched, in milliseconds since 1970.
    pub taken_ms: i64,
    /// The exclusive end offset of each partition.
    pub offsets: Vec<i64>,
    /// The topic's config overrides.
    pub settings: Settings,
}

impl Origin {
    /// The source table's partition count.
    pub fn partitions(&self) -> i32 {
        i32::try_from(self.offsets.len()).unwrap_or(i32::MAX).max(1)
    }
}
