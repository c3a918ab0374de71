//! Tracks committed transactions until their rows are durable.
//!
//! Order: a decision is committed before any of its rows is appended, and deleted after all of them are synced. Until that deletion is
//! committed, the cleaner must not touch the partitions from the offset where the rows begin, because recovery looks for them there.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use node::Partition;
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::Failure;
use crate::store::{Lock, OnlyIf, Write};
use crate::table::Table;
use crate::transaction::{Decision, DecisionPart};

/// So many decisions are deleted at once.
const DELETED_AT_ONCE: usize = 1_000;

/// Coordinates the multi-partition transactions of a single node.
pub(crate) struct LocalCoordinator {
    /// Has their decisions, each under its number.
    pub(super) log: Arc<Table>,
    pub(super) open: Arc<Mutex<InFlight>>,
}

/// Unfinished transactions by number. Of two that write the same row, the later one has the higher number.
#[derive(Default)]
pub(crate) struct InFlight {
    pub(super) commits: BTreeMap<u64, Vec<InFlightPart>>,
    /// Their decisions are deleted, which is committed when the log is so far.
    deleted: Vec<(i64, Vec<InFlightPart>)>,
    pub(super) last: u64,
    /// Partitions that were reopened while commits had rows in them. The parts still name their closed predecessors.
    reopened: HashMap<GroupId, Arc<Partition>>,
}

/// The rows of an unfinished transaction in one partition.
pub(super) struct InFlightPart {
    pub(super) id: GroupId,
    /// `None` where nobody has found it yet, or its topic is gone.
    pub(crate) partition: Option<Arc<Partition>>,
    pub(crate) from: i64,
    /// They lie below this offset; `None` as long as they are not written.
    pub(super) end: Option<i64>,
    pub(super) hold: Option<(Arc<Table>, Arc<Lock>)>,
}

impl InFlightPart {
    /// A part whose rows are not known to be written.
    pub(super) fn found(part: &DecisionPart, partition: Option<Arc<Partition>>) -> Self {
        InFlightPart {
            id: part.partition,
            partition,
            from: part.from,
            end: None,
            hold: None,
        }
    }

    /// Whether nobody is writing its rows, and they are not written.
    pub(super) fn is_left(&self) -> bool {
        let hold = self.hold.as_ref();
        self.end.is_none() && hold.is_none_or(|(_, hold)| hold.stuck())
    }

    fn is_synced(&self) -> bool {
        let partition = self.partition.as_ref();
        self.end
            .is_some_and(|end| partition.is_none_or(|partition| partition.is_synced_to(end)))
    }

    /// A partition that failed before its rows were synced may have lost them: then they are looked for.
    fn doubt(&mut self) {
        let partition = self.partition.as_ref();
        if partition.is_some_and(|partition| partition.leader_epoch().is_none())
            && !self.is_synced()
            && self.end.is_some()
        {
            self.end = None;
        }
    }
}

impl InFlight {
    pub(super) fn add(&mut self, id: u64, parts: Vec<InFlightPart>) {
        for part in &parts {
            if let Some(partition) = &part.partition {
                partition.keep_uncleaned(Some(part.from.min(partition.uncleaned_from())));
            }
        }
        self.last = self.last.max(id);
        self.commits.insert(id, parts);
    }

    /// Whether nothing is left of any.
    pub(crate) fn is_empty(&self) -> bool {
        self.commits.is_empty() && self.deleted.is_empty()
    }

    /// Whether rows of a partition are not written yet.
    pub(crate) fn owes(&self, id: GroupId) -> bool {
        let mut parts = self.commits.values().flatten();
        parts.any(|part| part.id == id && part.end.is_none())
    }

    /// From where on a start would look at a partition.
    pub(crate) fn looked_at_from(&self, id: GroupId) -> Option<i64> {
        let open = self.commits.values().chain(self.deleted.iter().map(|(_, parts)| parts));
        open.flatten().filter(|part| part.id == id).map(|part| part.from).min()
    }

    /// Keeps the cleaner from what a start would look at in a partition that was just opened, as it was kept from its predecessor.
    pub(crate) fn pin_reopened(&mut self, partition: &Arc<Partition>) {
        if let Some(from) = self.looked_at_from(partition.id) {
            partition.keep_uncleaned(Some(from.min(partition.uncleaned_from())));
            self.reopened.insert(partition.id, partition.clone());
        }
    }

    /// Lets the cleaner have what no start will look at any more.
    fn let_go(&mut self, parts: Vec<InFlightPart>) {
        let current = |part: InFlightPart| Some((part.id, self.reopened.get(&part.id).cloned().or(part.partition)?));
        let gone = parts.into_iter().filter_map(current);
        let gone: HashMap<_, _> = gone.collect();
        if gone.is_empty() {
            return;
        }
        let mut first: HashMap<GroupId, i64> = HashMap::new();
        let open = self.commits.values().chain(self.deleted.iter().map(|(_, parts)| parts));
        for part in open.flatten().filter(|part| gone.contains_key(&part.id)) {
            let first = first.entry(part.id).or_insert(part.from);
            *first = part.from.min(*first);
        }
        for (id, partition) in gone {
            partition.keep_uncleaned(first.get(&id).copied());
            if !first.contains_key(&id) {
                self.reopened.remove(&id);
            }
        }
    }

    /// A commit that has not happened.
    pub(super) fn forget(&mut self, id: u64) {
        let mut parts = self.commits.remove(&id).unwrap_or_default();
        for (table, hold) in parts.iter_mut().filter_map(|part| part.hold.take()) {
            table.release(&hold);
        }
        self.let_go(parts);
    }
}

impl LocalCoordinator {
    /// Writes a decision down: now it has happened. Answers its number.
    pub(super) async fn decide(
        &self,
        decision: &Decision,
        tables: &[Arc<Table>],
        hold: &Arc<Lock>,
    ) -> Result<u64, Failure> {
        let parts = decision.parts.iter().zip(tables).map(|(part, table)| InFlightPart {
            hold: Some((table.clone(), hold.clone())),
            ..InFlightPart::found(part, Some(table.partition.clone()))
        });
        let id = {
            let mut open = self.open.lock();
            // Its partition may be open again by now, as after a move, with a table that holds no rows. One that is opened from here
            // on finds that it is owed some.
            if let Some(table) = tables.iter().find(|table| !table.serves()) {
                return Err(Failure::Nothing(table.out_of_service()));
            }
            let id = open.last + 1;
            open.add(id, parts.collect());
            id
        };
        let write = Write::new(key(id), Some(decision.encode()), OnlyIf::Always);
        let decided = self.log.decide(write).await.map_err(|error| match self.serve() {
            true => {
                // Nothing of it is in the log.
                self.open.lock().forget(id);
                Failure::Nothing(error)
            }
            false => Failure::Unfinished(error),
        })?;
        self.log.settled(decided).await.map_err(Failure::Unfinished)?;
        Ok(id)
    }

    /// The rows of a commit are in this table, below `end`: others may have them again.
    pub(super) fn has_written(&self, id: u64, table: &Arc<Table>, end: i64) {
        let mut open = self.open.lock();
        let parts = open.commits.get_mut(&id).into_iter().flatten();
        for part in parts.filter(|part| part.id == table.partition.id) {
            part.end = Some(end);
            if let Some((table, hold)) = part.hold.take() {
                table.release(&hold);
            }
        }
    }

    /// Whether new ones can be decided on.
    pub(crate) fn serve(&self) -> bool {
        self.log.serves()
    }

    /// Deletes decisions whose rows are synced. To be called about once a second.
    pub(crate) fn sweep(&self) {
        let mut open = self.open.lock();
        let committed = self.log.reader.high_watermark().offset;
        let (gone, deleted): (Vec<_>, Vec<_>) = std::mem::take(&mut open.deleted)
            .into_iter()
            .partition(|(end, _)| *end <= committed);
        open.deleted = deleted;
        open.let_go(gone.into_iter().flat_map(|(_, parts)| parts).collect());

        open.commits.values_mut().flatten().for_each(InFlightPart::doubt);
        let done = open
            .commits
            .iter()
            .filter(|(_, parts)| parts.iter().all(InFlightPart::is_synced));
        let done: Vec<_> = done.map(|(id, _)| *id).collect();
        let delete = |id: &u64| Write::new(key(*id), None, OnlyIf::Always);
        for done in done.chunks(DELETED_AT_ONCE) {
            // What cannot be done now is for the next time.
            if !self.log.decide_now(done.iter().map(delete).collect()) {
                return;
            }
            let end = self.log.reader.end_offset();
            for id in done {
                let parts = open.commits.remove(id).unwrap_or_default();
                open.deleted.push((end, parts));
            }
        }
    }
}

/// The key of a decision.
pub(super) fn key(id: u64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}
