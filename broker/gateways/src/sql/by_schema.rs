//! Values with a schema, as JSON: so their fields are columns.
//!
//! Invariant: no value stays unread because the registry is away, for its fields would be missing from sums without a word.

use std::sync::Arc;

use sql::{Record, Result};
use weir_registry::Registry;

use super::source::unavailable;

/// Reads the values of one scan.
pub(super) struct BySchema {
    registry: Arc<Registry>,
    /// Whether all that was registered before the scan began is known here.
    knows_all: bool,
}

impl BySchema {
    pub(super) fn new(registry: Arc<Registry>) -> Self {
        BySchema {
            registry,
            knows_all: false,
        }
    }

    /// What only looks as if it had a schema stays the bytes that it is.
    pub(super) async fn read(&mut self, records: &mut [Record]) -> Result<()> {
        for value in records.iter_mut().filter_map(|record| record.value.as_mut()) {
            if schemas::framed(value).is_none() {
                continue;
            }
            if !self.knows_all {
                self.registry.catch_up().await.map_err(unavailable)?;
                self.knows_all = true;
            }
            if let Some(Ok(json)) = self.registry.json_of(value).await {
                *value = json.into();
            }
        }
        Ok(())
    }
}
