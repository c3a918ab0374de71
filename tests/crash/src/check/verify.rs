//! Verifies a partition's records against the ledger of produce requests. Does no I/O.
//!
//! Rules: offsets are consecutive from 0. A batch is either absent, or present once, complete and at its acknowledged
//! offset. A writer's batches appear in the order sent, with no gap among those sent on one connection. All guaranteed
//! batches are present, as are all records that a consumer has read.

use std::collections::BTreeMap;

use power_cut::CutPoint;

use crate::client::Acks;
use crate::ledger::{DiskTime, Outcome, PartitionLedger, SentBatch};
use crate::payload::WriterId;

/// Which writes must survive the crash.
#[derive(Debug, Clone, Copy)]
pub enum Guarantee {
    /// All acknowledged writes, because the page cache survives a process kill.
    AllAcknowledged,
    /// Writes acknowledged with acks=all before the power cut.
    Synced(CutPoint),
    /// Like `Synced`, in a cluster. There a batch's offset is not final until it is acknowledged: a later leader may
    /// assign another.
    Replicated(CutPoint),
}

impl Guarantee {
    /// Whether an event at time `at` happened before the crash.
    pub fn precedes_crash(self, at: DiskTime) -> bool {
        match self {
            Guarantee::AllAcknowledged => true,
            Guarantee::Synced(cut) | Guarantee::Replicated(cut) => at.is_some_and(|at| at <= cut),
        }
    }

    fn is_offset_final(self, at: DiskTime) -> bool {
        !matches!(self, Guarantee::Replicated(_)) || self.precedes_crash(at)
    }

    fn must_survive(self, acks: Acks, at: DiskTime) -> bool {
        match self {
            Guarantee::AllAcknowledged => true,
            Guarantee::Synced(_) | Guarantee::Replicated(_) => acks == Acks::All && self.precedes_crash(at),
        }
    }
}

/// A record read back after the crash. Its index in the list is its offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundRecord {
    pub writer: WriterId,
    /// The writer's sequence number for this record.
    pub sequence: u64,
}

/// The result of verifying one partition.
#[derive(Debug, Clone, Default)]
pub struct Verdict {
    /// Anomalies other than data loss, such as duplicates or reordering.
    pub violations: Vec<String>,
    /// Data that should have survived but is missing.
    pub lost: Vec<String>,
    /// Records in `lost`.
    pub lost_records: u64,
    /// Records that were guaranteed to survive, and did.
    pub kept_records: u64,
    /// Records that survived without being guaranteed to.
    pub optional_records: u64,
    /// The offset at which each batch was found, indexed by its position in the ledger.
    pub base_offsets: Vec<Option<i64>>,
}

/// Verifies a partition's records, starting at offset 0, against its ledger.
pub fn verify_partition(ledger: &PartitionLedger, found: &[FoundRecord], guarantee: Guarantee) -> Verdict {
    let mut verdict = Verdict {
        base_offsets: vec![None; ledger.sent.len()],
        ..Verdict::default()
    };
    locate_batches(ledger, found, guarantee, &mut verdict);
    check_missing(ledger, guarantee, &mut verdict);
    for seen in ledger.consumed.iter().filter(|seen| guarantee.precedes_crash(seen.at)) {
        let expected = FoundRecord {
            writer: seen.writer,
            sequence: seen.sequence,
        };
        match usize::try_from(seen.offset).ok().and_then(|offset| found.get(offset)) {
            Some(found) if *found == expected => {}
            Some(other) => verdict.violations.push(format!(
                "at {}: a consumer read record {} of writer {}, now it is record {} of writer {}",
                seen.offset, seen.sequence, seen.writer, other.sequence, other.writer
            )),
            None => {
                verdict.lost_records += 1;
                verdict.lost.push(format!(
                    "at {}: a consumer read record {} of writer {}, now the log ends at {}",
                    seen.offset,
                    seen.sequence,
                    seen.writer,
                    found.len()
                ));
            }
        }
    }
    verdict
}

/// Matches each record to the batch in which it was sent.
fn locate_batches(ledger: &PartitionLedger, found: &[FoundRecord], guarantee: Guarantee, verdict: &mut Verdict) {
    let numbers: BTreeMap<(WriterId, u64), usize> = (ledger.sent.iter().enumerate())
        .map(|(number, sent)| ((sent.writer, sent.first_seq), number))
        .collect();
    let mut newest: BTreeMap<WriterId, u64> = BTreeMap::new();
    let mut offset = 0;
    while let Some(record) = found.get(offset) {
        let batch = (numbers.range(..=(record.writer, record.sequence)).next_back())
            .map(|(_, number)| (*number, &ledger.sent[*number]))
            .filter(|(_, sent)| {
                sent.writer == record.writer && record.sequence < sent.first_seq + u64::from(sent.count)
            });
        let Some((number, sent)) = batch else {
            verdict.violations.push(format!(
                "at {offset}: record {} of writer {} was never sent",
                record.sequence, record.writer
            ));
            offset += 1;
            continue;
        };
        let length = (found[offset..].iter().zip(record.sequence..))
            .take_while(|(found, sequence)| found.writer == sent.writer && found.sequence == *sequence)
            .take((sent.first_seq + u64::from(sent.count) - record.sequence) as usize)
            .count();
        if record.sequence != sent.first_seq || length != sent.count as usize {
            verdict.violations.push(format!(
                "at {offset}: records {} to {} of {}",
                record.sequence,
                record.sequence + length as u64 - 1,
                describe_batch(sent)
            ));
        }
        if let Some(earlier) = verdict.base_offsets[number] {
            verdict.violations.push(format!(
                "at {offset}: {} duplicates offset {earlier}",
                describe_batch(sent)
            ));
        } else {
            verdict.base_offsets[number] = Some(offset as i64);
            if let Some(newest) = newest
                .insert(sent.writer, sent.first_seq)
                .filter(|newest| *newest > sent.first_seq)
            {
                verdict.violations.push(format!(
                    "at {offset}: {} is reordered after sequence {newest}",
                    describe_batch(sent)
                ));
            }
        }
        if let Outcome::Acknowledged { base_offset, at } = sent.outcome
            && guarantee.is_offset_final(at)
            && base_offset != offset as i64
        {
            verdict.violations.push(format!(
                "at {offset}: {}, acknowledged at {base_offset}",
                describe_batch(sent)
            ));
        }
        offset += length;
    }
}

/// Reports lost batches, and gaps among the batches of one connection.
fn check_missing(ledger: &PartitionLedger, guarantee: Guarantee, verdict: &mut Verdict) {
    // Per writer: the connection and first sequence number of its latest missing batch.
    let mut gaps: BTreeMap<WriterId, (u32, u64)> = BTreeMap::new();
    for (sent, found_at) in ledger.sent.iter().zip(&verdict.base_offsets) {
        let kept = matches!(sent.outcome, Outcome::Acknowledged { at, .. } if guarantee.must_survive(sent.acks, at));
        match found_at {
            Some(_) if kept => verdict.kept_records += u64::from(sent.count),
            Some(_) => verdict.optional_records += u64::from(sent.count),
            None if kept => {
                verdict.lost_records += u64::from(sent.count);
                verdict.lost.push(format!(
                    "{} is missing: {:?} {:?}",
                    describe_batch(sent),
                    sent.acks,
                    sent.outcome
                ));
            }
            None => {}
        }
        match (found_at, gaps.get(&sent.writer)) {
            (None, _) => {
                gaps.insert(sent.writer, (sent.session, sent.first_seq));
            }
            (Some(offset), Some((session, gap))) if *session == sent.session => verdict.violations.push(format!(
                "at {offset}: {} follows a gap at sequence {gap}",
                describe_batch(sent)
            )),
            (Some(_), _) => {}
        }
    }
}

fn describe_batch(sent: &SentBatch) -> String {
    let last = sent.first_seq + u64::from(sent.count) - 1;
    let kind = if sent.producer.is_some() { "idempotent " } else { "" };
    format!(
        "batch {}..={last} of {kind}writer {} (connection {})",
        sent.first_seq, sent.writer, sent.session
    )
}
