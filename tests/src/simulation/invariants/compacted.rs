//! Checks compacted logs against every record ever observed in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use node::Partition;
use storage::log::LogError;
use storage::record_batch::{BatchHeader, Record, Records, verify_crc};

use super::super::model::Compacted;
use super::super::report::{Broken, broken};
use super::super::world::World;

const KEEPS_LATEST: &str = "6 the latest record of a key is retained";
const KEEPS_TOMBSTONE: &str = "6 a tombstone is retained until its delete horizon";
const NO_RESURRECTION: &str = "6 deleted keys do not reappear";
const UNCHANGED: &str = "6 compaction does not alter records";
const DIRTY_LOG_INTACT: &str = "6 the uncleaned part of the log is complete";
const KEEPS_LAST_BATCH: &str = "6 the last batch of a producer is retained";
const UNIQUE_KEYS: &str = "6 a clean log has each key once";
const VISIBLE: &str = "2 visible offsets survive in a compacted log";
const INDEX: &str = "7 index lookups match a scan in a compacted log";
const EPOCH: &str = "7 leader epochs match the batches in a compacted log";

/// Maximum bytes per read.
const READ_BYTES: u64 = 700;
const MAX_DECOMPRESSED: usize = 1 << 20;

type Batches = Vec<(BatchHeader, Vec<Record>)>;

impl World {
    /// After a restart, only a suffix of records that were never visible may be missing.
    pub(crate) fn check_compacted_after_start(&mut self) -> Result<(), Broken> {
        for partition in self.compacted_partitions() {
            if partition.out_of_service().is_some() {
                continue;
            }
            let end = partition.reader().end_offset();
            if let Some(model) = self.compacted.get_mut(&partition.id) {
                let seen = model.seen_end;
                if end < seen {
                    return broken(VISIBLE, format!("{partition} was seen up to {seen}, and ends at {end}"));
                }
                model.restarted(end);
            }
            self.observe_new_records(&partition)?;
            self.check_compacted(&partition)?;
        }
        Ok(())
    }

    /// Checks a random compacted partition, including index lookups.
    pub(crate) fn check_any_compacted(&mut self) -> Result<(), Broken> {
        let partitions = self.compacted_partitions();
        let Some(index) = self.random.index(partitions.len()) else {
            return Ok(());
        };
        let partition = partitions[index].clone();
        self.observe_new_records(&partition)?;
        self.check_compacted(&partition)
    }

    pub(crate) fn check_all_compacted(&mut self) -> Result<(), Broken> {
        for partition in self.compacted_partitions() {
            self.observe_new_records(&partition)?;
            self.check_compacted(&partition)?;
        }
        Ok(())
    }

    /// Adds newly committed records to the model. They are not compacted yet, so they must have no gaps.
    pub(crate) fn observe_new_records(&mut self, partition: &Arc<Partition>) -> Result<(), Broken> {
        if partition.out_of_service().is_some() {
            return Ok(());
        }
        let from = self.compacted.entry(partition.id).or_default().seen_end;
        let Some(batches) = self.read_batches(partition, from)? else {
            return Ok(());
        };
        let start = partition.reader().start_offset();
        let model = self.compacted.entry(partition.id).or_default();
        for (header, records) in batches {
            if header.base_offset < model.seen_end {
                continue;
            }
            if header.base_offset != model.seen_end && model.seen_end >= start {
                let seen = model.seen_end;
                return broken(
                    DIRTY_LOG_INTACT,
                    format!("{partition} has nothing from {seen} to {}", header.base_offset),
                );
            }
            if let Err(reason) = model.observe(&header, &records) {
                return broken(UNCHANGED, format!("{partition} at {}: {reason}", header.base_offset));
            }
        }
        Ok(())
    }

    /// Reads all committed batches starting at `from`. Returns `None` after a disk error or a crash.
    fn read_batches(&mut self, partition: &Arc<Partition>, from: i64) -> Result<Option<Batches>, Broken> {
        let reader = partition.reader().clone();
        let mut next = from.max(reader.start_offset());
        let mut found = Vec::new();
        loop {
            let limit = reader.high_watermark();
            if next >= limit.offset {
                return Ok(Some(found));
            }
            let read = reader
                .read(next, limit, READ_BYTES)
                .map(|slice| slice.map(|slice| slice.read()));
            let bytes = match read {
                Ok(Some(Ok(bytes))) => bytes,
                Ok(None) => return broken(INDEX, format!("{partition} has nothing at {next} below {limit:?}")),
                Ok(Some(Err(_))) | Err(LogError::Io { .. }) if self.had_disk_fault() || self.is_stopped() => {
                    return Ok(None);
                }
                Ok(Some(Err(error))) => return broken(INDEX, format!("{partition} at {next}: {error}")),
                Err(error) => return broken(INDEX, format!("{partition} at {next}: {error}")),
            };
            let mut bytes = Bytes::from(bytes);
            while !bytes.is_empty() {
                let (header, records) = match parse(&mut bytes) {
                    Ok(parsed) => parsed,
                    Err(error) => return broken(UNCHANGED, format!("{partition} at {next}: {error}")),
                };
                if header.next_offset() <= next {
                    return broken(
                        INDEX,
                        format!("{partition}: a read from {next} begins with {}", header.base_offset),
                    );
                }
                next = header.next_offset();
                found.push((header, records));
            }
        }
    }

    /// Checks the invariants that hold for a compacted log at all times.
    pub(crate) fn check_compacted(&mut self, partition: &Arc<Partition>) -> Result<(), Broken> {
        if partition.out_of_service().is_some() || self.is_stopped() {
            return Ok(());
        }
        self.observe_new_records(partition)?;
        let reader = partition.reader().clone();
        let seen_end = self.compacted.get(&partition.id).map_or(0, |model| model.seen_end);
        if seen_end < reader.high_watermark().offset {
            // The new records could not be read, so the model is incomplete.
            return Ok(());
        }
        let Some(batches) = self.read_batches(partition, reader.start_offset())? else {
            return Ok(());
        };
        let (start, uncleaned) = (reader.start_offset(), reader.first_uncleaned());
        let now_ms = self.clock.true_wall_ms();
        let is_troubled = self.had_disk_fault();
        let World { compacted, report, .. } = self;
        let Some(model) = compacted.get(&partition.id) else {
            return Ok(());
        };
        check_records(partition, model, report, &batches, start, uncleaned, now_ms)?;
        for (header, _) in &batches {
            report.checked(EPOCH);
            let known = reader.epoch_of(header.base_offset);
            if known != Some(header.leader_epoch) {
                let (base, epoch) = (header.base_offset, header.leader_epoch);
                return broken(EPOCH, format!("{partition} at {base}: {epoch}, and {known:?} is known"));
            }
        }
        if is_troubled {
            return Ok(());
        }
        self.check_compacted_lookups(partition, &batches)
    }

    fn check_compacted_lookups(&mut self, partition: &Arc<Partition>, batches: &Batches) -> Result<(), Broken> {
        let reader = partition.reader().clone();
        let limit = reader.high_watermark();
        let end = batches.last().map_or(0, |(header, _)| header.next_offset());
        if end != limit.offset || end <= reader.start_offset() {
            return Ok(());
        }
        self.report.checked(INDEX);
        let from = self.random.between(reader.start_offset() as u64, end as u64 - 1) as i64;
        let found = reader
            .read(from, limit, 1)
            .ok()
            .flatten()
            .and_then(|slice| slice.read().ok());
        let found = found
            .and_then(|bytes| BatchHeader::parse(&bytes).ok())
            .map(|header| header.base_offset);
        let expected = batches.iter().find(|(header, _)| header.last_offset() >= from);
        let expected = expected.map(|(header, _)| header.base_offset);
        if found != expected && !self.is_stopped() && !self.had_disk_fault() {
            return broken(
                INDEX,
                format!("{partition} at {from}: the batch {found:?}, a scan finds {expected:?}"),
            );
        }
        let records: Vec<(i64, i64)> = batches
            .iter()
            .flat_map(|(_, records)| records)
            .map(|record| (record.offset, record.timestamp))
            .collect();
        let Some(index) = self.random.index(records.len()) else {
            return Ok(());
        };
        let wanted = records[index].1 + self.random.below(3) as i64 - 1;
        let newest = records.iter().map(|record| record.1).max();
        for (what, found, expected) in [
            (
                "by time",
                reader.offset_for_timestamp(wanted, limit, MAX_DECOMPRESSED),
                records.iter().find(|record| record.1 >= wanted),
            ),
            (
                "the newest",
                reader.max_timestamp(limit, MAX_DECOMPRESSED),
                records.iter().find(|record| Some(record.1) == newest),
            ),
        ] {
            let Ok(found) = found else {
                if self.had_disk_fault() || self.is_stopped() {
                    return Ok(());
                }
                return broken(INDEX, format!("{partition} {what}: {found:?}"));
            };
            let found = found.map(|found| (found.offset, found.timestamp));
            if found != expected.copied() {
                return broken(
                    INDEX,
                    format!("{partition} {what} {wanted}: {found:?}, a scan finds {expected:?}"),
                );
            }
        }
        Ok(())
    }

    /// After compaction has finished, each key must appear at most once below the first dirty offset.
    pub(crate) fn check_clean(&mut self) -> Result<(), Broken> {
        let Some(node) = self.node() else { return Ok(()) };
        for partition in self.compacted_partitions() {
            if partition.out_of_service().is_some() || !partition.settings().log.compact {
                continue;
            }
            let Some(batches) = self.read_batches(&partition, 0)? else {
                continue;
            };
            let dirty_from = node.journal().dirty_from(partition.id).unwrap_or(0);
            let mut seen = BTreeMap::new();
            for record in batches
                .iter()
                .flat_map(|(_, records)| records)
                .filter(|it| it.offset < dirty_from)
            {
                self.report.checked(UNIQUE_KEYS);
                if let Some(other) = seen.insert(record.key.clone(), record.offset) {
                    let offset = record.offset;
                    return broken(
                        UNIQUE_KEYS,
                        format!("{partition}: duplicate key at {other} and {offset}, below {dirty_from}"),
                    );
                }
            }
        }
        Ok(())
    }
}

fn check_records(
    partition: &Partition,
    model: &Compacted,
    report: &mut super::super::report::Report,
    batches: &Batches,
    start: i64,
    uncleaned: i64,
    now_ms: i64,
) -> Result<(), Broken> {
    let present: BTreeMap<i64, &Record> = batches
        .iter()
        .flat_map(|(_, records)| records)
        .map(|record| (record.offset, record))
        .collect();
    report.checked(UNCHANGED);
    for (offset, record) in &present {
        if model.known.get(offset) != Some(*record) {
            let known = model.known.get(offset);
            return broken(
                UNCHANGED,
                format!("{partition} at {offset}: {record:?}, {known:?} was written"),
            );
        }
    }
    report.checked(DIRTY_LOG_INTACT);
    let missing = model
        .known
        .range(uncleaned.max(start)..)
        .find(|(offset, _)| !present.contains_key(offset));
    if let Some((missing, _)) = missing {
        return broken(
            DIRTY_LOG_INTACT,
            format!("{partition} has lost the record at {missing}, not below {uncleaned}"),
        );
    }
    let mut latest: BTreeMap<&Option<Bytes>, &Record> = BTreeMap::new();
    for record in model.known.range(start..).map(|(_, record)| record) {
        latest.insert(&record.key, record);
    }
    for (key, record) in latest
        .into_iter()
        .filter(|(_, record)| !present.contains_key(&record.offset))
    {
        report.checked(KEEPS_LATEST);
        if record.value.is_some() {
            return broken(
                KEEPS_LATEST,
                format!("{partition} has lost {key:?}, last at {}", record.offset),
            );
        }
        report.checked(KEEPS_TOMBSTONE);
        let horizon = model.horizons.get(&record.offset);
        if horizon.is_none_or(|horizon| *horizon > now_ms) {
            let offset = record.offset;
            return broken(
                KEEPS_TOMBSTONE,
                format!("{partition}: the tombstone of {key:?} at {offset} is gone at {now_ms}, {horizon:?}"),
            );
        }
        report.checked(NO_RESURRECTION);
        if let Some(back) = present.values().find(|other| other.key == *key) {
            return broken(NO_RESURRECTION, format!("{partition}: {key:?} at {}", back.offset));
        }
    }
    for (producer, last) in model.last_batches().filter(|(_, last)| *last >= start) {
        report.checked(KEEPS_LAST_BATCH);
        let is_there = batches
            .iter()
            .any(|(header, _)| header.producer_id == producer && header.last_offset() == last);
        if !is_there {
            return broken(
                KEEPS_LAST_BATCH,
                format!("{partition}: the last batch of {producer}, up to {last}, is gone"),
            );
        }
    }
    Ok(())
}

fn parse(bytes: &mut Bytes) -> Result<(BatchHeader, Vec<Record>), String> {
    let header = BatchHeader::parse(bytes).map_err(|error| error.to_string())?;
    if header.size() > bytes.len() {
        return Err("a truncated batch".to_string());
    }
    let batch = bytes.split_to(header.size());
    verify_crc(&batch, &header).map_err(|error| error.to_string())?;
    let records = Records::new(&batch, MAX_DECOMPRESSED).map_err(|error| error.to_string())?;
    let records: Result<Vec<Record>, _> = records.collect();
    Ok((header, records.map_err(|error| error.to_string())?))
}
