//! Detects retries of writes with an id. A leader builds its ledgers from the log's tail once per epoch, then updates them under the
//! gate.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::{Error, Result};
use storage::record_batch::Record;

use crate::runtime::yield_now;
use crate::store::{
    Blocked, EarlierAttempt, EpochLedger, ID_RETENTION_MS, Ledger, WRITE_ID_HEADER, Write, WriteId, for_each_batch,
    read_log, unavailable,
};
use crate::table::Table;

/// How far back the log is read for ids with a sequence. Their clients retry immediately, and give up within a minute.
const SEQUENCE_WINDOW_MS: i64 = 120_000;

impl Table {
    /// Loads the ledger for these ids, if necessary. Reads the log in chunks on the caller's thread.
    pub(crate) async fn load_ledger(&self, ids: &[WriteId]) -> Result<()> {
        let Some(id) = ids.first() else { return Ok(()) };
        while self.with_ledger(id, |_| ()).is_err() {
            self.await_leadership().await?;
            let end = self.begin_ledger(id)?;
            if self.reader.high_watermark().offset < end {
                self.settle_all().await?;
            }
            if let Some(state) = self.ledgers.ledger_for(id).lock().as_mut() {
                self.load_next_write_ids(state, id)?;
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Creates the ledger of this epoch, if necessary. Returns the offset up to which it must be loaded.
    fn begin_ledger(&self, id: &WriteId) -> Result<i64> {
        let _gate = self.gate.lock();
        let epoch = self.partition.leader_epoch().ok_or_else(|| self.leadership_error())?;
        let mut state = self.ledgers.ledger_for(id).lock();
        state.take_if(|state| state.epoch != epoch);
        let now_ms = self.write_time_ms();
        let window_ms = match id.sequence {
            0 => ID_RETENTION_MS,
            _ => SEQUENCE_WINDOW_MS,
        };
        let from_ms = self.now_ms() - window_ms;
        let state = state.get_or_insert_with(|| EpochLedger {
            epoch,
            ledger: Ledger::new(now_ms, from_ms),
            from_ms,
            next: None,
            end: self.reader.end_offset(),
        });
        Ok(state.end)
    }

    /// Loads the ids of this kind (with or without a sequence) from the next chunk of the log.
    fn load_next_write_ids(&self, state: &mut EpochLedger, kind: &WriteId) -> Result<()> {
        let limit = self.reader.high_watermark();
        if state.is_loaded() || limit.offset < state.end {
            return Ok(());
        }
        let Some(next) = state.next else {
            let first = self
                .reader
                .offset_for_timestamp(state.from_ms, limit, self.max_decompressed);
            state.next = Some(first.map_err(unavailable)?.map_or(state.end, |first| first.offset));
            return Ok(());
        };
        let next = next.max(self.reader.start_offset());
        let Some(bytes) = read_log(&self.reader, next, limit)? else {
            state.next = Some(state.end);
            return Ok(());
        };
        let (cleaned, now_ms) = (self.compacted_end_offset(), self.write_time_ms());
        for_each_batch(&bytes, |_, header, batch| {
            if header.base_offset < cleaned {
                // Compaction may have removed a record that this batch has overwritten.
                state.ledger.mark_incomplete(header.max_timestamp.min(now_ms));
            }
            // The table's own batches have no producer.
            if header.producer_id < 0 && header.base_offset < state.end {
                for record in self.records(batch)? {
                    let record = record?;
                    if let Some(id) = write_id_of(&record).filter(|id| (id.sequence > 0) == (kind.sequence > 0)) {
                        let (key, value) = (record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                        state
                            .ledger
                            .record(&id, key, value, record.offset, record.timestamp.min(now_ms));
                    }
                }
            }
            state.next = Some(header.next_offset());
            Ok(())
        })
    }

    /// The end of the last segment that the cleaner has written.
    fn compacted_end_offset(&self) -> i64 {
        let segments = self.reader.segments();
        let last = segments.windows(2).rfind(|pair| pair[0].cleaned().is_some());
        last.map_or(0, |pair| pair[1].base_offset())
    }

    /// Calls `act` with the ledger for an id. Fails unless it is fully loaded for the current epoch.
    fn with_ledger<T>(&self, id: &WriteId, act: impl FnOnce(&mut Ledger) -> T) -> Result<T> {
        let (mut state, epoch) = (self.ledgers.ledger_for(id).lock(), self.partition.leader_epoch());
        let state = state
            .as_mut()
            .filter(|state| Some(state.epoch) == epoch && state.is_loaded());
        state
            .map(|state| act(&mut state.ledger))
            .ok_or_else(|| self.leadership_error())
    }

    fn leadership_error(&self) -> Error {
        match self.is_replicated() && self.serves() {
            true => self.not_leader(),
            false => self.out_of_service_error(),
        }
    }

    /// Rejects the writes if another attempt has applied any of them. The caller must hold the gate.
    pub(crate) fn check_write_ids(&self, ids: &[WriteId], writes: &[Write]) -> Result<(), Blocked> {
        let Some(first) = ids.first() else { return Ok(()) };
        let check = |ledger: &mut Ledger| {
            let is_new = |(id, write): (&WriteId, &Write)| ledger.lookup(id, &write.key) == Ok(None);
            ids.iter().zip(writes).all(is_new)
        };
        match self.with_ledger(first, check).map_err(Blocked::Failed)? {
            true => Ok(()),
            false => Err(Blocked::Failed(WriteId::overtaken())),
        }
    }

    /// Whether an earlier attempt of this write is known.
    pub(super) fn is_in_ledger(&self, id: &WriteId, key: &[u8]) -> bool {
        matches!(self.with_ledger(id, |ledger| ledger.lookup(id, key)), Ok(Ok(Some(_))))
    }

    /// Records the id of an appended write. The caller must hold the gate.
    pub(crate) fn record_write_id(&self, id: &WriteId, key: &[u8], value: Option<&[u8]>, offset: i64) {
        if let Some(state) = self.ledgers.ledger_for(id).lock().as_mut() {
            state.ledger.record(id, key, value, offset, self.write_time_ms());
        }
    }

    /// Records the ids in a multi-partition transaction's batch, which starts at offset `base`.
    pub(crate) fn record_batch_ids(&self, records: &[Record], base: i64) {
        for (record, offset) in records.iter().zip(base..) {
            if let (Some(id), Some(key)) = (write_id_of(record), &record.key) {
                self.record_write_id(&id, key, record.value.as_deref(), offset);
            }
        }
    }

    /// Returns the outcomes of earlier attempts of a request's writes, after they can be acknowledged.
    pub(crate) async fn earlier_attempts(&self, writes: &[(Bytes, WriteId)]) -> Result<Vec<Option<EarlierAttempt>>> {
        let Some((_, first)) = writes.first() else {
            return Ok(Vec::new());
        };
        let (found, write_epoch) = loop {
            self.await_leadership().await?;
            self.load_ledger(&[*first]).await?;
            match self.find_attempts(first, writes) {
                Ok(found) => break found,
                Err(blocked) => self.await_retry(blocked).await?,
            }
        };
        if found.iter().any(Option::is_some) {
            let end = self.partition.end();
            self.settle_all().await?;
            self.await_min_isr(end).await?;
            self.confirm_leadership(write_epoch).await?;
        }
        Ok(found)
    }

    /// Looks up earlier attempts, which may be uncommitted. Also returns the leader epoch.
    fn find_attempts(
        &self,
        first: &WriteId,
        writes: &[(Bytes, WriteId)],
    ) -> Result<(Vec<Option<EarlierAttempt>>, i64), Blocked> {
        let _gate = self.gate.lock();
        self.check_leader_ready()?;
        // A multi-partition transaction that locks one of the rows may be another attempt.
        if let Some(lock) = self.find_row_lock(writes.iter().map(|(key, _)| key)) {
            return Err(Blocked::Lock(lock));
        }
        let now_ms = self.write_time_ms();
        let lookup = |ledger: &mut Ledger| {
            ledger.fence_earlier_attempts(first, now_ms);
            let found = writes.iter().map(|(key, id)| ledger.lookup(id, key));
            let found = found.collect::<Result<Vec<_>>>()?;
            match found.contains(&None) && ledger.is_in_doubt(first, now_ms) {
                false => Ok(found),
                true => Err(Error::Unavailable(format!(
                    "{} no longer has the idempotency keys from the time of the first attempt, which may have been done: check before you retry",
                    self.partition
                ))),
            }
        };
        let found = self.with_ledger(first, lookup).and_then(|found| found);
        Ok((found.map_err(Blocked::Failed)?, self.write_epoch()))
    }

    /// Expires old ids, and drops the ledgers of past epochs.
    pub(crate) fn expire_write_ids(&self) {
        let mut size = 0;
        for state in &self.ledgers.by_kind {
            let mut state = state.lock();
            state.take_if(|state| Some(state.epoch) != self.partition.leader_epoch());
            if let Some(state) = state.as_mut() {
                state.ledger.expire(self.now_ms());
                size += state.ledger.size();
            }
        }
        if self.ledgers.size.swap(size, Ordering::Relaxed) != size {
            self.update_memory_reservation();
        }
    }
}

fn write_id_of(record: &Record) -> Option<WriteId> {
    let header = record.headers.iter().rfind(|header| header.key == WRITE_ID_HEADER)?;
    WriteId::parse(header.value.as_deref()?)
}
