//! Topic churn. One topic is repeatedly deleted, recreated under the same name, given more partitions and written to
//! immediately. A second topic has such a short retention that records expire as fast as they are written.
//!
//! This client does its own verification: a deleted topic's records must be gone, records acknowledged by the recreated
//! topic must be present, and retention must leave a suffix without gaps.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use storage::compression::Codec;

use super::{Run, now_ms};
use crate::client::{Acks, ClientError, Connection, EARLIEST, LATEST, NewTopic};
use crate::payload::{self, WriterId};

/// Topics with this prefix are not in the ledger.
pub(crate) const PREFIX: &str = "churned-";
const RECREATED: &str = "churned-again";
const EXPIRING: &str = "churned-short";
/// Each partition of each incarnation of the recreated topic has its own writer id, counted from here.
const FIRST_WRITER: WriterId = 100_000;
const MAX_PARTITIONS: i32 = 4;
const EXPIRING_WRITER: WriterId = 99_999;
const NAME: &str = "the topic churner";

/// The client's view of the recreated topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Absent,
    /// CreateTopics was sent but not acknowledged.
    Creating,
    Present,
    /// DeleteTopics was sent but not acknowledged.
    Deleting,
}

#[derive(Debug)]
pub(super) struct Churn {
    phase: Phase,
    incarnation: u32,
    /// Per partition: the number of records known to be stored, and the number sent.
    partitions: Vec<(u64, u64)>,
    requested_partitions: i32,
    expiring: Option<(i64, u64)>,
    random: StdRng,
}

impl Churn {
    pub(super) fn new(seed: u64) -> Self {
        Churn {
            phase: Phase::Absent,
            incarnation: 0,
            partitions: Vec::new(),
            requested_partitions: 0,
            expiring: None,
            random: StdRng::seed_from_u64(seed),
        }
    }

    pub(super) fn run(&mut self, run: &Run) {
        let Some(mut broker) = run.connect(NAME) else {
            return;
        };
        let checked = self.check(&mut broker);
        match run.check(NAME, checked) {
            Some(problems) => problems.iter().for_each(|problem| run.report_error(NAME, problem)),
            None => return,
        }
        while let Some(()) = run.check(NAME, self.step(&mut broker)) {
            std::thread::sleep(Duration::from_millis(self.random.random_range(0..20)));
        }
    }

    fn step(&mut self, broker: &mut Connection) -> Result<(), ClientError> {
        self.write_expiring(broker)?;
        if self.phase != Phase::Present {
            return self.create(broker);
        }
        match self.random.random_range(0..10) {
            0 => {
                self.phase = Phase::Deleting;
                broker.delete_topic(RECREATED)?;
                self.phase = Phase::Absent;
                self.create(broker)
            }
            1 if self.requested_partitions < MAX_PARTITIONS => {
                self.requested_partitions += 1;
                broker.create_partitions(RECREATED, self.requested_partitions)?;
                self.partitions.resize(self.requested_partitions as usize, (0, 0));
                self.write(broker, self.requested_partitions - 1)
            }
            _ => {
                let index = self.random.random_range(0..self.partitions.len()) as i32;
                self.write(broker, index)
            }
        }
    }

    fn create(&mut self, broker: &mut Connection) -> Result<(), ClientError> {
        self.phase = Phase::Creating;
        self.incarnation += 1;
        self.requested_partitions = 1;
        self.partitions = vec![(0, 0)];
        broker.create_topic(&NewTopic {
            name: RECREATED,
            partitions: 1,
            configs: &[("segment.ms", "100")],
        })?;
        self.phase = Phase::Present;
        self.write(broker, 0)
    }

    fn writer(&self, index: i32) -> WriterId {
        FIRST_WRITER + self.incarnation * MAX_PARTITIONS as u32 + index as u32
    }

    fn write(&mut self, broker: &mut Connection, index: i32) -> Result<(), ClientError> {
        let writer = self.writer(index);
        let count = self.random.random_range(1..=20);
        let (acknowledged, sent) = &mut self.partitions[index as usize];
        let first = *sent;
        *sent += u64::from(count);
        let batch = payload::batch(writer, first, count, None, Codec::None, now_ms());
        broker.produce(RECREATED, index, batch, Acks::All)?;
        // Earlier unacknowledged records may be missing. Their sequence numbers are not reused.
        *acknowledged += u64::from(count);
        Ok(())
    }

    fn write_expiring(&mut self, broker: &mut Connection) -> Result<(), ClientError> {
        let (_, sequence) = match self.expiring {
            Some(known) => known,
            None => {
                broker.create_topic(&NewTopic {
                    name: EXPIRING,
                    partitions: 1,
                    configs: &[("retention.ms", "300"), ("segment.ms", "100")],
                })?;
                *self.expiring.insert((0, 0))
            }
        };
        // An unacknowledged record may have been stored, so its sequence number is not reused.
        self.expiring = self.expiring.map(|(end, _)| (end, sequence + 1));
        let batch = payload::batch(EXPIRING_WRITER, sequence, 1, None, Codec::None, now_ms());
        let offset = broker.produce(EXPIRING, 0, batch, Acks::All)?;
        self.expiring = Some((offset + 1, sequence + 1));
        Ok(())
    }

    /// Verifies both topics after a restart and returns the problems found.
    fn check(&mut self, broker: &mut Connection) -> Result<Vec<String>, ClientError> {
        let mut problems = Vec::new();
        self.check_expiring(broker, &mut problems)?;
        let described = broker.describe_topics(None)?;
        let found = described.iter().find(|topic| topic.name == RECREATED);
        match (found, self.phase) {
            (None, Phase::Present) => problems.push(format!("{RECREATED} is gone")),
            (Some(_), Phase::Absent) => problems.push(format!("{RECREATED} exists after its deletion")),
            (None, _) => self.phase = Phase::Absent,
            (Some(topic), _) => {
                let count = topic.partitions.len();
                if count < self.partitions.len() || count > self.requested_partitions as usize {
                    let (min, max) = (self.partitions.len(), self.requested_partitions);
                    problems.push(format!("{RECREATED} has {count} partitions, expected {min} to {max}"));
                    return Ok(problems);
                }
                self.partitions.resize(count, (0, 0));
                self.requested_partitions = count as i32;
                self.phase = Phase::Present;
                for index in 0..count as i32 {
                    self.check_partition(broker, index, &mut problems)?;
                }
            }
        }
        Ok(problems)
    }

    /// Checks that all records belong to the current incarnation, and that each acknowledged record appears once.
    fn check_partition(
        &mut self,
        broker: &mut Connection,
        index: i32,
        problems: &mut Vec<String>,
    ) -> Result<(), ClientError> {
        let end = broker.list_offset(RECREATED, index, LATEST)?;
        let (acknowledged, sent) = self.partitions[index as usize];
        if end < acknowledged as i64 {
            problems.push(format!(
                "{RECREATED}-{index} ends at {end}, {acknowledged} were acknowledged"
            ));
            return Ok(());
        }
        let mut known = Vec::new();
        read(broker, RECREATED, index, 0..end, problems, |writer, sequence| {
            known.push((writer, sequence))
        })?;
        let writer = self.writer(index);
        if let Some(foreign) = known.iter().find(|(other, _)| *other != writer) {
            problems.push(format!(
                "{RECREATED}-{index} has record {foreign:?}, which is not from writer {writer}'s topic"
            ));
        }
        // An unacknowledged batch may be missing, so sequence numbers may have gaps.
        if !known.is_sorted_by(|before, after| before.1 < after.1) || known.len() as u64 > sent {
            problems.push(format!(
                "{RECREATED}-{index} has {} records of {sent}, not in order",
                known.len()
            ));
        }
        self.partitions[index as usize] = (known.len() as u64, sent);
        Ok(())
    }

    /// Checks that the retained records have no gaps and reach the last acknowledged offset.
    fn check_expiring(&mut self, broker: &mut Connection, problems: &mut Vec<String>) -> Result<(), ClientError> {
        if self.expiring.is_none() {
            // The topic may have been created without an acknowledgement.
            if broker.describe_topics(Some(&[EXPIRING]))?.is_empty() {
                return Ok(());
            }
            self.expiring = Some((0, 0));
        }
        let Some((acknowledged, _)) = self.expiring else {
            return Ok(());
        };
        let earliest = broker.list_offset(EXPIRING, 0, EARLIEST)?;
        let latest = broker.list_offset(EXPIRING, 0, LATEST)?;
        if latest < acknowledged {
            problems.push(format!("{EXPIRING} ends at {latest}, {acknowledged} were acknowledged"));
        }
        let mut last = None;
        let mut in_order = true;
        let result = read(broker, EXPIRING, 0, earliest..latest, problems, |writer, sequence| {
            in_order &= writer == EXPIRING_WRITER && last.is_none_or(|last| last < sequence);
            last = Some(sequence);
        });
        match result {
            // OFFSET_OUT_OF_RANGE: more records expired during the read.
            Err(ClientError::Refused { code: 1, .. }) => {}
            other => other?,
        }
        if !in_order {
            problems.push(format!("{EXPIRING} has records that are not in order"));
        }
        Ok(())
    }
}

/// Reads `offsets` and reports any gap.
fn read(
    broker: &mut Connection,
    topic: &str,
    index: i32,
    offsets: std::ops::Range<i64>,
    problems: &mut Vec<String>,
    mut on_record: impl FnMut(WriterId, u64),
) -> Result<(), ClientError> {
    let mut next = offsets.start;
    while next < offsets.end {
        let from = next;
        let fetched = broker.fetch(topic, index, next, 1000)?;
        let records = fetched.batches.iter().flat_map(|batch| &batch.records);
        for record in records.filter(|record| record.offset >= from) {
            if record.offset != next {
                problems.push(format!("{topic}-{index}: offset {}, expected {next}", record.offset));
                return Ok(());
            }
            next += 1;
            match payload::identify(record) {
                Ok((writer, sequence)) => on_record(writer, sequence),
                Err(problem) => problems.push(format!("{topic}-{index}: {problem}")),
            }
        }
        if next == from {
            problems.push(format!("{topic}-{index}: nothing at {next} of {offsets:?}"));
            return Ok(());
        }
    }
    Ok(())
}
