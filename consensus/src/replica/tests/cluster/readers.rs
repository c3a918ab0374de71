//! Checks linearizability: a read on any node must see everything that was visible before it began.

use super::world::World;

#[derive(Debug, Default)]
pub(super) struct Readers {
    /// The maximum high watermark observed on any node.
    max_watermark: i64,
    last_round: u64,
    pending: Vec<PendingRead>,
}

/// A pending ReadIndex request.
#[derive(Debug)]
struct PendingRead {
    node: u64,
    /// The node's incarnation when the read began.
    incarnation: u64,
    round: u64,
    /// The maximum high watermark when the read began.
    min_offset: i64,
}

impl World {
    /// Starts a read on node `id`.
    pub(super) fn begin_reading(&mut self, id: u64) {
        let Some(readers) = &mut self.readers else { return };
        let node = &mut self.nodes[id as usize - 1];
        readers.last_round += 1;
        readers.pending.push(PendingRead {
            node: id,
            incarnation: node.incarnation,
            round: readers.last_round,
            min_offset: readers.max_watermark,
        });
        let round = readers.last_round;
        self.on_node(id, |node| {
            let _ = node.replica().map(|replica| replica.begin_reading(round));
        });
    }

    /// Asserts that the node's completed reads are not stale.
    pub(super) fn check_readers(&mut self, id: u64) {
        let Some(readers) = &mut self.readers else { return };
        let node = &mut self.nodes[id as usize - 1];
        let (mark, start) = (node.high_watermark(), node.incarnation);
        readers.max_watermark = readers.max_watermark.max(mark);
        let Some(last_round) = node.replica().and_then(|replica| replica.take_read()) else {
            return;
        };
        let mut completed = 0;
        readers.pending.retain(|reader| {
            let is_done = reader.node == id && reader.incarnation == start && reader.round <= last_round;
            assert!(
                !is_done || mark >= reader.min_offset,
                "node {id} lets a reader see up to {mark}, and others had seen up to {}",
                reader.min_offset
            );
            completed += u64::from(is_done);
            !is_done
        });
        self.count("reads", completed);
    }
}
