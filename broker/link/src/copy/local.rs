//! The log here: how it ends, and what is appended to it.

use std::sync::Arc;

use consensus::AppendError;
use node::{Commit, Node, Partition};
use storage::record_batch::{Admitted, BatchHeader, Marker, ProducedBatch};

use super::cursor::Cursor;

/// A partition that this node leads, in one epoch.
#[derive(Debug, Clone)]
pub(super) struct LocalPartition {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: i32,
}

impl LocalPartition {
    pub(super) fn is(&self, other: &LocalPartition) -> bool {
        Arc::ptr_eq(&self.partition, &other.partition) && self.epoch == other.epoch
    }

    /// A cursor at its end. It reads from the disk.
    pub(super) fn cursor(&self) -> Result<Cursor, String> {
        let reader = self.partition.reader();
        let end = reader.end();
        if end.offset <= reader.start_offset() {
            return Ok(Cursor::new(end.offset, None));
        }
        let unread = |problem: &dyn std::fmt::Display| format!("cannot read the mirror's last batch: {problem}");
        let slice = reader.read(end.offset - 1, end, 1).map_err(|it| unread(&it))?;
        let bytes = slice.map(|it| it.read()).transpose().map_err(|it| unread(&it))?;
        let last = bytes.map(|bytes| BatchHeader::parse(&bytes));
        Ok(Cursor::new(end.offset, last.transpose().map_err(|it| unread(&it))?))
    }

    /// Appends them in their order, each at its own offset, until one is refused. Nobody waits for their commit.
    pub(super) fn append(&self, node: &Node, batches: Vec<ProducedBatch>) -> (u64, Result<(), AppendError>) {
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
            Commit::new(self.partition.clone(), end).hurry();
        }
        (bytes, appended)
    }

    /// A marker that aborts it for each transaction that is open, the oldest first.
    pub(super) fn aborts(&self) -> Vec<Marker> {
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
