//! Finds the tables that are not loaded and have rows with an `expires` header. Only a loaded table deletes expired rows.
//!
//! The log of each such partition is read once per start, up to its first expiring row, and then followed. A table without any stays
//! unloaded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::Result;
use node::Partition;
use node::metadata::decide::is_table_config;
use node::metadata::topic_name::is_internal_topic;

use super::Tables;
use crate::store::{READ_BYTES, for_each_batch, for_each_key, unavailable};

/// The time limit for one maintenance pass.
const SCAN_BUDGET: Duration = Duration::from_millis(50);

/// The progress in one partition.
#[derive(Default)]
pub(super) struct ExpiryScan {
    next: i64,
    has_expiring_row: bool,
    /// When it last read, so that a large log does not delay the others.
    read_at: Option<Instant>,
}

impl ExpiryScan {
    /// Reads the next chunk of the log. Returns whether there was one. The table verifies the batches when it loads.
    fn advance(&mut self, partition: &Partition, max_decompressed: usize) -> Result<bool> {
        let reader = partition.reader();
        let (from, end) = (self.next.max(reader.start_offset()), reader.high_watermark());
        if self.has_expiring_row || from >= end.offset {
            return Ok(false);
        }
        self.read_at = Some(Instant::now());
        let Some(slice) = reader.read(from, end, READ_BYTES).map_err(unavailable)? else {
            return Ok(false);
        };
        for_each_batch(&Bytes::from(slice.read().map_err(unavailable)?), |_, header, batch| {
            self.next = header.next_offset();
            for_each_key(header, batch, None, max_decompressed, |_, _, value| {
                self.has_expiring_row |= value.is_some_and(|value| value.expiry_ms.is_some());
            })
        })?;
        Ok(self.next > from)
    }
}

impl Tables {
    /// Continues the scans, and returns the partitions that this node leads and that are known to have expiring rows.
    pub(super) fn unloaded_with_expiring_rows(&self) -> Vec<Arc<Partition>> {
        let mut partitions = self.partitions_with_settings(&self.node.image(), is_table_config);
        let (mut scans, started) = (self.expiry_scans.lock(), Instant::now());
        scans.retain(|id, _| !self.node.is_deleted(id.topic_id));
        partitions.retain(|it| !self.is_loaded(it) && !is_internal_topic(&it.topic) && it.leader_epoch().is_some());
        partitions.sort_by_key(|it| scans.get(&it.id).and_then(|scan| scan.read_at));
        partitions.retain(|partition| {
            let scan = scans.entry(partition.id).or_default();
            // After an error, the next pass tries again.
            while started.elapsed() < SCAN_BUDGET && scan.advance(partition, self.max_decompressed) == Ok(true) {}
            scan.has_expiring_row
        });
        // Sorted, so that simulations are deterministic.
        partitions.sort_by_key(|it| it.id);
        partitions
    }
}
