//! The local side of a mirrored partition: reads the log's last batch and appends to it.

use std::sync::Arc;
use std::task::Waker;

use consensus::AppendError;
use node::tiering::TieredRead;
use node::{Commit, Isolation, Node, Partition};
use storage::record_batch::{Admitted, BatchHeader, Marker, ProducedBatch};

use super::cursor::Cursor;

/// A partition that this node leads, in one epoch.
#[derive(Debug, Clone)]
pub(super) struct LocalPartition {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: i32,
}

impl LocalPartition {
    pub(super) fn is_same_leadership(&self, other: &LocalPartition) -> bool {
        Arc::ptr_eq(&self.partition, &other.partition) && self.epoch == other.epoch
    }

    /// Creates a cursor at the log end, reading the last batch from disk. Reads the remote store only to verify a
    /// taken-over log whose pointer has no CRC.
    pub(super) fn cursor_at_log_end(&self, node: &Node, is_unverified: bool) -> Result<Cursor, String> {
        let reader = self.partition.reader();
        let end = reader.end();
        if end.offset <= self.partition.log_start_offset() {
            return Ok(Cursor::new(end.offset, None));
        }
        let read_error = |problem: &dyn std::fmt::Display| format!("cannot read the mirror's last batch: {problem}");
        let bytes = match self
            .partition
            .remote_pointer()
            .filter(|_| end.offset <= reader.start_offset())
        {
            None => {
                let slice = reader.read(end.offset - 1, end, 1).map_err(|it| read_error(&it))?;
                slice.map(|it| it.read()).transpose().map_err(|it| read_error(&it))?
            }
            Some(pointer) if pointer.last_batch.crc.is_some() || !is_unverified => {
                return Ok(Cursor::after_remote_batch(end.offset, pointer.last_batch.crc));
            }
            Some(_) => {
                let read = node.fetch_tiered(
                    &self.partition,
                    end.offset - 1,
                    (end, Isolation::Uncommitted),
                    1,
                    Waker::noop(),
                );
                match read.map_err(|it| read_error(&it))? {
                    TieredRead::Remote(batches) => Some(batches.parts.concat()),
                    TieredRead::Local(_) => None,
                    TieredRead::Pending => return Err(read_error(&"it is being downloaded from the remote store")),
                }
            }
        };
        let last = bytes.map(|bytes| BatchHeader::parse(&bytes));
        Ok(Cursor::new(end.offset, last.transpose().map_err(|it| read_error(&it))?))
    }

    /// Whether the log still has records below [`Cursor::required_log_start`].
    pub(super) fn awaits_log_start_advance(&self, cursor: &Cursor) -> bool {
        cursor.required_log_start() > 0 && self.partition.log_start_offset() < cursor.required_log_start()
    }

    /// Appends batches at their own offsets, up to the first error, and returns the bytes appended. Does not wait for
    /// the commit.
    pub(super) fn append(&self, node: &Node, batches: Vec<ProducedBatch>) -> (u64, Result<(), AppendError>) {
        debug_assert!(
            batches.is_sorted_by(|a, b| a.header.next_offset() == b.header.base_offset),
            "the batches for a mirror overlap or leave an offset gap"
        );
        let (mut bytes, mut end) = (0, None);
        let appended = batches.into_iter().try_for_each(|mut batch| {
            batch.admitted = Admitted::Copied {
                leader_epoch: self.epoch,
            };
            end = Some(node.append_awaited(&self.partition, &batch)?.end());
            bytes += batch.bytes.len() as u64;
            Ok(())
        });
        if let Some(end) = end {
            Commit::new(self.partition.clone(), end).expedite();
        }
        (bytes, appended)
    }

    /// An abort marker for each open transaction, oldest first.
    pub(super) fn abort_markers(&self) -> Vec<Marker> {
        let open = self.partition.with_producers(|producers| {
            let open = producers.iter().filter_map(|(producer_id, producer)| {
                let marker = Marker {
                    producer_id,
                    producer_epoch: producer.epoch(),
                    coordinator_epoch: producer.coordinator_epoch().max(0),
                    commits: false,
                };
                Some((producer.transaction_first_offset()?, marker))
            });
            open.collect::<std::collections::BTreeMap<_, _>>()
        });
        open.unwrap_or_default().into_values().collect()
    }
}
