//! Decodes values that have a registered schema to JSON, so that their fields are columns.
//!
//! Invariant: a scan fails if the registry is unavailable. Skipping such values would silently leave them out of aggregates.

use std::sync::Arc;

use sql::{Record, Result};
use weir_registry::Registry;

use super::source::unavailable;

/// Decodes the values of one scan.
pub(super) struct SchemaDecoder {
    registry: Arc<Registry>,
    topic: String,
    /// Whether the local registry has all schemas registered before the scan began.
    is_caught_up: bool,
}

impl SchemaDecoder {
    pub(super) fn new(registry: Arc<Registry>, topic: String) -> Self {
        SchemaDecoder {
            registry,
            topic,
            is_caught_up: false,
        }
    }

    /// Replaces schema-framed values with JSON. Values that fail to decode are left unchanged: a query
    /// fails if it needs their fields.
    pub(super) async fn decode(&mut self, records: &mut [Record]) -> Result<()> {
        for value in records.iter_mut().filter_map(|record| record.value.as_mut()) {
            if schemas::framed(value).is_none() {
                continue;
            }
            if !self.is_caught_up {
                self.registry.catch_up().await.map_err(unavailable)?;
                self.is_caught_up = true;
            }
            if let Some(Ok(json)) = self.registry.resolved_json_of(&self.topic, value).await {
                *value = json.into();
            }
        }
        Ok(())
    }
}
