//! The log here: how it ends, and what is appended to it.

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
    pub(super) fn is(&self, other: &LocalPartition) -> bool {
        Arc::ptr_eq(&self.partition, &other.partition) && self.epoch == other.epoch
    }

    /// A cursor at its end. It reads from the disk. It needs the remote store only to prove a log whose pointer has no CRC.
    pub(super) fn cursor(&self, node: &Node, is_unproven: bool) -> Result<Cursor, String> {
        let reader = self.partition.reader();
        let end = reader.end();
        if end.offset <= self.partition.log_start_offset() {
            return Ok(Cursor::new(end.offset, None));
        }
        let unread = |problem: &dyn std::fmt::Display| format!("cannot read the mirror's last batch: {problem}");
        let bytes = match self
            .partition
            .remote_pointer()
            .filter(|_| end.offset <= reader.start_offset())
        {
            None => {
                let slice = reader.read(end.offset - 1, end, 1).map_err(|it| unread(&it))?;
                slice.map(|it| it.read()).transpose().map_err(|it| unread(&it))?
            }
            Some(pointer) if pointer.last_batch.crc.is_some() || !is_unproven => {
                return Ok(Cursor::after_remote(end.offset, pointer.last_batch.crc));
            }
            Some(_) => {
                let read = node.fetch_tiered(
                    &self.partition,
                    end.offset - 1,
                    (end, Isolation::Uncommitted),
                    1,
                    Waker::noop(),
                );
                match read.map_err(|it| unread(&it))? {
                    TieredRead::Remote(batches) => Some(batches.parts.concat()),
                    TieredRead::Local(_) => None,
                    TieredRead::Pending => return Err(unread(&"it is being downloaded from the remote store")),
                }
            }
        };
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
