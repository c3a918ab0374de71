//! Records the transactional clients' history and checks its invariants.
//!
//! A transaction has exactly one outcome. Each piece of evidence (a response, a consumed record, a fetched offset, a
//! successor's initialization) is checked against the earlier evidence.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use node::Isolation;

use super::COMPACTED;
use crate::cluster::executor::TopicPartition;
use crate::simulation::Broken;

const ONE_OUTCOME: &str = "a transaction is committed or aborted, and never both";
const NO_UNREQUESTED_COMMIT: &str = "a transaction is invisible until its producer requests the commit";
const EXACTLY_ONCE: &str = "a committed transaction is read completely and exactly once";
const OFFSETS: &str = "offsets commit atomically with their transaction";

/// A transaction's sequence number. It is also the offset that the transaction commits for its group.
pub(super) type TxnNumber = usize;

#[derive(Debug)]
struct Transaction {
    id: Rc<str>,
    has_offset: bool,
    is_commit_requested: bool,
    /// Whether the transaction committed, and the first evidence of that.
    outcome: Option<(bool, String)>,
}

/// A record that was sent.
#[derive(Debug)]
struct Write {
    transaction: TxnNumber,
    partition: TopicPartition,
    key: u8,
    /// The acknowledged offset.
    offset: Option<i64>,
}

/// The known state of a transactional id and of the group with the same name.
#[derive(Debug, Default)]
struct Application {
    /// Producers that received their epoch before this time are fenced.
    fenced_before: u64,
    commits: u64,
    /// The highest offset known to be committed. `fetched_offset` is the highest that OffsetFetch returned.
    committed_offset: Option<i64>,
    fetched_offset: Option<i64>,
}

/// A contiguous range of a partition that one consumer has read.
#[derive(Debug)]
pub(super) struct Scan {
    partition: TopicPartition,
    pub(super) isolation: Isolation,
    from: i64,
    pub(super) until: i64,
    /// Write ids by offset.
    delivered: BTreeMap<i64, usize>,
}

impl Scan {
    pub(super) fn new(partition: &TopicPartition, isolation: Isolation, from: i64) -> Self {
        Scan {
            partition: partition.clone(),
            isolation,
            from,
            until: from,
            delivered: BTreeMap::new(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    transactions: Vec<Transaction>,
    writes: Vec<Write>,
    applications: BTreeMap<Rc<str>, Application>,
    pub(super) scans: Vec<Scan>,
}

impl Ledger {
    pub(super) fn begin(&mut self, id: &Rc<str>) -> TxnNumber {
        self.application(id);
        self.transactions.push(Transaction {
            id: id.clone(),
            has_offset: false,
            is_commit_requested: false,
            outcome: None,
        });
        self.transactions.len() - 1
    }

    /// Returns the write id to embed in the record.
    pub(super) fn send_record(&mut self, transaction: TxnNumber, partition: &TopicPartition, key: u8) -> usize {
        self.writes.push(Write {
            transaction,
            partition: partition.clone(),
            key,
            offset: None,
        });
        self.writes.len() - 1
    }

    pub(super) fn acknowledge_record(&mut self, write: usize, offset: i64) {
        self.writes[write].offset = Some(offset);
    }

    pub(super) fn send_offset(&mut self, number: TxnNumber) {
        self.transactions[number].has_offset = true;
    }

    /// Records that a new producer received an epoch, which fences the producers initialized before its request.
    pub(super) fn fence(&mut self, id: &Rc<str>, requested_at: u64) {
        let application = self.application(id);
        application.fenced_before = application.fenced_before.max(requested_at);
    }

    /// Records that a fully acknowledged transaction is about to commit. Its producer received its epoch at time
    /// `since`.
    pub(super) fn request_commit(&mut self, number: TxnNumber, since: u64) -> Result<(), Broken> {
        let transaction = &mut self.transactions[number];
        transaction.is_commit_requested = true;
        match since < self.applications[&transaction.id].fenced_before {
            true => self.record_outcome(number, false, || "its producer was fenced".to_owned()),
            false => Ok(()),
        }
    }

    pub(super) fn acknowledge_end(&mut self, number: TxnNumber, commits: bool) -> Result<(), Broken> {
        let id = self.transactions[number].id.clone();
        self.application(&id).commits += u64::from(commits);
        self.record_outcome(number, commits, || {
            "the outcome was acknowledged to its producer".to_owned()
        })
    }

    /// Records and checks a record that a consumer passes to its application.
    pub(super) fn deliver(&mut self, scan: &mut Scan, offset: i64, write: usize) -> Result<(), Broken> {
        scan.delivered.insert(offset, write);
        if scan.isolation == Isolation::Uncommitted {
            return Ok(());
        }
        let sent = &self.writes[write];
        let (transaction, acknowledged) = (sent.transaction, sent.offset);
        let what = || format!("record {write} is read at {offset} of {:?}", scan.partition);
        self.record_outcome(transaction, true, what)?;
        match acknowledged == Some(offset) {
            true => Ok(()),
            false => Err(Broken::new(
                EXACTLY_ONCE,
                format!("{}, but was acknowledged at {acknowledged:?}", what()),
            )),
        }
    }

    /// The lowest offset that the group's coordinator may return from now on. Only requests for stable offsets wait for
    /// markers.
    pub(super) fn min_offset(&self, id: &str, is_stable: bool) -> Option<i64> {
        let application = &self.applications[id];
        match is_stable {
            true => application.committed_offset,
            false => application.fetched_offset,
        }
    }

    /// Checks an offset returned by OffsetFetch. A negative value means no offset.
    pub(super) fn check_offset(&mut self, id: &Rc<str>, found: i64, floor: Option<i64>) -> Result<(), Broken> {
        let Ok(number) = TxnNumber::try_from(found) else {
            return floor.map_or(Ok(()), |floor| {
                Err(Broken::new(OFFSETS, format!("{id} has no offset after {floor}")))
            });
        };
        let sender = self.transactions.get(number);
        if Some(found) < floor || !sender.is_some_and(|it| it.id == *id && it.has_offset) {
            return Err(Broken::new(OFFSETS, format!("{id} has {found} after {floor:?}")));
        }
        let application = self.application(id);
        application.fetched_offset = application.fetched_offset.max(Some(found));
        self.record_outcome(number, true, || "its offset is visible".to_owned())
    }

    pub(super) fn ids(&self) -> Vec<Rc<str>> {
        self.applications.keys().cloned().collect()
    }

    /// The transactional ids of the most recent transactions.
    pub(super) fn recent_ids(&self) -> Vec<Rc<str>> {
        self.transactions.iter().rev().take(8).map(|it| it.id.clone()).collect()
    }

    pub(super) fn commits(&self, id: &str) -> u64 {
        self.applications.get(id).map_or(0, |it| it.commits)
    }

    /// Final check, after all records and stable offsets have been read: nothing committed is missing.
    pub(super) fn audit(&self) -> Result<(), Broken> {
        for (id, application) in &self.applications {
            if application.fetched_offset != application.committed_offset {
                return Err(Broken::new(OFFSETS, format!("{id} ends as {application:?}")));
            }
        }
        let is_committed = |write: &Write| matches!(self.transactions[write.transaction].outcome, Some((true, _)));
        // The records that compaction must keep.
        let mut latest = BTreeMap::new();
        for write in self.writes.iter().filter(|write| is_committed(write)) {
            let offset = latest.entry((&write.partition, write.key)).or_default();
            *offset = write.offset.max(*offset);
        }
        for scan in &self.scans {
            let is_due = |write: &Write| match &*write.partition.0 {
                COMPACTED => latest.get(&(&write.partition, write.key)) == Some(&write.offset),
                _ => scan.isolation == Isolation::Uncommitted || is_committed(write),
            };
            let passed = self
                .writes
                .iter()
                .enumerate()
                .filter(|(_, it)| it.partition == scan.partition);
            for (number, write) in passed.filter(|(_, write)| is_due(write)) {
                let offset = write.offset.filter(|offset| (scan.from..scan.until).contains(offset));
                if offset.is_some_and(|offset| scan.delivered.get(&offset) != Some(&number)) {
                    let (isolation, transaction) = (scan.isolation, &self.transactions[write.transaction]);
                    let what = format!("a {isolation:?} reader misses {write:?} of {transaction:?}");
                    return Err(Broken::new(EXACTLY_ONCE, what));
                }
            }
            if scan.delivered.values().collect::<BTreeSet<_>>().len() < scan.delivered.len() {
                return Err(Broken::new(EXACTLY_ONCE, format!("duplicate record: {scan:?}")));
            }
        }
        Ok(())
    }

    fn record_outcome(&mut self, number: TxnNumber, commits: bool, why: impl Fn() -> String) -> Result<(), Broken> {
        let transaction = &mut self.transactions[number];
        let id = transaction.id.clone();
        if commits && !transaction.is_commit_requested {
            let what = format!("transaction {number} of {id}: {}", why());
            return Err(Broken::new(NO_UNREQUESTED_COMMIT, what));
        }
        let (known, first) = transaction.outcome.get_or_insert_with(|| (commits, why()));
        if *known != commits {
            let what = format!(
                "transaction {number} of {id}: committed={known} because {first}; committed={commits} because {}",
                why()
            );
            return Err(Broken::new(ONE_OUTCOME, what));
        }
        if commits && transaction.has_offset {
            let application = self.application(&id);
            application.committed_offset = application.committed_offset.max(Some(number as i64));
        }
        Ok(())
    }

    fn application(&mut self, id: &Rc<str>) -> &mut Application {
        self.applications.entry(id.clone()).or_default()
    }
}
