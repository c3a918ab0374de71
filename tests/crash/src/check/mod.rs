//! Reads all data back from a running broker and verifies it against the ledger.

#[cfg(test)]
mod tests;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

pub use verify::{FoundRecord, Guarantee, Verdict, verify_partition};

use crate::client::{Acks, Brokers, ClientError, EARLIEST, LATEST, ProducerIdentity, TopicDescription};
use crate::ledger::{CommitEntry, Ledger, PartitionId, PartitionLedger};
use crate::load::churn;
use crate::payload;
use storage::compression::Codec;

/// The check resends the last batch of this many of each partition's newest idempotent producers.
const RESENT_PRODUCERS: usize = 3;
/// Maximum number of violations reported per partition.
const MAX_REPORTED: usize = 10;

/// The records read so far from each partition, starting at offset 0. Each check extends them.
pub type ReadBack = BTreeMap<PartitionId, Vec<FoundRecord>>;

/// The result of a check.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Anomalies other than data loss, such as duplicates or reordering.
    pub violations: Vec<String>,
    /// Batches that should have survived but are missing.
    pub lost: Vec<String>,
    /// Topics that should have survived but are missing.
    pub lost_topics: Vec<String>,
    /// Offset commits that should have survived but are missing.
    pub lost_commits: Vec<String>,
    /// Records in `lost`.
    pub lost_records: u64,
    /// Records that were guaranteed to survive, and did.
    pub kept_records: u64,
    /// Records that survived without being guaranteed to.
    pub optional_records: u64,
    /// Batches resent to check deduplication.
    pub resent_batches: u64,
    /// Offset commits and topics that were guaranteed to survive, and did.
    pub kept_commits_and_topics: u64,
}

impl Report {
    /// Returns all violations and losses.
    pub fn problems(&self) -> Vec<String> {
        let all = [&self.violations, &self.lost_topics, &self.lost_commits, &self.lost];
        all.into_iter().flatten().cloned().collect()
    }

    fn add(&mut self, partition: &PartitionId, verdict: &Verdict) {
        let reported = |lines: &[String]| -> Vec<String> {
            let mut reported: Vec<_> = lines
                .iter()
                .take(MAX_REPORTED)
                .map(|line| format!("{partition}: {line}"))
                .collect();
            if lines.len() > MAX_REPORTED {
                reported.push(format!("{partition}: and {} more", lines.len() - MAX_REPORTED));
            }
            reported
        };
        self.violations.extend(reported(&verdict.violations));
        self.lost.extend(reported(&verdict.lost));
        self.lost_records += verdict.lost_records;
        self.kept_records += verdict.kept_records;
        self.optional_records += verdict.optional_records;
    }
}

/// Reads the records after those in `read_back` and verifies all of them. Returns an error only if a request fails.
pub fn check(
    address: SocketAddr,
    ledger: &Ledger,
    read_back: &mut ReadBack,
    guarantee: Guarantee,
) -> Result<Report, ClientError> {
    check_brokers(&mut Brokers::open([address])?, ledger, read_back, guarantee)
}

/// Like [`check`], for one broker or a cluster.
pub fn check_brokers(
    brokers: &mut Brokers,
    ledger: &Ledger,
    read_back: &mut ReadBack,
    guarantee: Guarantee,
) -> Result<Report, ClientError> {
    let mut report = Report::default();
    let partitions = check_topics(brokers, ledger, guarantee, &mut report)?;
    for partition in &partitions {
        let sent = ledger.partition(partition);
        let found = read_back.entry(partition.clone()).or_default();
        read_to_end(brokers, partition, found, &mut report)?;
        let verdict = verify_partition(&sent, found, guarantee);
        report.add(partition, &verdict);
        if verdict.violations.is_empty() {
            check_deduplication(brokers, partition, &sent, &verdict, found.len() as i64, &mut report)?;
        }
    }
    for (group, entry) in ledger.commits() {
        check_commits(brokers, &group, &entry, &partitions, guarantee, &mut report)?;
    }
    let identity = brokers.call(|it| it.init_producer_id())?;
    let is_reused = match ledger.producer_allocated_at(identity) {
        Some(at) => guarantee.precedes_crash(at),
        None => false,
    };
    if is_reused {
        report.violations.push(format!("{identity:?} was allocated twice"));
    }
    if matches!(guarantee, Guarantee::AllAcknowledged) {
        ledger.record_producer(identity);
    }
    Ok(report)
}

/// Checks that every acknowledged topic exists with its id, and that every other topic is complete or absent. Returns
/// the existing partitions.
fn check_topics(
    brokers: &mut Brokers,
    ledger: &Ledger,
    guarantee: Guarantee,
    report: &mut Report,
) -> Result<BTreeSet<PartitionId>, ClientError> {
    let known = ledger.topics();
    let has_converged = |described: &Vec<TopicDescription>| {
        let mut kept = known
            .iter()
            .filter(|(_, entry)| entry.created.is_some_and(|(_, at)| guarantee.precedes_crash(at)));
        let mut partitions = described.iter().flat_map(|topic| &topic.partitions);
        kept.all(|(name, _)| described.iter().any(|topic| topic.name == **name))
            && partitions.all(|(_, error, leader)| *error == 0 && *leader >= 0)
    };
    let described = brokers.call_until(|it| it.describe_topics(None), has_converged)?;
    let described: BTreeMap<String, TopicDescription> = (described.into_iter())
        .map(|topic| (topic.name.clone(), topic))
        .collect();
    let mut partitions = BTreeSet::new();
    for (name, entry) in ledger.topics() {
        let kept = entry.created.filter(|(_, at)| guarantee.precedes_crash(*at));
        let Some(topic) = described.get(&*name) else {
            if kept.is_some() {
                report.lost_topics.push(format!("topic {name} is missing"));
            }
            for index in 0..entry.partitions {
                let partition = PartitionId {
                    topic: name.clone(),
                    index,
                };
                report.add(
                    &partition,
                    &verify_partition(&ledger.partition(&partition), &[], guarantee),
                );
            }
            continue;
        };
        report.kept_commits_and_topics += u64::from(kept.is_some());
        if let Some((id, _)) = entry.created.filter(|(id, _)| *id != topic.id) {
            report
                .violations
                .push(format!("topic {name} had id {id}, now it has {}", topic.id));
        }
        let is_complete = topic.partitions.len() == entry.partitions as usize
            && (topic.partitions.iter().zip(0..)).all(|(one, index)| one.0 == index && one.1 == 0 && one.2 >= 0);
        if !is_complete {
            let found = &topic.partitions;
            (report.violations).push(format!(
                "topic {name} with {} partitions has {found:?}",
                entry.partitions
            ));
        }
        partitions.extend(topic.partitions.iter().map(|(index, ..)| PartitionId {
            topic: name.clone(),
            index: *index,
        }));
    }
    for name in described.keys().filter(|name| {
        !name.starts_with("__") && !name.starts_with(churn::PREFIX) && !known.contains_key(name.as_str())
    }) {
        report
            .violations
            .push(format!("topic {name} exists but was never created"));
    }
    Ok(partitions)
}

/// Appends the partition's remaining records to `found`.
fn read_to_end(
    brokers: &mut Brokers,
    partition: &PartitionId,
    found: &mut Vec<FoundRecord>,
    report: &mut Report,
) -> Result<(), ClientError> {
    let PartitionId { topic, index } = partition;
    let earliest = brokers.call(|it| it.list_offset(topic, *index, EARLIEST))?;
    let latest = brokers.call(|it| it.list_offset(topic, *index, LATEST))?;
    if earliest != 0 {
        report.violations.push(format!("{partition}: begins at {earliest}"));
    }
    if latest < found.len() as i64 {
        (report.violations).push(format!(
            "{partition}: was read up to {}, now it ends at {latest}",
            found.len()
        ));
        found.truncate(usize::try_from(latest).unwrap_or(0));
    }
    while (found.len() as i64) < latest {
        let next = found.len() as i64;
        let fetched = brokers.call(|it| it.fetch(topic, *index, next, 1000))?;
        for record in fetched
            .batches
            .iter()
            .flat_map(|batch| &batch.records)
            .filter(|record| record.offset >= next)
        {
            if record.offset != found.len() as i64 {
                report.violations.push(format!(
                    "{partition}: {} follows {}",
                    record.offset,
                    found.len() as i64 - 1
                ));
                return Ok(());
            }
            match payload::identify(record) {
                Ok((writer, sequence)) => found.push(FoundRecord { writer, sequence }),
                Err(problem) => {
                    report.violations.push(format!("{partition}: {problem}"));
                    return Ok(());
                }
            }
        }
        if found.len() as i64 == next {
            (report.violations).push(format!("{partition}: ends at {latest}, but a fetch at {next} is empty"));
            return Ok(());
        }
    }
    Ok(())
}

/// Resends the last batch of some idempotent producers. The broker must detect the duplicate and return the original
/// offset.
fn check_deduplication(
    brokers: &mut Brokers,
    partition: &PartitionId,
    ledger: &PartitionLedger,
    verdict: &Verdict,
    end: i64,
    report: &mut Report,
) -> Result<(), ClientError> {
    let mut last: BTreeMap<ProducerIdentity, (usize, i64)> = BTreeMap::new();
    for (number, found_at) in verdict.base_offsets.iter().enumerate() {
        if let (Some((identity, _)), Some(at)) = (ledger.sent[number].producer, found_at) {
            last.insert(identity, (number, *at));
        }
    }
    let PartitionId { topic, index } = partition;
    for (number, at) in last.into_values().rev().take(RESENT_PRODUCERS) {
        let sent = &ledger.sent[number];
        let batch = payload::batch(
            sent.writer,
            sent.first_seq,
            sent.count,
            sent.producer,
            Codec::None,
            1_700_000_000_000,
        );
        let response = brokers.call(|it| it.produce(topic, *index, batch.clone(), Acks::All))?;
        if response != at {
            report.violations.push(format!(
                "{partition}: a retry of the batch at {at} by {:?} returned {response}",
                sent.producer
            ));
        }
        report.resent_batches += 1;
    }
    let latest = brokers.call(|it| it.list_offset(topic, *index, LATEST))?;
    if latest != end {
        report
            .violations
            .push(format!("{partition}: retries moved the log end from {end} to {latest}"));
    }
    Ok(())
}

/// Checks that a group's offsets come from its last acknowledged commit, or from a later unacknowledged one.
fn check_commits(
    brokers: &mut Brokers,
    group: &str,
    entry: &CommitEntry,
    partitions: &BTreeSet<PartitionId>,
    guarantee: Guarantee,
    report: &mut Report,
) -> Result<(), ClientError> {
    let first = PartitionId {
        topic: Arc::clone(&entry.topic),
        index: 0,
    };
    let kept = (entry.acknowledged.iter().rev())
        .find(|(_, at)| guarantee.precedes_crash(*at))
        .map_or(-1, |(offset, _)| *offset);
    if !partitions.contains(&first) {
        // The power cut happened before the topic was created.
        if kept > 0 {
            report
                .lost_commits
                .push(format!("group {group}: {kept} was committed, now the topic is gone"));
        }
        return Ok(());
    }
    brokers.call(|it| it.find_coordinator(group))?;
    let all: Vec<i32> = (0..entry.partitions).collect();
    for (index, found) in brokers
        .call(|it| it.committed(group, &entry.topic, &all))?
        .into_iter()
        .enumerate()
    {
        let subject = format!("group {group}, {}-{index}", entry.topic);
        if found.offset < kept {
            (report.lost_commits).push(format!("{subject}: {kept} was committed, now it is {}", found.offset));
        } else if found.offset > entry.attempted
            || (found.offset > 0 && found.metadata != commit_metadata(found.offset))
        {
            (report.violations).push(format!(
                "{subject}: {found:?}, but nothing after {} was sent",
                entry.attempted
            ));
        } else if kept > 0 {
            report.kept_commits_and_topics += 1;
        }
    }
    Ok(())
}

/// The metadata string that the workload commits with `offset`.
pub fn commit_metadata(offset: i64) -> String {
    format!("commit {offset}")
}
