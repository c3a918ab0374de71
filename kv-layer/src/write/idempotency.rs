//! Detects retries of writes with an id. A leader builds its ledgers from the log's tail once per epoch, then updates them under the
//! gate.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::{Error, Result};
use storage::record_batch::{Record, Records};

use crate::runtime::yield_now;
use crate::store::{
    Blocked, EarlierAttempt, EpochLedger, KEPT_MS, Ledger, ONCE, Write, WriteId, for_each_batch, read_log, unavailable,
};
use crate::table::Table;

/// So far back the log is read for ids with a sequence, in milliseconds: their clients repeat at once, and give up within a minute.
const SEQUENCES_MS: i64 = 120_000;

impl Table {
    /// Waits until writes with these ids can be checked. The log is read on the caller's thread, a piece at a time.
    pub(crate) async fn recall(&self, ids: &[WriteId]) -> Result<()> {
        let Some(once) = ids.first() else { return Ok(()) };
        while self.with_ledger(once, |_| ()).is_err() {
            self.await_leadership().await?;
            let end = self.begin_ledger(once)?;
            if self.reader.high_watermark().offset < end {
                self.settle_all().await?;
            }
            if let Some(kept) = self.ledgers.of(once).lock().as_mut() {
                self.read_ids(kept, once)?;
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Has a ledger of this epoch. Answers up to where the log is to be read for it.
    fn begin_ledger(&self, once: &WriteId) -> Result<i64> {
        let _nothing_is_appended = self.gate.lock();
        let epoch = self.partition.leader_epoch().ok_or_else(|| self.not_led())?;
        let mut kept = self.ledgers.of(once).lock();
        kept.take_if(|kept| kept.epoch != epoch);
        let now_ms = self.write_time_ms();
        let from_ms = self.now_ms() - if once.sequence > 0 { SEQUENCES_MS } else { KEPT_MS };
        let kept = kept.get_or_insert_with(|| EpochLedger {
            epoch,
            ledger: Ledger::new(now_ms, from_ms),
            from_ms,
            next: None,
            end: self.reader.end_offset(),
        });
        Ok(kept.end)
    }

    /// Notes the ids of this kind in the next piece of the log.
    fn read_ids(&self, kept: &mut EpochLedger, kind: &WriteId) -> Result<()> {
        let limit = self.reader.high_watermark();
        if kept.is_whole() || limit.offset < kept.end {
            return Ok(());
        }
        let Some(next) = kept.next else {
            let first = self
                .reader
                .offset_for_timestamp(kept.from_ms, limit, self.max_decompressed);
            kept.next = Some(first.map_err(unavailable)?.map_or(kept.end, |first| first.offset));
            return Ok(());
        };
        let next = next.max(self.reader.start_offset());
        let Some(bytes) = read_log(&self.reader, next, limit)? else {
            kept.next = Some(kept.end);
            return Ok(());
        };
        let (cleaned, now_ms) = (self.cleaned_until(), self.write_time_ms());
        for_each_batch(&bytes, |_, header, batch| {
            if header.base_offset < cleaned {
                // The cleaner may have removed an earlier record for one of these.
                kept.ledger.may_lack(header.max_timestamp.min(now_ms));
            }
            // The table's own batches have no producer.
            if header.producer_id < 0 && header.base_offset < kept.end {
                for record in Records::new(batch, self.max_decompressed).map_err(unavailable)? {
                    let record = record.map_err(unavailable)?;
                    if let Some(once) = id_of(&record).filter(|once| (once.sequence > 0) == (kind.sequence > 0)) {
                        let (key, value) = (record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                        kept.ledger
                            .note(&once, key, value, record.offset, record.timestamp.min(now_ms));
                    }
                }
            }
            kept.next = Some(header.next_offset());
            Ok(())
        })
    }

    /// The end of the last segment that the cleaner has written.
    fn cleaned_until(&self) -> i64 {
        let segments = self.reader.segments();
        let last = segments.windows(2).rfind(|pair| pair[0].cleaned().is_some());
        last.map_or(0, |pair| pair[1].base_offset())
    }

    /// Does something with the ledger for an id, if that has all.
    fn with_ledger<T>(&self, once: &WriteId, act: impl FnOnce(&mut Ledger) -> T) -> Result<T> {
        let (mut kept, epoch) = (self.ledgers.of(once).lock(), self.partition.leader_epoch());
        let kept = kept
            .as_mut()
            .filter(|kept| Some(kept.epoch) == epoch && kept.is_whole());
        kept.map(|kept| act(&mut kept.ledger)).ok_or_else(|| self.not_led())
    }

    fn not_led(&self) -> Error {
        match self.has_company() && self.serves() {
            true => self.led_elsewhere(),
            false => self.out_of_service(),
        }
    }

    /// Refuses writes, each with its id, unless no other try has done any of them. Only under the gate.
    pub(crate) fn check_write_ids(&self, ids: &[WriteId], writes: &[Write]) -> Result<(), Blocked> {
        let Some(first) = ids.first() else { return Ok(()) };
        let check = |ledger: &mut Ledger| {
            let is_new = |(once, write): (&WriteId, &Write)| ledger.earlier(once, &write.key) == Ok(None);
            ids.iter().zip(writes).all(is_new)
        };
        match self.with_ledger(first, check).map_err(Blocked::Failed)? {
            true => Ok(()),
            false => Err(Blocked::Failed(WriteId::overtaken())),
        }
    }

    /// A write with an id was appended. Only under the gate.
    pub(crate) fn note_write_id(&self, once: &WriteId, key: &[u8], value: Option<&[u8]>, offset: i64) {
        if let Some(kept) = self.ledgers.of(once).lock().as_mut() {
            kept.ledger.note(once, key, value, offset, self.write_time_ms());
        }
    }

    /// The same of the rows of a commit over several partitions, from this offset on.
    pub(crate) fn note_held(&self, records: &[Record], base: i64) {
        for (record, offset) in records.iter().zip(base..) {
            if let (Some(once), Some(key)) = (id_of(record), &record.key) {
                self.note_write_id(&once, key, record.value.as_deref(), offset);
            }
        }
    }

    /// What other tries have made of writes of one request, each with its row's key. Nothing of it can be lost.
    pub(crate) async fn earlier(&self, writes: &[(Bytes, WriteId)]) -> Result<Vec<Option<EarlierAttempt>>> {
        let Some((_, first)) = writes.first() else {
            return Ok(Vec::new());
        };
        let (found, write_epoch) = loop {
            self.await_leadership().await?;
            self.recall(&[*first]).await?;
            match self.look_for_tries(first, writes) {
                Ok(found) => break found,
                Err(put) => self.wait_out(put).await?,
            }
        };
        if found.iter().any(Option::is_some) {
            self.settle_all().await?;
            self.confirm_leadership(write_epoch).await?;
        }
        Ok(found)
    }

    /// The same in memory alone, with the epoch that it is of.
    fn look_for_tries(
        &self,
        first: &WriteId,
        writes: &[(Bytes, WriteId)],
    ) -> Result<(Vec<Option<EarlierAttempt>>, i64), Blocked> {
        let _gate = self.gate.lock();
        self.lead_for_checks()?;
        // A commit over several partitions that holds one of the rows may be another try.
        if let Some(hold) = self.holds.of_any(writes.iter().map(|(key, _)| self.keydir.hash(key))) {
            return Err(Blocked::Lock(hold));
        }
        let now_ms = self.write_time_ms();
        let look = |ledger: &mut Ledger| {
            ledger.give_up_before(first, now_ms);
            let found = writes.iter().map(|(key, once)| ledger.earlier(once, key));
            let found = found.collect::<Result<Vec<_>>>()?;
            match found.contains(&None) && ledger.is_in_doubt(first, now_ms) {
                false => Ok(found),
                true => Err(Error::Unavailable(format!(
                    "{} no longer has the idempotency keys from the time of the first attempt, which may have been done: check before you retry",
                    self.partition
                ))),
            }
        };
        let found = self.with_ledger(first, look).and_then(|found| found);
        Ok((found.map_err(Blocked::Failed)?, self.write_epoch()))
    }

    /// Forgets the ids that are old enough, and all where another node leads.
    pub(crate) fn tidy_ledgers(&self) {
        let mut size = 0;
        for kept in &self.ledgers.kept {
            let mut kept = kept.lock();
            kept.take_if(|kept| Some(kept.epoch) != self.partition.leader_epoch());
            if let Some(kept) = kept.as_mut() {
                kept.ledger.tidy(self.now_ms());
                size += kept.ledger.size();
            }
        }
        if self.ledgers.size.swap(size, Ordering::Relaxed) != size {
            self.count_memory();
        }
    }
}

fn id_of(record: &Record) -> Option<WriteId> {
    let header = record.headers.iter().rfind(|header| header.key == ONCE)?;
    WriteId::read(header.value.as_deref()?)
}
