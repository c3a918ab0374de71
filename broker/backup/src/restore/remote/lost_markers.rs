//! Reconstructs the transaction markers that were lost in the gaps of a log. No I/O.
//!
//! Without its marker, a transaction would stay open, or take the outcome of its producer's next one. Only decided transactions are
//! uploaded, and a segment's footer lists the aborted ones with their markers' offsets, so all others were committed.

use std::collections::BTreeMap;
use std::ops::Range;

use storage::record_batch::{BatchHeader, Marker};
use storage::txn_index::AbortedSet;
use tiered_storage::OpenTransaction;

use crate::batches::marker_for;

/// The state of a scan over the intact batches.
pub(super) struct LostMarkers {
    gaps: Vec<Range<i64>>,
    /// By producer: the marker that its open transaction needs, and the offset after its last batch.
    open: BTreeMap<i64, (Marker, i64)>,
    /// The reconstructed markers, by offset.
    placed: BTreeMap<i64, Marker>,
}

impl LostMarkers {
    pub(super) fn new(gaps: Vec<Range<i64>>) -> Self {
        LostMarkers {
            gaps,
            open: BTreeMap::new(),
            placed: BTreeMap::new(),
        }
    }

    /// Processes the next batch. `aborted` lists the aborted transactions of its segment.
    pub(super) fn observe(&mut self, header: &BatchHeader, batch: &[u8], aborted: &AbortedSet) {
        if !header.is_of_transaction() {
            return;
        }
        let abort_offset = aborted.of(header).map(|it| it.last_offset);
        let marker = Marker::read(header, batch).unwrap_or(marker_for(header, abort_offset.is_none()));
        // Close the producer's earlier committed transaction if this batch has another outcome or epoch. Otherwise no
        // marker is needed, because two committed transactions may share the second one's marker.
        if let Some((earlier, from)) = self.open.remove(&header.producer_id)
            && earlier.commits
            && (!marker.commits || (earlier.producer_epoch != marker.producer_epoch && !header.attributes.is_control()))
        {
            self.place_marker(earlier, from..header.base_offset);
        }
        match abort_offset.filter(|offset| self.gaps.iter().any(|gap| gap.contains(offset))) {
            _ if header.attributes.is_control() => {}
            Some(offset) => _ = self.placed.insert(offset, marker),
            None => _ = self.open.insert(header.producer_id, (marker, header.next_offset())),
        }
    }

    /// Returns the markers by offset, and adds transactions that are still open to `at_end`.
    pub(super) fn finish(mut self, at_end: &mut Vec<OpenTransaction>) -> BTreeMap<i64, Marker> {
        for (producer_id, (marker, from)) in std::mem::take(&mut self.open) {
            let open = OpenTransaction {
                producer_id,
                producer_epoch: marker.producer_epoch,
                commits: marker.commits,
            };
            match at_end.binary_search_by_key(&producer_id, |it| it.producer_id) {
                Ok(known) if at_end[known].commits == open.commits => {}
                Ok(_) => self.place_marker(marker, from..i64::MAX),
                Err(index) => at_end.insert(index, open),
            }
        }
        self.placed
    }

    /// Puts a marker at the first free gap offset in `within`. One must exist: the lost marker was in this range, and
    /// ranges arrive sorted by their end.
    fn place_marker(&mut self, marker: Marker, within: Range<i64>) {
        let mut offsets = self
            .gaps
            .iter()
            .flat_map(|gap| gap.start.max(within.start)..gap.end.min(within.end));
        let free = offsets.find(|offset| !self.placed.contains_key(offset));
        self.placed.extend(free.map(|offset| (offset, marker)));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use storage::compression::Codec;
    use storage::record_batch::BatchBuilder;
    use storage::txn_index::Aborted;

    use super::*;

    /// A producer, and the outcome if the batch is a marker.
    type Entry = (i64, Option<bool>);

    /// The offset and outcome of a producer's next marker.
    fn next_marker(log: &BTreeMap<i64, Entry>, producer: i64, from: i64) -> Option<(i64, bool)> {
        log.range(from..)
            .find_map(|(offset, it)| Some((*offset, it.1.filter(|_| it.0 == producer)?)))
    }

    proptest! {
        #[test]
        fn every_remaining_record_keeps_its_outcome(
            entries in prop::collection::vec(((0..4_i64, any::<Option<bool>>()), any::<bool>()), 1..40),
            last_outcomes: [bool; 4],
            has_manifest: bool,
        ) {
            let end = entries.len() as i64;
            let later = (0..).zip(last_outcomes.map(Some));
            let log: BTreeMap<i64, Entry> = (0..).zip(entries.iter().map(|it| it.0).chain(later)).collect();
            let (lost, kept): (Vec<_>, Vec<_>) = (0..end).partition(|offset| entries[*offset as usize].1);
            let mut markers = LostMarkers::new(lost.iter().map(|offset| *offset..offset + 1).collect());
            for &offset in &kept {
                let (producer_id, outcome) = log[&offset];
                let (last_offset, commits) = next_marker(&log, producer_id, offset).unwrap();
                let batch = match outcome {
                    Some(_) => Marker { producer_id, producer_epoch: 0, coordinator_epoch: 0, commits }.batch(0).bytes,
                    None => BatchBuilder::new(Codec::None).producer(producer_id, 0, 0).transactional().push(0, None, None, &[]).build(),
                };
                let header = BatchHeader { base_offset: offset, ..BatchHeader::parse(&batch).unwrap() };
                let aborted = (!commits).then_some(Aborted { producer_id, first_offset: offset, last_offset, last_stable_offset: 0 });
                markers.observe(&header, &batch, &AbortedSet::new(Vec::from_iter(aborted)));
            }
            let is_open = |id| log.range(..end).rfind(|(_, it)| it.0 == id).is_some_and(|(_, it)| it.1.is_none());
            let open = (0..).zip(last_outcomes).filter(|(id, _)| has_manifest && is_open(*id));
            let mut open = open.map(|(producer_id, commits)| OpenTransaction { producer_id, producer_epoch: 0, commits }).collect();
            let placed = markers.finish(&mut open);

            prop_assert!(placed.keys().all(|offset| lost.contains(offset)));
            let mut restored: BTreeMap<_, _> = kept.iter().map(|offset| (*offset, log[offset])).collect();
            restored.extend(placed.iter().map(|(offset, it)| (*offset, (it.producer_id, Some(it.commits)))));
            restored.extend((end..).zip(open.iter().map(|it| (it.producer_id, Some(it.commits)))));
            for offset in kept {
                let outcome = |of| next_marker(of, log[&offset].0, offset).map(|it| it.1);
                prop_assert_eq!(outcome(&restored), outcome(&log));
            }
        }
    }
}
