//! Checks the logs' contents against the responses that clients received.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use node::Partition;
use storage::log::LogError;
use storage::record_batch::{BatchHeader, Records, verify_crc};

use super::super::model::{ObservedBatch, PartitionModel};
use super::super::report::{Broken, Report, broken};
use super::super::world::World;

pub(crate) const ACKED_SURVIVES: &str = "1 batches acknowledged with acks=all survive";
const SURVIVES_KILL: &str = "1 a process kill loses no written batch";
const VISIBLE: &str = "2 visible batches survive unchanged";
const NO_GAPS: &str = "3 offsets are assigned once, without gaps";
pub(crate) const EXACTLY_ONCE: &str = "4 a batch is in the log once";
const SEQUENCE: &str = "4 an idempotent producer's batches are in order";
const REJECTED: &str = "rejected batches are not in the log";
const NOT_TRUNCATED: &str = "10 corruption below the synced mark is not truncated";
const DELETED: &str = "acknowledged record deletions are durable";
const RETENTION: &str = "retention removes only expired records";
const READABLE: &str = "records below the high watermark are readable";

/// Maximum bytes per read.
const READ_BYTES: u64 = 700;
const MAX_DECOMPRESSED: usize = 1 << 20;

impl World {
    /// A `write.caching` partition that could not be opened, for example on a full disk, reveals its losses only later.
    fn reset_offline_cached_models(&mut self) {
        let open: Vec<_> = (self.user_partitions().iter())
            .filter(|partition| partition.out_of_service().is_none())
            .map(|partition| partition.id)
            .collect();
        let closed = self
            .partitions
            .iter_mut()
            .filter(|(id, model)| model.is_cached && !open.contains(id));
        closed.for_each(|(_, model)| model.truncate(0));
    }

    /// Rereads and checks all logs after a restart.
    pub(crate) fn check_logs_after_start(&mut self, is_fault_free: bool) -> Result<(), Broken> {
        let loses_cache = self.may_lose_cache();
        let had_faults = self.faults.disk || !is_fault_free;
        if loses_cache {
            self.reset_offline_cached_models();
        }
        for partition in self.user_partitions() {
            let reader = partition.reader().clone();
            let end = reader.end_offset();
            let is_up = partition.out_of_service().is_none();
            let (start, mark) = (reader.start_offset(), reader.high_watermark().offset);
            self.trace(format!(
                "{partition} has {start} to {mark} of {end}, in service: {is_up}"
            ));
            let model = self.model(&partition);
            if model.is_cached && loses_cache && is_up {
                model.truncate(end);
            }
            let written = std::mem::take(&mut model.written);
            if !is_up && model.flipped.is_none() {
                // The partition is unreadable until the next start, so keep its written batches for that check.
                self.model(&partition).written = written;
                continue;
            }
            let known_end = model.end();
            if is_up && end < known_end && model.flipped.is_some() {
                return broken(
                    NOT_TRUNCATED,
                    format!("{partition} was seen up to {known_end} and ends at {end}"),
                );
            }
            if is_up && end < known_end {
                return broken(
                    ACKED_SURVIVES,
                    format!("{partition} was seen up to {known_end} and ends at {end}"),
                );
            }
            self.check_log_start(&partition, None)?;
            // For expired segments, the producer snapshot keeps only each producer's last batch.
            let producers = self.producers.iter_mut();
            producers.for_each(|producer| producer.forget_below(partition.id, start));
            self.read_from(&partition, reader.start_offset())?;
            self.check_acked(&partition, is_up)?;
            if !loses_cache && !had_faults && is_up {
                self.report.checked(SURVIVES_KILL);
                let model = self.model(&partition);
                let start = reader.start_offset();
                let lost = written
                    .iter()
                    .find(|written| written.base_offset >= start && !model.offsets.contains_key(&written.token));
                if let Some(lost) = lost.filter(|_| model.flipped.is_none()) {
                    return broken(
                        SURVIVES_KILL,
                        format!("{partition} lost the batch written at {}", lost.base_offset),
                    );
                }
            }
            let mark = reader.high_watermark().offset;
            if is_up && is_fault_free && mark != reader.end_offset() {
                let end = reader.end_offset();
                return broken(
                    READABLE,
                    format!("{partition} ends at {end}, and its high watermark is {mark}"),
                );
            }
        }
        Ok(())
    }

    fn check_acked(&mut self, partition: &Arc<Partition>, is_up: bool) -> Result<(), Broken> {
        self.report.checked(ACKED_SURVIVES);
        let start = partition.reader().start_offset();
        let model = self.model(partition);
        let limit = model.flipped.unwrap_or(i64::MAX);
        for (base, token) in model.acked.range(start..) {
            let is_present = model.log.get(base).is_some_and(|placed| placed.token == *token);
            if !is_present && *base < limit {
                return broken(
                    ACKED_SURVIVES,
                    format!("{partition} has no batch {token} at {base}, in service: {is_up}"),
                );
            }
        }
        Ok(())
    }

    /// Reads from `from` to the high watermark, and adds new batches to the model.
    pub(crate) fn read_from(&mut self, partition: &Arc<Partition>, from: i64) -> Result<(), Broken> {
        let reader = partition.reader().clone();
        let mut next = from.max(reader.start_offset());
        loop {
            let limit = reader.high_watermark();
            if next >= limit.offset {
                return Ok(());
            }
            let read = reader
                .read(next, limit, READ_BYTES)
                .map(|slice| slice.map(|slice| slice.read()));
            let bytes = match read {
                Ok(Some(Ok(bytes))) => bytes,
                Ok(None) => return broken(READABLE, format!("{partition} has nothing at {next} below {limit:?}")),
                Ok(Some(Err(_))) | Err(LogError::Io { .. }) if self.had_disk_fault() || self.is_stopped() => {
                    return Ok(());
                }
                Ok(Some(Err(error))) => return broken(READABLE, format!("{partition} at {next}: {error}")),
                Err(error) if self.is_flipped(partition) => {
                    self.report.outcome("reads refused for a flipped bit");
                    self.trace(format!("{partition} at {next}: {error}"));
                    return Ok(());
                }
                Err(error) => return broken(READABLE, format!("{partition} at {next}: {error}")),
            };
            let Some(after) = self.observe_batches(partition, next, bytes.into())? else {
                return Ok(());
            };
            if after <= next {
                return broken(READABLE, format!("{partition}: a read from {next} ends at {after}"));
            }
            next = after;
        }
    }

    pub(crate) fn is_flipped(&self, partition: &Partition) -> bool {
        self.partitions
            .get(&partition.id)
            .is_some_and(|model| model.flipped.is_some())
    }

    /// Checks and records batches read at offset `from`. Returns the next offset, or `None` on reaching injected
    /// corruption.
    pub(crate) fn observe_batches(
        &mut self,
        partition: &Arc<Partition>,
        from: i64,
        mut bytes: Bytes,
    ) -> Result<Option<i64>, Broken> {
        let is_flipped = self.is_flipped(partition);
        let mut next = from;
        let mut is_first = true;
        while !bytes.is_empty() {
            let (header, observed, batch_len) = match parse(&bytes) {
                Ok(parsed) => parsed,
                Err(_) if is_flipped => {
                    self.report.outcome("flipped bits seen by consumers");
                    return Ok(None);
                }
                Err(error) => return broken(READABLE, format!("{partition} at {next}: {error}")),
            };
            let _ = bytes.split_to(batch_len);
            if is_first && !(header.base_offset <= from && from < observed.next_offset) && !is_flipped {
                let (base, end) = (header.base_offset, observed.next_offset);
                return broken(
                    "7 index lookups match a scan",
                    format!("{partition}: a read from {from} begins with the batch {base}..{end}"),
                );
            }
            is_first = false;
            next = observed.next_offset;
            let result = self.observe_batch(partition, &header, observed);
            match result {
                Err(_) if is_flipped => {
                    self.report.outcome("flipped bits seen by consumers");
                    return Ok(None);
                }
                result => result?,
            }
        }
        Ok(Some(next))
    }

    fn observe_batch(
        &mut self,
        partition: &Arc<Partition>,
        header: &BatchHeader,
        batch: ObservedBatch,
    ) -> Result<(), Broken> {
        let sent = self.sent.get(&batch.token).cloned();
        self.model(partition);
        let World {
            partitions,
            report,
            trace,
            ..
        } = self;
        let Some(model) = partitions.get_mut(&partition.id) else {
            return Ok(());
        };
        let base = header.base_offset;
        let at = format!("{partition} at {base}");
        if let Some(known) = model.log.get(&base) {
            report.checked(VISIBLE);
            if *known != batch {
                return broken(VISIBLE, format!("{at}: {known:?} was seen, now {batch:?}"));
            }
            return Ok(());
        }
        check_new(model, report, header, &batch, &at)?;
        report.checked(REJECTED);
        match sent {
            None => return broken(REJECTED, format!("{at}: batch {} was never sent", batch.token)),
            Some(sent) if sent.partition != partition.id => {
                return broken(
                    REJECTED,
                    format!("{at}: batch {} was sent to {:?}", batch.token, sent.partition),
                );
            }
            Some(sent) if !sent.may_be_in_log => {
                return broken(REJECTED, format!("{at}: batch {} was refused every time", batch.token));
            }
            Some(_) => {}
        }
        trace.number(batch.hash);
        model.offsets.insert(batch.token, base);
        model.log.insert(base, batch);
        Ok(())
    }

    /// Checks that retention or DeleteRecords justifies the log start offset. `log_bytes` is the log's size, or `None`
    /// if the log may have been larger when retention ran.
    pub(crate) fn check_log_start(&mut self, partition: &Arc<Partition>, log_bytes: Option<u64>) -> Result<(), Broken> {
        let start = partition.reader().start_offset();
        // Retention may have run before the clock was set back.
        let now_ms = self.clock.true_wall_ms();
        self.report.checked(RETENTION);
        let model = self.model(partition);
        if start > model.start {
            if model.flipped.is_none()
                && start > model.requested_start
                && let Err(reason) = model.may_be_removed_below(start, now_ms, log_bytes)
            {
                return broken(RETENTION, format!("{partition} begins at {start}: {reason}"));
            }
            model.start = start;
            self.report.outcome("log starts moved by retention");
        }
        // If recovery found corruption, the log may be entirely unreadable.
        let model = self.model(partition);
        if start < model.acked_start && model.flipped.is_none() && partition.out_of_service().is_none() {
            let answered = model.acked_start;
            return broken(
                DELETED,
                format!("{partition} starts at {start}, but {answered} was acknowledged"),
            );
        }
        // Corruption below the deleted offset puts the high watermark below the log start offset.
        let mark = partition.reader().high_watermark().offset;
        if start > mark && partition.out_of_service().is_none() {
            return broken(
                RETENTION,
                format!("{partition} begins at {start}, above its high watermark {mark}"),
            );
        }
        Ok(())
    }

    /// Discards the models of deleted topics.
    pub(crate) fn drop_deleted_topics(&mut self) {
        let Some(node) = self.node() else { return };
        let image = node.image();
        let ids: BTreeSet<_> = image.topics().map(|topic| topic.id).collect();
        self.partitions.retain(|id, _| ids.contains(&id.topic_id));
        self.compacted.retain(|id, _| ids.contains(&id.topic_id));
        let gone = |id: &storage::journal::GroupId| !ids.contains(&id.topic_id);
        self.producers.iter_mut().for_each(|producer| producer.leave_all(&gone));
    }
}

/// A new batch must directly follow the last observed batch.
fn check_new(
    model: &mut PartitionModel,
    report: &mut Report,
    header: &BatchHeader,
    placed: &ObservedBatch,
    at: &str,
) -> Result<(), Broken> {
    report.checked(NO_GAPS);
    let end = model.end();
    if header.base_offset != end && !(model.log.is_empty() || header.base_offset == model.start) {
        return broken(NO_GAPS, format!("{at}: the previous batch ends at {end}"));
    }
    if header.base_offset < end {
        return broken(NO_GAPS, format!("{at}: offsets up to {end} were assigned before"));
    }
    if header.base_offset != end {
        // The batches in the gap expired unobserved because reads failed, so the expected sequence numbers are unknown.
        model.sequences.clear();
    }
    report.checked(EXACTLY_ONCE);
    if let Some(other) = model.offsets.get(&placed.token) {
        return broken(
            EXACTLY_ONCE,
            format!("{at}: batch {} is already at {other}", placed.token),
        );
    }
    if header.has_producer() {
        report.checked(SEQUENCE);
        let sequence = header.base_sequence;
        let expected = model.sequences.insert(header.producer_id, header.last_sequence() + 1);
        if expected.is_some_and(|expected| expected != sequence) {
            let producer = header.producer_id;
            return broken(
                SEQUENCE,
                format!("{at}: producer {producer} sequence {sequence}, not {expected:?}"),
            );
        }
    }
    Ok(())
}

fn parse(bytes: &Bytes) -> Result<(BatchHeader, ObservedBatch, usize), String> {
    let header = BatchHeader::parse(bytes).map_err(|error| error.to_string())?;
    let batch = bytes.get(..header.size()).ok_or("a truncated batch")?;
    verify_crc(batch, &header).map_err(|error| error.to_string())?;
    let batch = bytes.slice(..header.size());
    let mut token = None;
    let mut timestamps = Vec::new();
    for record in Records::new(&batch, MAX_DECOMPRESSED).map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        timestamps.push(record.timestamp);
        let key = record
            .key
            .as_deref()
            .and_then(|key| key.try_into().ok())
            .map(u64::from_be_bytes);
        token = token.or(key);
    }
    let placed = ObservedBatch {
        token: token.ok_or("a record without our key")?,
        next_offset: header.next_offset(),
        epoch: header.leader_epoch,
        hash: hash_of(&batch),
        size: batch.len() as u64,
        timestamps,
    };
    Ok((header, placed, batch.len()))
}

fn hash_of(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
