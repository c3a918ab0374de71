//! The part of a transaction that falls into one partition: its validation and its batch.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use consensus::BatchEnd;
use model::{Error, Result};
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, Records};

use crate::store::{
    Blocked, OnlyIf, Outcome, PredicateReads, ReadSet, UniqueKeys, Write, WriteId, for_each_batch, read_log,
    unavailable,
};
use crate::table::Table;

/// The header that the rows of a decision have, with its mark.
pub const COMMIT_HEADER: &str = "commit";

/// The reads and writes of a transaction in one partition.
pub(crate) struct TxnPart {
    pub(crate) table: Arc<Table>,
    /// What has to hold of rows that are not written.
    pub(crate) reads: Vec<(Bytes, OnlyIf)>,
    /// Searches that would find nothing new.
    pub(crate) searches: PredicateReads,
    pub(crate) writes: Vec<Write>,
    /// The id of each write, if they have any.
    pub(crate) ids: Vec<WriteId>,
}

impl TxnPart {
    /// Nothing of this table yet.
    pub(crate) fn of(table: Arc<Table>) -> Self {
        TxnPart {
            table,
            reads: Vec::new(),
            searches: PredicateReads::default(),
            writes: Vec::new(),
            ids: Vec::new(),
        }
    }
}

/// The result of validating one part.
pub(crate) struct PartResult {
    pub(crate) outcomes: Vec<Outcome>,
    /// What that rests on, where it can still be lost.
    pub(super) rests_on: Option<BatchEnd>,
    /// Whoever writes from now on writes at or above this offset.
    pub(crate) from: i64,
}

/// Gives the written rows their offsets, from that of the first on; answers their end.
pub(crate) fn assign_offsets(outcomes: &mut [Outcome], first: Outcome) -> i64 {
    let Outcome::Written(mut next) = first else {
        unreachable!("a batch of rows is written")
    };
    for outcome in outcomes {
        if let Outcome::Written(offset) = outcome {
            *offset = next;
            next += 1;
        }
    }
    next
}

impl TxnPart {
    /// Whether something does not hold, and what is known then. Only under the gate.
    pub(crate) fn check(&self, unique: &UniqueKeys) -> Result<(bool, PartResult), Blocked> {
        let TxnPart {
            table,
            reads,
            searches,
            writes,
            ids,
        } = self;
        table.check_not_linked(writes)?;
        table.check_write_ids(ids, writes)?;
        table.check_no_transaction()?;
        let keys = reads.iter().map(|(key, _)| key);
        let keys = keys.chain(writes.iter().map(|write| &write.key));
        let hold = table.holds.of_any(keys.clone().map(|key| table.keydir.hash(key)));
        if let Some(hold) = hold.or_else(|| table.holds_value(unique)) {
            return Err(Blocked::Lock(hold));
        }
        if table.is_crowded().is_some() {
            return Err(Blocked::Retry);
        }
        // What deletes may use the reserve of the disk.
        if writes.iter().any(|write| write.value.is_some()) {
            let room = table.node.check_room(&table.partition);
            room.map_err(|full| Blocked::Failed(Error::Full(full.to_string())))?;
            table
                .refuse_new_of(writes)
                .map_or(Ok(()), |full| Err(Blocked::Failed(full)))?;
        }
        table.look_at_last(searches)?;
        // One time for all: no row may end between them.
        let ends_now = table.now_ms();
        let ended = table.deletions_before(keys, ends_now);
        if !ended.is_empty() {
            table.delete_ended(ended)?;
        }
        let refused = match table.refuse(reads, writes, ends_now) {
            Some(refused) => Some(refused),
            None => {
                let rows = writes.iter().map(|write| table.keydir.hash(&write.key));
                match table.claim(unique, rows.enumerate(), ends_now) {
                    Ok(ended) if ended.is_empty() => None,
                    Ok(ended) => table.delete_ended(ended).map(|()| None)?,
                    Err(taken) => Some(taken.outcomes(reads.len(), writes.len())),
                }
            }
        };
        let is_refused = refused.is_some();
        let grounds = PartResult {
            outcomes: refused.unwrap_or_else(|| table.outcomes(reads.len(), writes, ends_now)),
            rests_on: table.unsettled(),
            from: table.reader.end_offset(),
        };
        Ok((is_refused, grounds))
    }
}

/// The rows that are to be written to one partition, as a batch; `None` where there are none.
pub(crate) fn build_batch(part: &TxnPart, outcomes: &[Outcome], mark: u64) -> Result<Option<Bytes>> {
    let mark = Bytes::from(format!("{mark:016x}"));
    let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), part.table.node.clock().wall_ms());
    for (place, (write, outcome)) in part.writes.iter().zip(&outcomes[part.reads.len()..]).enumerate() {
        if matches!(outcome, Outcome::Written(_)) {
            let mut headers = write.headers();
            headers.extend(part.ids.get(place).map(WriteId::header));
            headers.push((COMMIT_HEADER, Some(mark.clone())));
            headers.extend(part.ids.get(place).and_then(WriteId::keep_header));
            let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_deref())).collect();
            batch.push(now_ms, Some(&write.key), write.value.as_deref(), &headers);
        }
    }
    if batch.is_empty() {
        return Ok(None);
    }
    let bytes = batch.try_build().map_err(|error| Error::invalid(error.to_string()))?;
    Ok(Some(bytes))
}

impl TxnPart {
    /// A commit of this part alone.
    pub(crate) async fn commit_alone(self) -> Result<Vec<Outcome>> {
        let (table, reads, searches, ids) = (self.table, self.reads, Arc::new(self.searches), self.ids);
        let read_set = ReadSet { reads, searches, ids };
        let decided = table.decide_together(read_set, self.writes).await?;
        let mut outcomes = Vec::with_capacity(decided.len());
        // The last one's wait is that of all.
        for decided in decided.into_iter().rev() {
            outcomes.push(table.settled(decided).await?);
        }
        outcomes.reverse();
        Ok(outcomes)
    }
}

/// The marks of all rows of commits that lie there, each with the offset of its first row.
pub(crate) fn find_txn_ids(table: &Table, mut from: i64, end: i64) -> Result<HashMap<u64, i64>> {
    let (mut marks, limit) = (HashMap::new(), table.reader.high_watermark());
    while from < end {
        let Some(bytes) = read_log(&table.reader, from, limit)? else {
            break;
        };
        for_each_batch(&bytes, |_, header, batch| {
            from = header.next_offset();
            for record in Records::new(batch, table.max_decompressed).map_err(unavailable)? {
                let record = record.map_err(unavailable)?;
                let mark = record.headers.iter().find(|header| header.key == COMMIT_HEADER);
                let mark = mark.and_then(|mark| str::from_utf8(mark.value.as_deref()?).ok());
                if let Some(mark) = mark.and_then(|mark| u64::from_str_radix(mark, 16).ok()) {
                    marks.entry(mark).or_insert(header.base_offset);
                }
            }
            Ok(())
        })?;
    }
    Ok(marks)
}
