//! Records in the journal how far each flushed partition is synced and how far Raft has come, so that recovery reads little.
//!
//! Invariant: nothing happens to a replica between the taking of its mark and the journal's append: a mark behind a cut of what
//! it covers reads as damage.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use storage::journal::{GroupId, Record};

use crate::base::log;
use crate::store::context::NodeContext;
use crate::store::partition::Partition;

const LOG_TARGET: &str = "broker::node::flush::marks";
/// Notes are synced at the latest this long after they were written.
const SYNC_MS: u64 = 800;
/// Partitions whose marks go into one write of the journal; so long their replicas are locked together.
const AT_ONCE: usize = 64;

/// The partitions whose progress the journal is to be told.
#[derive(Default)]
pub(super) struct Marks {
    waiting: Mutex<Vec<Arc<Partition>>>,
    /// A writer locks several replicas in the order of their flushes, so two writers could deadlock.
    writing: Mutex<()>,
}

impl Marks {
    /// The journal is to be told of these partitions' progress.
    pub(super) fn later(&self, partitions: Vec<Arc<Partition>>) {
        let mut waiting = self.waiting.lock();
        for partition in partitions {
            if !partition.to_mark.swap(true, Ordering::AcqRel) {
                waiting.push(partition);
            }
        }
    }

    /// Notes it.
    pub(super) fn write(&self, context: &NodeContext) {
        let _only_writer = self.writing.lock();
        let mut partitions = std::mem::take(&mut *self.waiting.lock());
        for partition in &partitions {
            partition.to_mark.store(false, Ordering::Release);
        }
        partitions.retain(|partition| !partition.is_closed());
        for some in partitions.chunks(AT_ONCE) {
            let mut records: Vec<(GroupId, Record)> = Vec::new();
            let mut replicas: Vec<_> = some.iter().map(|partition| partition.lock_replica()).collect();
            for (partition, replica) in some.iter().zip(&mut replicas).filter(|(it, _)| !it.is_closed()) {
                records.extend(replica.take_mark().into_iter().map(|record| (partition.id, record)));
            }
            if let Err(error) = context.journal.append_lazily(&records, context.clock.monotonic_ms()) {
                if let Some(repeated) = context.may_say("marks", &error) {
                    log::warn!(%error, repeated, "cannot record the synced offsets in the journal; the next start will read more data");
                }
                replicas.iter_mut().for_each(|replica| replica.mark_refused());
                self.later(some.to_vec());
            }
        }
    }

    /// Whether notes have waited for long, and are to be synced with the next pass, whatever else that takes.
    pub(super) fn is_sync_due(context: &NodeContext, now_ms: u64) -> bool {
        let oldest = context.journal.lazy_since();
        oldest.is_some_and(|since| since + SYNC_MS <= now_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;
    use crate::fixture::TestNode;

    #[tokio::test]
    async fn writers_that_meet_partitions_in_opposite_orders_do_not_deadlock() {
        let mut test = TestNode::start();
        test.create_topic("t", 3, &[]).await;
        test.stop_threads();
        test.node.flusher.write_marks();
        let [a, b, busy] = [0, 1, 2].map(|index| test.node.topics().partition("t", index).unwrap());
        let (marks, held, (done, finished)) = (Arc::<Marks>::default(), busy.lock_replica(), mpsc::channel());
        for order in [vec![a.clone(), busy.clone(), b.clone()], vec![b, a]] {
            marks.later(order);
            let (marks, node, done) = (marks.clone(), test.node.clone(), done.clone());
            std::thread::spawn(move || {
                marks.write(&node.context);
                done.send(())
            });
            std::thread::sleep(Duration::from_millis(100));
        }
        drop(held);
        for _ in 0..2 {
            assert_eq!(finished.recv_timeout(Duration::from_secs(30)), Ok(()));
        }
    }
}
