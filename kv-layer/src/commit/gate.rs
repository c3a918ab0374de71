//! Under a table's gate: writes are checked in their order, in memory alone, and all that may be written become one batch.

use std::sync::Arc;

use bytes::Bytes;
use consensus::{Append, AppendError, BatchEnd};
use model::{Error, Result};
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::log::LogError;
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::condition::unwritten;
use super::{Decided, MAX_BATCH_BYTES, OnlyIf, Outcome, RestsOn, Write};
use crate::holds::Hold;
use crate::keydir::KeyHash;
use crate::office;
use crate::unique::wide::Cleared;
use crate::unique::{Encoded, Taken};
use crate::window::{Before, Pending};
use crate::{Once, Table};

/// More writes than this make an efficient batch by themselves.
const MAX_WAITING_WRITES: usize = 16;

/// Why a write was not decided on.
#[derive(Debug, Clone)]
pub(crate) enum Put {
    /// It is to be tried again when something was committed.
    Off,
    /// A commit over several partitions comes first.
    Behind(Arc<Hold>),
    /// A Kafka transaction is open, and comes first.
    InTransaction,
    /// It is to be looked at without the gate first: much has come since its searches, other partitions are to be asked, or another try
    /// of it is being appended.
    Late,
    /// One of its searches would find more by now. That can still be lost.
    Changed(Error),
    Aside(Error),
}

/// Writes that are decided on in one go, each for itself unless it is said otherwise.
pub(super) struct Queued {
    writes: Vec<Write>,
    /// The id of each, if they have any.
    ids: Vec<Once>,
    unique: Encoded,
    /// Where they are done all or not at all: what else has to hold.
    together: Option<RestsOn>,
    decided: Mutex<Option<Result<Vec<Decided>, Put>>>,
}

impl Queued {
    pub(super) fn new(table: &Table, writes: Vec<Write>, together: Option<RestsOn>) -> Self {
        Queued {
            unique: table.uniques.encode(Write::values(&writes)),
            writes,
            ids: Vec::new(),
            together,
            decided: Mutex::new(None),
        }
    }

    /// Adds the id of each write, if they have any, and what the other partitions have said of their unique values.
    pub(super) fn with(mut self, ids: Vec<Once>, cleared: Option<Arc<Cleared>>) -> Self {
        (self.ids, self.unique.cleared) = (ids, cleared);
        self
    }

    /// Bytes of its records, at most.
    pub(super) fn size(&self) -> usize {
        self.writes.iter().map(Write::size).sum()
    }

    /// Whether it gains from a shared batch and loses nothing by waiting for one. A write that depends on the row that it changes does
    /// not wait: of several such writes to a hot row, all but one would be refused.
    pub(super) fn may_wait(&self) -> bool {
        let reads = self.together.as_ref().map_or(&[][..], |rests_on| &rests_on.reads);
        let is_blind =
            |write: &Write| write.only_if == OnlyIf::Always && reads.iter().all(|(key, _)| *key != write.key);
        (1..=MAX_WAITING_WRITES).contains(&self.writes.len())
            && self.unique.cleared.is_none()
            && self.writes.iter().all(is_blind)
    }

    /// Of all rows that it is about.
    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let reads = self.together.iter().flat_map(|rests_on| &rests_on.reads);
        let reads = reads.map(|(key, _)| key);
        reads.chain(self.writes.iter().map(|write| &write.key))
    }

    /// Of the rows of which its outcomes tell whether they are there.
    fn keys_told_of(&self) -> impl Iterator<Item = &Bytes> {
        let reads = self.together.iter().flat_map(|rests_on| &rests_on.reads);
        let tells = |write: &&Write| match write.only_if {
            OnlyIf::Ended(_) => false,
            OnlyIf::Always => write.value.is_none(),
            OnlyIf::Absent | OnlyIf::Present | OnlyIf::At(_) => true,
        };
        reads
            .map(|(key, _)| key)
            .chain(self.writes.iter().filter(tells).map(|write| &write.key))
    }

    fn decide(&self, decided: Result<Vec<Decided>, Put>) {
        *self.decided.lock() = Some(decided);
    }

    pub(super) fn take_decided(&self) -> Option<Result<Vec<Decided>, Put>> {
        self.decided.lock().take()
    }
}

/// Writes on their way into the log.
struct Entering<'t> {
    table: &'t Table,
    /// The offset of the first.
    base: i64,
    now_ms: i64,
    batch: BatchBuilder,
    /// What they have replaced in the window.
    entered: Vec<Before>,
    /// Those with an id, and their offsets.
    once: Vec<(Once, Write, i64)>,
}

impl Entering<'_> {
    /// Adds a write, and answers its offset.
    fn put(&mut self, hash: KeyHash, write: &Write, once: Option<&Once>) -> i64 {
        let offset = self.base + self.batch.len() as i64;
        let mut headers = write.headers();
        headers.extend(once.map(Once::header));
        headers.extend(once.and_then(Once::keep_header));
        self.once.extend(once.map(|once| (*once, write.clone(), offset)));
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_deref())).collect();
        let value = write.value.as_deref();
        self.batch.push(self.now_ms, Some(&write.key), value, &headers);
        let pending = Pending {
            offset,
            key: write.key.clone(),
            value: write.value.clone(),
            ends_ms: write.ends_ms,
        };
        self.entered.push(self.table.window.lock().enter(hash, pending));
        offset
    }

    /// The deletions that have to come before another write.
    fn put_all(&mut self, rows: &[Write]) {
        for row in rows {
            self.put(self.table.keydir.hash(&row.key), row, None);
        }
    }

    /// Whether another try of these writes may be among them, which no ledger has yet.
    fn has_try_of(&self, queued: &Queued) -> bool {
        let is_there = |first: &Once| self.once.iter().any(|(once, ..)| once.has_id_of(first));
        queued.ids.first().is_some_and(is_there)
    }
}

impl Table {
    /// Checks writes in their order, and appends those that may be. Only under the gate.
    pub(super) fn decide_all(&self, queued: &[Arc<Queued>]) {
        let prepared = self.take_office_to_check().and_then(|led| {
            if queued.iter().any(|queued| !queued.writes.is_empty()) {
                self.skip_reused_offsets(led).map_err(|error| self.put(error))?;
            }
            Ok(led)
        });
        let led = match prepared {
            Ok(led) if self.is_crowded().is_none() => led,
            taken => {
                let put = taken.err().unwrap_or(Put::Off);
                queued.iter().for_each(|queued| queued.decide(Err(put.clone())));
                return;
            }
        };
        let room = self.node.check_room(&self.partition);
        let room = room.map_err(|full| Error::Full(full.to_string()));
        // One time for all: no row may end between the question whether writes may be done together and the doing.
        let ends_now = self.now_ms();
        let mut entering = Entering {
            table: self,
            base: self.reader.end_offset(),
            now_ms: self.node.clock().wall_ms(),
            batch: BatchBuilder::new(Codec::None),
            entered: Vec::new(),
            once: Vec::new(),
        };
        let mut outcomes = Vec::with_capacity(queued.len());
        for queued in queued {
            let unique = self.uniques.current(&queued.unique, Write::values(&queued.writes));
            match self.can_decide(queued, &unique, &room, ends_now) {
                Ok(()) if entering.has_try_of(queued) => queued.decide(Err(Put::Late)),
                Ok(()) => outcomes.push((queued, Ok(self.enter(queued, &unique, ends_now, &mut entering)))),
                Err(changed @ Put::Changed(_)) => outcomes.push((queued, Err(changed))),
                Err(put) => queued.decide(Err(put)),
            }
        }
        let Entering {
            base,
            batch,
            entered,
            once,
            ..
        } = entering;
        let is_appended = !batch.is_empty();
        let appended = self.append_batch(&batch, base, led);
        if appended.is_err() {
            let mut window = self.window.lock();
            entered.into_iter().rev().for_each(|before| window.take_back(before));
            self.uniques.take_back(base);
        }
        for (once, write, offset) in once.iter().filter(|_| appended.is_ok()) {
            self.note_once(once, &write.key, write.value.as_deref(), *offset);
        }
        for (queued, outcomes) in outcomes {
            let decided = |outcome| Decided {
                rests_on: match appended {
                    Ok(end) if matches!(outcome, Outcome::Written(_)) || !is_planted(Bug::RefusalAnsweredEarly) => end,
                    _ => None,
                },
                outcome,
                is_appended,
                office: led.map_or(office::NONE, i64::from),
            };
            queued.decide(match &appended {
                Ok(_) => outcomes.map(|outcomes| outcomes.into_iter().map(decided).collect()),
                // Those that were refused may rest on what was not written.
                Err(put) => Err(put.clone()),
            });
        }
    }

    /// Whether nothing has to come first.
    fn can_decide(&self, queued: &Queued, unique: &Encoded, room: &Result<()>, ends_now: i64) -> Result<(), Put> {
        self.check_not_linked(&queued.writes)?;
        self.check_once(&queued.ids, &queued.writes)?;
        self.check_transactions(queued, ends_now)?;
        // A node that has won the lead again looks for what its unique indexes have before it goes by them.
        let writes_rows = || queued.writes.iter().any(|write| write.value.is_some());
        if self.partition.has_company() && writes_rows() && self.uniques.not_checked().is_some() {
            return Err(Put::Off);
        }
        let hold = self.holds.of_any(queued.keys().map(|key| self.keydir.hash(key)));
        if let Some(hold) = hold.or_else(|| self.holds_value(unique)) {
            return Err(Put::Behind(hold));
        }
        if !self.is_cleared(unique, queued.writes.iter().map(|write| Some(&write.key))) {
            return Err(Put::Late);
        }
        // What deletes may use the reserve of the disk.
        if let Err(full) = room
            && queued.writes.iter().any(|write| write.value.is_some())
        {
            return Err(Put::Aside(full.clone()));
        }
        if let Some(full) = self.refuse_new_of(&queued.writes) {
            return Err(Put::Aside(full));
        }
        match &queued.together {
            Some(rests_on) => self.look_at_last(&rests_on.searches),
            None => Ok(()),
        }
    }

    /// A copy that a link keeps is only read.
    pub(crate) fn check_not_linked(&self, writes: &[Write]) -> Result<(), Put> {
        match writes {
            [] => Ok(()),
            _ => self.partition.check_not_linked().map_err(|linked| self.put(linked)),
        }
    }

    /// Who only reads needs no more than what is stable, unless Kafka's transactions hold their rows.
    fn check_transactions(&self, queued: &Queued, ends_now: i64) -> Result<(), Put> {
        let only_reads = || {
            queued.writes.is_empty()
                && !self.partition.settings().is_strict
                && self.deletions_before(queued.keys_told_of(), ends_now).is_empty()
        };
        match self.check_no_transaction() {
            Err(Put::InTransaction) if only_reads() => match self.applied() < self.stable().offset {
                true => Err(Put::Off),
                false => Ok(()),
            },
            checked => checked,
        }
    }

    /// Has those of its writes entered that may be, and answers what becomes of each.
    fn enter(&self, queued: &Queued, unique: &Encoded, ends_now: i64, entering: &mut Entering<'_>) -> Vec<Outcome> {
        entering.put_all(&self.deletions_before(queued.keys_told_of(), ends_now));
        let mut decided = Vec::new();
        if let Some(RestsOn { reads, .. }) = &queued.together {
            if let Some(refused) = self.refuse(reads, &queued.writes, ends_now) {
                return refused;
            }
            decided.resize(reads.len(), Outcome::Unneeded);
            let rows = queued.writes.iter().map(|write| self.keydir.hash(&write.key));
            match self.claim(unique, rows.enumerate(), ends_now) {
                Ok(ended) => entering.put_all(&ended),
                Err(taken) => return taken.outcomes(reads.len(), queued.writes.len()),
            }
        }
        for (row, write) in queued.writes.iter().enumerate() {
            let hash = self.keydir.hash(&write.key);
            let newest = self.newest_for(hash, write.only_if, ends_now);
            if let Some(outcome) = unwritten(write.only_if, newest, write.value.is_none()) {
                decided.push(outcome);
                continue;
            }
            let claimed = match queued.together {
                Some(_) => Ok(Vec::new()),
                None => self.claim(unique, std::iter::once((row, hash)), ends_now),
            };
            decided.push(match claimed {
                Ok(ended) => {
                    entering.put_all(&ended);
                    let offset = entering.put(hash, write, queued.ids.get(row));
                    self.uniques.enter(unique, row, hash, &write.key, offset);
                    Outcome::Written(offset)
                }
                Err(Taken { index, .. }) => Outcome::Taken(index),
            });
        }
        decided
    }

    /// Appends the batch; answers the end of all that was appended and is not committed yet.
    fn append_batch(&self, batch: &BatchBuilder, base: i64, led: Option<i32>) -> Result<Option<BatchEnd>, Put> {
        if batch.is_empty() {
            return Ok(self.unsettled());
        }
        let bytes = batch
            .try_build()
            .map_err(|error| Put::Aside(Error::invalid(error.to_string())))?;
        let header = BatchHeader::parse(&bytes).expect("the builder builds whole batches");
        let batch = ProducedBatch::new(header, bytes);
        let appended = self.node.append_past_gate(&self.partition, &batch, led);
        if let Ok(Append::Written(written)) = &appended {
            assert!(
                written.start.offset == base,
                "the window expects the batch at {base} of {}, and it is at {}",
                self.partition,
                written.start.offset
            );
            self.own.note(*written, batch.bytes);
        }
        let appended = appended.map(|append| Some(append.end()));
        appended.map_err(|error| self.put(error))
    }

    pub(super) fn put(&self, error: AppendError) -> Put {
        match error {
            AppendError::Backlog { .. } | AppendError::NotReady | AppendError::Held => Put::Off,
            AppendError::Log(error @ LogError::Full { .. }) => Put::Aside(Error::Full(error.to_string())),
            linked @ AppendError::Linked(_) => Put::Aside(Error::invalid(linked.to_string())),
            AppendError::Full(reason) => Put::Aside(Error::Full(reason)),
            AppendError::NotLeader if self.has_company() => Put::Aside(self.led_elsewhere()),
            AppendError::NotLeader | AppendError::Replica(_) => Put::Aside(self.out_of_service()),
            error => Put::Aside(Error::Unavailable(error.to_string())),
        }
    }
}

/// How many of the first ones fit into one batch; one at least.
pub(super) fn fitting(sizes: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fits = sizes.take_while(|size| {
        bytes += size;
        bytes <= MAX_BATCH_BYTES
    });
    fits.count().max(1)
}
