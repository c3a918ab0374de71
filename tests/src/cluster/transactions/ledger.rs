//! What clients have done and been told, and what must follow from that.
//!
//! A transaction has one fate. Whatever shows it (an answer, a record that is read, an offset, a successor's beginning) is held against
//! all that has shown it before.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use node::Isolation;

use super::COMPACTED;
use crate::cluster::stage::Place;
use crate::simulation::Broken;

const ONE_FATE: &str = "a transaction is committed or aborted, and never both";
const NOT_ASKED: &str = "nothing is shown of a transaction that its producer has not asked to commit";
const ALL: &str = "a reader gets all of a committed transaction, once";
const OFFSETS: &str = "offsets move with their transaction";

/// Counts the transactions. It is also the offset that one commits for its group.
pub(super) type Number = usize;

#[derive(Debug)]
struct Transaction {
    id: Rc<str>,
    has_offset: bool,
    is_asked_to_commit: bool,
    /// Whether it is committed, and what has shown that first.
    fate: Option<(bool, String)>,
}

/// A record that was sent.
#[derive(Debug)]
struct Write {
    transaction: Number,
    place: Place,
    key: u8,
    /// As it was acknowledged.
    offset: Option<i64>,
}

/// What is known of a transactional id, and of the group of the same name.
#[derive(Debug, Default)]
struct Application {
    /// Who was told its epoch before this time is fenced.
    fenced_before: u64,
    commits: u64,
    /// The highest offset that is known to be committed, and the highest that was shown.
    committed_offset: Option<i64>,
    shown_offset: Option<i64>,
}

/// A stretch of a partition that one consumer has read.
#[derive(Debug)]
pub(super) struct Pass {
    place: Place,
    pub(super) isolation: Isolation,
    from: i64,
    pub(super) until: i64,
    /// The writes, by their offsets.
    got: BTreeMap<i64, usize>,
}

impl Pass {
    pub(super) fn new(place: &Place, isolation: Isolation, from: i64) -> Self {
        Pass {
            place: place.clone(),
            isolation,
            from,
            until: from,
            got: BTreeMap::new(),
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    transactions: Vec<Transaction>,
    writes: Vec<Write>,
    applications: BTreeMap<Rc<str>, Application>,
    pub(super) passes: Vec<Pass>,
}

impl Ledger {
    pub(super) fn begin(&mut self, id: &Rc<str>) -> Number {
        self.application(id);
        self.transactions.push(Transaction {
            id: id.clone(),
            has_offset: false,
            is_asked_to_commit: false,
            fate: None,
        });
        self.transactions.len() - 1
    }

    /// Answers the number that the record is to carry.
    pub(super) fn send_record(&mut self, transaction: Number, place: &Place, key: u8) -> usize {
        self.writes.push(Write {
            transaction,
            place: place.clone(),
            key,
            offset: None,
        });
        self.writes.len() - 1
    }

    pub(super) fn acknowledge_record(&mut self, write: usize, offset: i64) {
        self.writes[write].offset = Some(offset);
    }

    pub(super) fn send_offset(&mut self, number: Number) {
        self.transactions[number].has_offset = true;
    }

    /// A new producer has got its epoch, for which it had asked at this time.
    pub(super) fn fence(&mut self, id: &Rc<str>, asked: u64) {
        let application = self.application(id);
        application.fenced_before = application.fenced_before.max(asked);
    }

    /// All of it is acknowledged, and its producer, which has had its epoch `since`, is about to commit.
    pub(super) fn ask_to_commit(&mut self, number: Number, since: u64) -> Result<(), Broken> {
        let transaction = &mut self.transactions[number];
        transaction.is_asked_to_commit = true;
        match since < self.applications[&transaction.id].fenced_before {
            true => self.settle(number, false, || "its producer was fenced".to_owned()),
            false => Ok(()),
        }
    }

    pub(super) fn acknowledge_end(&mut self, number: Number, commits: bool) -> Result<(), Broken> {
        let id = self.transactions[number].id.clone();
        self.application(&id).commits += u64::from(commits);
        self.settle(number, commits, || "its producer was told so".to_owned())
    }

    /// A consumer hands a record to its application.
    pub(super) fn deliver(&mut self, pass: &mut Pass, offset: i64, write: usize) -> Result<(), Broken> {
        pass.got.insert(offset, write);
        if pass.isolation == Isolation::Uncommitted {
            return Ok(());
        }
        let sent = &self.writes[write];
        let (transaction, acknowledged) = (sent.transaction, sent.offset);
        let what = || format!("record {write} is read at {offset} of {:?}", pass.place);
        self.settle(transaction, true, what)?;
        match acknowledged == Some(offset) {
            true => Ok(()),
            false => Err(Broken::new(ALL, format!("{}, and was put at {acknowledged:?}", what()))),
        }
    }

    /// The least that a group's coordinator may answer from now on. Only who asks for stable offsets waits for markers.
    pub(super) fn least_offset(&self, id: &str, is_stable: bool) -> Option<i64> {
        let application = &self.applications[id];
        match is_stable {
            true => application.committed_offset,
            false => application.shown_offset,
        }
    }

    /// A coordinator has answered this offset; a negative one for none.
    pub(super) fn show_offset(&mut self, id: &Rc<str>, shown: i64, least: Option<i64>) -> Result<(), Broken> {
        let Ok(number) = Number::try_from(shown) else {
            return least.map_or(Ok(()), |least| {
                Err(Broken::new(OFFSETS, format!("{id} has no offset after {least}")))
            });
        };
        let sender = self.transactions.get(number);
        if Some(shown) < least || !sender.is_some_and(|it| it.id == *id && it.has_offset) {
            return Err(Broken::new(OFFSETS, format!("{id} has {shown} after {least:?}")));
        }
        let application = self.application(id);
        application.shown_offset = application.shown_offset.max(Some(shown));
        self.settle(number, true, || "its offset is shown".to_owned())
    }

    pub(super) fn ids(&self) -> Vec<Rc<str>> {
        self.applications.keys().cloned().collect()
    }

    /// Those of the last transactions.
    pub(super) fn recent_ids(&self) -> Vec<Rc<str>> {
        self.transactions.iter().rev().take(8).map(|it| it.id.clone()).collect()
    }

    pub(super) fn commits(&self, id: &str) -> u64 {
        self.applications.get(id).map_or(0, |it| it.commits)
    }

    /// In the end, when all is read and every group's stable offset was shown: nothing is missing of what is committed.
    pub(super) fn audit(&self) -> Result<(), Broken> {
        for (id, application) in &self.applications {
            if application.shown_offset != application.committed_offset {
                return Err(Broken::new(OFFSETS, format!("{id} ends as {application:?}")));
            }
        }
        let is_committed = |write: &Write| matches!(self.transactions[write.transaction].fate, Some((true, _)));
        // What the cleaner has to leave.
        let mut latest = BTreeMap::new();
        for write in self.writes.iter().filter(|write| is_committed(write)) {
            let offset = latest.entry((&write.place, write.key)).or_default();
            *offset = write.offset.max(*offset);
        }
        for pass in &self.passes {
            let is_due = |write: &Write| match &*write.place.0 {
                COMPACTED => latest.get(&(&write.place, write.key)) == Some(&write.offset),
                _ => pass.isolation == Isolation::Uncommitted || is_committed(write),
            };
            let passed = self.writes.iter().enumerate().filter(|(_, it)| it.place == pass.place);
            for (number, write) in passed.filter(|(_, write)| is_due(write)) {
                let offset = write.offset.filter(|offset| (pass.from..pass.until).contains(offset));
                if offset.is_some_and(|offset| pass.got.get(&offset) != Some(&number)) {
                    let (isolation, transaction) = (pass.isolation, &self.transactions[write.transaction]);
                    let what = format!("who reads {isolation:?} misses {write:?} of {transaction:?}");
                    return Err(Broken::new(ALL, what));
                }
            }
            if pass.got.values().collect::<BTreeSet<_>>().len() < pass.got.len() {
                return Err(Broken::new(ALL, format!("a record is there twice: {pass:?}")));
            }
        }
        Ok(())
    }

    fn settle(&mut self, number: Number, commits: bool, why: impl Fn() -> String) -> Result<(), Broken> {
        let transaction = &mut self.transactions[number];
        let id = transaction.id.clone();
        if commits && !transaction.is_asked_to_commit {
            let what = format!("transaction {number} of {id}: {}", why());
            return Err(Broken::new(NOT_ASKED, what));
        }
        let (known, first) = transaction.fate.get_or_insert_with(|| (commits, why()));
        if *known != commits {
            let what = format!(
                "transaction {number} of {id}: {known}, as {first}; {commits}, as {}",
                why()
            );
            return Err(Broken::new(ONE_FATE, what));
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
