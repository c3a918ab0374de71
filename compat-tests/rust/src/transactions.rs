//! Transactions. Each check ends with a committed transaction on all partitions, so any extra record appears before the
//! expected ones end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::Producer;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};

use crate::checks::{Checks, Outcome, Problem, equal, holds, patience, with_kills};
use crate::cluster::{Body, Cluster, Sender, committed, ends, poll};
use crate::persistent::{again, code, next};
use crate::record::{Record, by_partition, same, samples};

const COMMITTED: &str = "read_committed";
const UNCOMMITTED: &str = "read_uncommitted";
/// Longer than any run of the checks.
const LONG_TIMEOUT_MS: u32 = 900_000;
const SHORTEST_TIMEOUT_MS: u32 = 2_000;
const LONGEST_TIMEOUT_MS: u32 = 64_000;
/// Records per transaction in the consume-transform-produce loop.
const COPIED: usize = 30;

pub fn register(checks: &mut Checks, cluster: &Arc<Cluster>) {
    let bodies: [(&str, Body); 5] = [
        ("timeout", |cluster| timeout(cluster, SHORTEST_TIMEOUT_MS)),
        ("copy", copy),
        ("commit_abort", commit_abort),
        ("open", open),
        ("fencing", fencing),
    ];
    for (name, body) in bodies {
        let cluster = Arc::clone(cluster);
        checks.add(format!("transaction.{name}"), move || body(&cluster));
    }
}

/// Two producers interleave writes to three partitions. Each commits once and aborts once.
fn commit_abort(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("commit-abort", 3, &[])?;
    let mut a = Transactor::new(cluster, &topic, "a", LONG_TIMEOUT_MS)?;
    let mut b = Transactor::new(cluster, &topic, "b", LONG_TIMEOUT_MS)?;
    let mut kept = a.send(&samples(3, 30, 1))?;
    let mut dropped = b.send(&samples(3, 30, 2))?;
    kept.extend(a.send(&samples(3, 30, 3))?);
    a.commit()?;
    b.abort()?;
    dropped.extend(a.send(&samples(3, 30, 4))?);
    kept.extend(b.send(&samples(3, 30, 5))?);
    a.abort()?;
    b.commit()?;
    expect(cluster, &topic, UNCOMMITTED, [&kept[..], &dropped].concat())?;
    expect(cluster, &topic, COMMITTED, kept)
}

/// Records committed after the start of an open transaction stay invisible until it ends.
fn open(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("open", 1, &[])?;
    let mut a = Transactor::new(cluster, &topic, "a", LONG_TIMEOUT_MS)?;
    let mut b = Transactor::new(cluster, &topic, "b", LONG_TIMEOUT_MS)?;
    let reader = reader(cluster, &topic, COMMITTED)?;
    let before = b.send(&samples(1, 10, 1))?;
    b.commit()?;
    let mut held = a.send(&samples(1, 10, 2))?;
    held.extend(b.send(&samples(1, 10, 3))?);
    b.commit()?;
    same(&before, &poll(&reader, before.len())?)?;
    expect(cluster, &topic, UNCOMMITTED, [&before[..], &held].concat())?;
    let early = next(&reader, Duration::from_millis(500));
    holds(early.is_none(), "received records beyond the last stable offset")?;
    equal(held[0].offset, ends(&reader, &topic, 0)?.1, "last stable offset")?;
    a.commit()?;
    same(&held, &poll(&reader, held.len())?)
}

/// A second producer with the same transactional id fences the first and aborts its open transaction.
fn fencing(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("fencing", 2, &[])?;
    let mut old = Transactor::new(cluster, &topic, "same", LONG_TIMEOUT_MS)?;
    old.send(&samples(2, 10, 1))?;
    let mut new = Transactor::new(cluster, &topic, "same", LONG_TIMEOUT_MS)?;
    let kept = new.send(&samples(2, 10, 2))?;
    old.expect_fenced()?;
    new.commit()?;
    expect(cluster, &topic, COMMITTED, kept)
}

/// The broker aborts a transaction that times out, which unblocks read_committed consumers.
fn timeout(cluster: &Cluster, ms: u32) -> Outcome {
    let topic = cluster.topic(&format!("timeout-{ms}"), 1, &[])?;
    let mut slow = Transactor::new(cluster, &topic, "slow", ms)?;
    match slow.send(&samples(1, 10, 1)) {
        // On a busy machine the transaction can time out before the records are written.
        Err(_) if ms < LONGEST_TIMEOUT_MS => return timeout(cluster, 2 * ms),
        sent => sent?,
    };
    let mut other = Transactor::new(cluster, &topic, "other", LONG_TIMEOUT_MS)?;
    let kept = other.send(&samples(1, 10, 2))?;
    other.commit()?;
    let detail = expect(cluster, &topic, COMMITTED, kept)?;
    slow.expect_fenced()?;
    Ok(format!("{detail} after {ms} ms"))
}

/// Offsets commit with their transaction: after an abort, the next group member rereads the same records.
fn copy(cluster: &Cluster) -> Outcome {
    let (from, to) = (cluster.topic("copy-from", 1, &[])?, cluster.topic("copy-to", 1, &[])?);
    let originals = cluster.send(&from, &samples(1, 3 * COPIED, 1), &[])?;
    let mut copier = Transactor::new(cluster, &to, "copier", LONG_TIMEOUT_MS)?;
    let mut kept = Vec::new();
    for commits in [true, false, true, true] {
        let member = cluster.consumer(&[("group.id", &to), ("auto.offset.reset", "earliest")])?;
        member.subscribe(&[&from])?;
        let (read, end) = (poll(&member, COPIED)?, kept.len() + COPIED);
        same(&originals[kept.len()..end], &read)?;
        let written = copier.send(&read)?;
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(&from, 0, Offset::Offset(end as i64))?;
        let group = member.group_metadata().ok_or("the member has no group")?;
        let library = copier.sender.library();
        repeated(|| library.send_offsets_to_transaction(&offsets, &group, patience()))?;
        if commits {
            copier.commit()?;
            kept.extend(written);
        } else {
            copier.abort()?;
        }
        // This call waits for pending transactional offsets.
        equal(vec![kept.len() as i64], committed(&member, &from, 1)?, "committed")?;
    }
    expect(cluster, &to, COMMITTED, kept)
}

/// Checks that a consumer at this isolation level reads `records` first.
fn expect(cluster: &Cluster, topic: &str, isolation: &str, mut records: Vec<Record>) -> Outcome {
    records.sort();
    same(
        &records,
        &by_partition(poll(&reader(cluster, topic, isolation)?, records.len())?),
    )
}

fn reader(cluster: &Cluster, topic: &str, isolation: &str) -> Result<BaseConsumer, Problem> {
    let consumer = cluster.consumer(&[("isolation.level", isolation), ("fetch.wait.max.ms", "100")])?;
    let mut parts = TopicPartitionList::new();
    for number in 0..cluster.partitions(topic)? {
        parts.add_partition_offset(topic, number, Offset::Beginning)?;
    }
    consumer.assign(&parts)?;
    Ok(consumer)
}

/// Retries a transaction call on retriable errors, which librdkafka leaves to the application.
fn repeated(call: impl Fn() -> KafkaResult<()>) -> KafkaResult<()> {
    let end = Instant::now() + patience();
    loop {
        match call() {
            Err(KafkaError::Transaction(error)) if with_kills() && error.is_retriable() && Instant::now() < end => {}
            answer => return answer,
        }
    }
}

/// A transactional producer. `send` begins a transaction if none is open.
struct Transactor {
    sender: Sender,
    topic: String,
    is_open: bool,
}

impl Transactor {
    fn new(cluster: &Cluster, topic: &str, name: &str, timeout_ms: u32) -> Result<Self, Problem> {
        let (id, timeout) = (format!("{topic}-{name}"), timeout_ms.to_string());
        let sender = cluster.producer(&[("transactional.id", &id), ("transaction.timeout.ms", &timeout)])?;
        repeated(|| sender.library().init_transactions(patience()))?;
        // Prefetch the metadata. Otherwise librdkafka delays the first record by up to a second, until its next topic
        // scan.
        again(|| sender.library().client().fetch_metadata(Some(topic), patience()))?;
        Ok(Self {
            sender,
            topic: topic.to_owned(),
            is_open: false,
        })
    }

    /// Sends the records, waits for delivery, and returns them with their offsets.
    fn send(&mut self, records: &[Record]) -> Result<Vec<Record>, Problem> {
        if !std::mem::replace(&mut self.is_open, true) {
            self.sender.library().begin_transaction()?;
        }
        for record in records {
            self.sender.send(&self.topic, record, Some(record.partition))?;
        }
        let mut answers = self.sender.flush()?;
        let answers = answers.split_off(answers.len() - records.len());
        records
            .iter()
            .zip(answers)
            .map(|(record, answer)| Ok(record.at(answer?.offset)))
            .collect()
    }

    fn commit(&mut self) -> KafkaResult<()> {
        self.is_open = false;
        repeated(|| self.sender.library().commit_transaction(patience()))
    }

    fn abort(&mut self) -> KafkaResult<()> {
        self.is_open = false;
        repeated(|| self.sender.library().abort_transaction(patience()))
    }

    fn expect_fenced(&mut self) -> Result<(), Problem> {
        let error = match self.commit() {
            Err(KafkaError::Transaction(error)) => Some(error.code()),
            other => other.err().as_ref().map(code),
        };
        equal(
            Some(RDKafkaErrorCode::Fenced),
            error,
            "the error of a fenced producer's commit",
        )
    }
}
