//! Decodes values that have a registered schema to JSON, so that their fields are columns.
//!
//! Invariant: a scan fails if the registry is unavailable. Skipping such values would silently leave them out of aggregates.

use std::sync::Arc;

use sql::{Record, Result};
use weir_registry::Registry;

use super::source::unavailable;

/// Reads the values of one scan.
pub(super) struct SchemaDecoder {
    registry: Arc<Registry>,
    /// Whether all that was registered before the scan began is known here.
    knows_all: bool,
}

impl SchemaDecoder {
    pub(super) fn new(registry: Arc<Registry>) -> Self {
        SchemaDecoder {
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
