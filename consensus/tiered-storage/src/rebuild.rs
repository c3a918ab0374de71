//! Rebuilds a partition's list of segments from the names and footers of its objects, if a manifest, page or segment is lost.
//!
//! Within one log history, every uploaded segment holds committed records, even if no manifest ever referenced it. Of
//! several segments with the same offset, the one from the highest round is the most compacted.

use std::ops::Range;

use storage::journal::GroupId;
use storage::leader_epochs::LeaderEpochs;

use crate::verify::read_or_fault;
use crate::{Bucket, Extent, Footer, Inspection, Inspector, Kind, ObjectId, RemoteError, Segment};

impl Inspector<'_> {
    /// Returns ordered, non-overlapping segments that cover as much of `offsets` as possible. Unreferenced objects fill
    /// the gaps between the intact segments, if `may_use` allows them.
    pub async fn salvage(
        &mut self,
        found: &Inspection,
        offsets: Range<i64>,
        may_use: impl Fn(&ObjectId) -> bool,
    ) -> Result<Vec<Segment>, RemoteError> {
        let mut candidates: Vec<_> = found.segments.iter().map(|it| (true, *it)).collect();
        let gaps_end = gaps(&found.segments, offsets.clone()).last().map(|gap| gap.end);
        for (&id, &size) in &found.unnamed {
            if id.kind == Kind::Segment
                && gaps_end.is_some_and(|end| id.offset < end)
                && may_use(&id)
                && let Ok(segment) = read_or_fault(|| rebuild_manifest_entry(self.bucket, self.group, id, size)).await?
                && let Ok(segment) = self.check_segment(segment, Some(size)).await?
            {
                candidates.push((false, segment));
            }
        }
        Ok(select_segments(candidates, offsets))
    }

    /// Rebuilds the leader epochs of consecutive segments. Only segments in which an epoch begins are downloaded in
    /// full.
    pub async fn epochs(&self, segments: &[Segment]) -> Result<LeaderEpochs, RemoteError> {
        let (bucket, group, mut epochs) = (self.bucket, self.group, LeaderEpochs::default());
        let latest = |epochs: &LeaderEpochs| epochs.latest().map_or(-1, |it| it.epoch);
        for segment in segments {
            let footer = bucket.get_footer(group, segment).await?;
            let count = footer.blocks.len();
            let last = count.saturating_sub(1)..count;
            let last = bucket.get_blocks(group, segment.id, &footer, last).await?;
            if Footer::batches(&last).all(|(header, _)| header.leader_epoch <= latest(&epochs)) {
                continue;
            }
            let all = bucket.get_blocks(group, segment.id, &footer, 0..count).await?;
            for (header, _) in Footer::batches(&all) {
                if header.leader_epoch > latest(&epochs) {
                    epochs.assign(header.leader_epoch, header.base_offset);
                }
            }
        }
        Ok(epochs)
    }
}

/// The parts of `offsets` that the sorted `segments` do not cover.
pub fn gaps(segments: &[Segment], offsets: Range<i64>) -> Vec<Range<i64>> {
    let starts = segments.iter().map(|it| it.extent.start).chain([offsets.end]);
    let ends = [offsets.start]
        .into_iter()
        .chain(segments.iter().map(|it| it.extent.end));
    let between = ends
        .zip(starts)
        .map(|(end, start)| end.max(offsets.start)..start.min(offsets.end));
    between.filter(|gap| !gap.is_empty()).collect()
}

/// At each offset, prefers a segment that the manifest references, then the highest round. A chosen extent may start
/// inside its object, but must end where the object ends.
fn select_segments(mut candidates: Vec<(bool, Segment)>, offsets: Range<i64>) -> Vec<Segment> {
    candidates.retain(|(_, it)| it.extent.end <= offsets.end);
    candidates.sort_by_key(|(_, it)| std::cmp::Reverse(it.extent.start));
    let (mut chosen, mut overlapping, mut next) = (Vec::new(), Vec::new(), offsets.start);
    loop {
        while let Some(candidate) = candidates.pop_if(|(_, it)| it.extent.start <= next) {
            overlapping.push(candidate);
        }
        overlapping.retain(|(_, it)| it.extent.end > next);
        match (
            overlapping
                .iter()
                .max_by_key(|(is_referenced, it)| (*is_referenced, it.id)),
            candidates.last(),
        ) {
            (Some(&(_, mut best)), _) => {
                if !chosen.is_empty() {
                    best.extent.start = next;
                }
                next = best.extent.end;
                chosen.push(best);
            }
            (None, Some((_, after_gap))) => next = after_gap.extent.start,
            (None, None) => return chosen,
        }
    }
}

/// Reconstructs a segment's manifest entry from its object.
async fn rebuild_manifest_entry(
    bucket: &Bucket,
    group: GroupId,
    id: ObjectId,
    size: u64,
) -> Result<Segment, RemoteError> {
    let name = id.name(group);
    let truncated = || RemoteError::corrupt(&name, "it is truncated");
    let footer_end = size.checked_sub(4).ok_or_else(truncated)?;
    let trailer = bucket.get(&name, Some(footer_end..size)).await?;
    let footer_len = u32::from_be_bytes(trailer[..].try_into().map_err(|_| truncated())?);
    let footer_position = footer_end.checked_sub(footer_len.into()).filter(|_| footer_len > 0);
    let mut segment = Segment {
        id,
        extent: Extent::empty_at(id.offset),
        footer_position: footer_position.ok_or_else(truncated)?,
        footer_len,
    };
    segment.extent = bucket.get_footer(group, &segment).await?.extent;
    Ok(segment)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Round;

    /// A round counter and offsets. Counter 0 stands for a segment that the manifest references.
    type Entry = (u64, Range<i64>);

    fn covered(candidates: &[Entry], offsets: Range<i64>) -> (Vec<Entry>, Vec<(i64, i64)>) {
        let candidate = |(counter, range): &(u64, Range<i64>)| {
            let id = ObjectId {
                round: Round {
                    epoch: 1,
                    counter: *counter,
                },
                kind: Kind::Segment,
                offset: range.start,
                nonce: 0,
            };
            let extent = Extent {
                end: range.end,
                ..Extent::empty_at(range.start)
            };
            (
                *counter == 0,
                Segment {
                    id,
                    extent,
                    footer_position: 0,
                    footer_len: 0,
                },
            )
        };
        let chosen = select_segments(candidates.iter().map(candidate).collect(), offsets.clone());
        let entries = chosen
            .iter()
            .map(|it| (it.id.round.counter, it.extent.start..it.extent.end));
        (
            entries.collect(),
            gaps(&chosen, offsets).iter().map(|it| (it.start, it.end)).collect(),
        )
    }

    #[test]
    fn prefers_highest_round_and_trims_overlaps() {
        let (chosen, gaps) = covered(&[(1, 0..10), (1, 10..30), (5, 0..15), (2, 30..40)], 3..40);
        assert_eq!((chosen, gaps), (vec![(5, 0..15), (1, 15..30), (2, 30..40)], vec![]));
    }

    #[test]
    fn keeps_referenced_segments_and_reports_gaps() {
        let (chosen, gaps) = covered(&[(0, 10..20), (7, 10..20), (3, 25..30), (4, 30..50)], 0..40);
        assert_eq!(chosen, [(0, 10..20), (3, 25..30)]);
        assert_eq!(gaps, [(0, 10), (20, 25), (30, 40)]);
    }
}
