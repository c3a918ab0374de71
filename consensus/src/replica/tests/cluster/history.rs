//! The committed log as observed across all replicas.

use std::collections::BTreeMap;

use storage::record_batch::BatchHeader;

/// A batch below some replica's high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Committed {
    last_offset: i64,
    crc: u32,
    epoch: i32,
}

#[derive(Debug, Default)]
pub(super) struct History {
    batches: BTreeMap<i64, Committed>,
    /// The offset of each idempotent batch, by producer id and base sequence.
    sequences: BTreeMap<(i64, i32), i64>,
    acknowledged: BTreeMap<i64, u32>,
    /// The newest term in which any replica has led.
    pub(super) newest_term: u64,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
}

impl History {
    /// The highest committed end offset observed on any replica.
    pub(super) fn end(&self) -> i64 {
        self.batches
            .values()
            .next_back()
            .map_or(0, |batch| batch.last_offset + 1)
    }

    /// Asserts that each term has only one leader.
    pub(super) fn observe_leader(&mut self, term: u64, member: u64) {
        self.newest_term = self.newest_term.max(term);
        let known = *self.leaders.entry(term).or_insert(member);
        assert_eq!(known, member, "two leaders in term {term}");
    }

    /// Records a batch below a replica's high watermark, and checks it against the history.
    pub(super) fn observe_batch(&mut self, node: u64, header: &BatchHeader) {
        let seen = Committed {
            last_offset: header.last_offset(),
            crc: header.crc,
            epoch: header.leader_epoch,
        };
        let base = header.base_offset;
        if base < self.end() {
            let known = self.batches.get(&base);
            assert_eq!(
                known,
                Some(&seen),
                "node {node} differs below the high watermark at offset {base}"
            );
            return;
        }
        assert_eq!(base, self.end(), "node {node} leaves a gap");
        if header.has_producer() {
            let key = (header.producer_id, header.base_sequence);
            if let Some(first) = self.sequences.insert(key, base) {
                panic!("the batch {key:?} is at offset {first} and again at {base}");
            }
        }
        self.batches.insert(base, seen);
    }

    /// Records an acknowledgement to a producer.
    pub(super) fn acknowledge(&mut self, base: i64, crc: u32) {
        let known = self.batches.get(&base).map(|batch| batch.crc);
        assert_eq!(known, Some(crc), "offset {base} was acknowledged with another batch");
        self.acknowledged.insert(base, crc);
    }

    /// Asserts that a log ending at `end` has every acknowledged batch, and returns their count.
    pub(super) fn check_acknowledged(&self, end: i64) -> usize {
        assert!(
            self.end() <= end,
            "committed up to {}, the log ends at {end}",
            self.end()
        );
        self.acknowledged.len()
    }
}
