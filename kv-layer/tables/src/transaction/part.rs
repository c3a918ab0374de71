//! The part of a transaction that falls into one partition: its validation and its batch.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use consensus::BatchEnd;
use model::{Error, Result};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use crate::store::{
    Blocked, OnlyIf, Outcome, PredicateReads, ReadSet, UniqueKeys, Write, WriteId, for_each_batch, read_log,
};
use crate::table::Table;

/// The header in which the rows of a multi-partition transaction carry its id.
pub const COMMIT_HEADER: &str = "commit";

/// The reads and writes of a transaction in one partition.
pub(crate) struct TxnPart {
    pub(crate) table: Arc<Table>,
    /// Preconditions on rows that are only read.
    pub(crate) reads: Vec<(Bytes, OnlyIf)>,
    /// Queries that must not have any new matches.
    pub(crate) searches: PredicateReads,
    pub(crate) writes: Vec<Write>,
    /// The idempotency id of each write, or empty.
    pub(crate) ids: Vec<WriteId>,
    /// Tables that were read as missing. The local coordinator checks that they still are.
    pub(crate) missing_tables: Vec<String>,
}

impl TxnPart {
    /// An empty part for this table.
    pub(crate) fn of(table: Arc<Table>) -> Self {
        TxnPart {
            table,
            reads: Vec::new(),
            searches: PredicateReads::default(),
            writes: Vec::new(),
            ids: Vec::new(),
            missing_tables: Vec::new(),
        }
    }
}

/// The result of validating one part.
pub(crate) struct PartResult {
    pub(super) is_refused: bool,
    pub(crate) outcomes: Vec<Outcome>,
    /// The end of the uncommitted records on which the outcomes depend, if any.
    pub(super) depends_on: Option<BatchEnd>,
    /// The log end offset at validation, which is a lower bound for later writes.
    pub(crate) from: i64,
}

/// Assigns consecutive offsets to the written rows, starting at `first`. Returns the next offset.
pub(crate) fn assign_offsets(outcomes: &mut [Outcome], first: Outcome) -> i64 {
    let Outcome::Written(mut next) = first else {
        unreachable!("locked rows have no preconditions")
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
    /// Validates the part. The caller must hold the gate.
    pub(crate) fn validate(&self, unique: &UniqueKeys) -> Result<PartResult, Blocked> {
        let (table, reads, writes) = (&self.table, &self.reads, &self.writes);
        table.check_writable(writes)?;
        table.check_write_ids(&self.ids, writes)?;
        let keys = reads.iter().map(|(key, _)| key);
        let keys = keys.chain(writes.iter().map(|write| &write.key));
        table.check_not_held(keys.clone())?;
        table.check_unlocked(keys.clone(), unique)?;
        if table.backlog_bytes_if_over_limit().is_some() {
            return Err(Blocked::Retry);
        }
        // Deletions may use the reserved disk space.
        if writes.iter().any(|write| write.value.is_some()) {
            table.check_disk_space().map_err(Blocked::Failed)?;
            table.check_memory_for_inserts(writes)?;
        }
        table.check_phantoms(&self.searches, true)?;
        // Read the time once, so that no row expires between the checks.
        let now_ms = table.now_ms();
        table.delete_expired(table.expiry_tombstones(keys, now_ms))?;
        let refused = match table.check_preconditions(reads, writes, now_ms) {
            Some(refused) => Some(refused),
            None => {
                let rows = writes.iter().map(|write| table.keydir.hash(&write.key));
                match table.check_unique(unique, rows.enumerate(), now_ms) {
                    Ok(expired) => table.delete_expired(expired).map(|()| None)?,
                    Err(violation) => Some(violation.into_outcomes(reads.len(), writes.len())),
                }
            }
        };
        Ok(PartResult {
            is_refused: refused.is_some(),
            outcomes: refused.unwrap_or_else(|| table.outcomes_with_placeholder_offsets(reads.len(), writes, now_ms)),
            depends_on: table.uncommitted_end(),
            from: table.reader.end_offset(),
        })
    }
}

/// Builds the batch for one partition. `None` if there is nothing to write.
pub(crate) fn build_batch(part: &TxnPart, outcomes: &[Outcome], txn_id: u64) -> Result<Option<Bytes>> {
    let txn_id = Bytes::from(format!("{txn_id:016x}"));
    let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), part.table.node.clock().wall_ms());
    for (index, (write, outcome)) in part.writes.iter().zip(&outcomes[part.reads.len()..]).enumerate() {
        if matches!(outcome, Outcome::Written(_)) {
            let txn_header = (COMMIT_HEADER, Some(txn_id.clone()));
            write.add_to(&mut batch, now_ms, part.ids.get(index), Some(txn_header));
        }
    }
    if batch.is_empty() {
        return Ok(None);
    }
    let bytes = batch.try_build().map_err(|error| Error::invalid(error.to_string()))?;
    Ok(Some(bytes))
}

impl TxnPart {
    /// Commits a transaction that has only this part.
    pub(crate) async fn commit_single(self) -> Result<Vec<Outcome>> {
        let (table, reads, searches, ids) = (self.table, self.reads, Arc::new(self.searches), self.ids);
        let read_set = ReadSet { reads, searches, ids };
        let decided = table.decide_together(read_set, self.writes).await?;
        let mut outcomes = Vec::with_capacity(decided.len());
        // In reverse, because waiting for the last write covers all earlier ones.
        for decided in decided.into_iter().rev() {
            outcomes.push(table.settled(decided).await?);
        }
        outcomes.reverse();
        Ok(outcomes)
    }
}

/// Finds the ids of the transactions with rows in `from..end`, each with the offset of its first row.
pub(crate) fn find_txn_ids(table: &Table, mut from: i64, end: i64) -> Result<HashMap<u64, i64>> {
    let (mut txn_ids, limit) = (HashMap::new(), table.reader.high_watermark());
    while from < end {
        let Some(bytes) = read_log(&table.reader, from, limit)? else {
            break;
        };
        for_each_batch(&bytes, |_, header, batch| {
            from = header.next_offset();
            for record in table.records(batch)? {
                let record = record?;
                let txn_id = record.headers.iter().find(|header| header.key == COMMIT_HEADER);
                let txn_id = txn_id.and_then(|txn_id| str::from_utf8(txn_id.value.as_deref()?).ok());
                if let Some(txn_id) = txn_id.and_then(|txn_id| u64::from_str_radix(txn_id, 16).ok()) {
                    txn_ids.entry(txn_id).or_insert(header.base_offset);
                }
            }
            Ok(())
        })?;
    }
    Ok(txn_ids)
}
