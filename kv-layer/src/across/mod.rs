//! Commits over several partitions: all of their rows are written, or none. This is how a node by itself does it; for a cluster see
//! [`spread`](crate::spread).
//!
//! Order: all is checked, and the rows are held, under the gates of all partitions at once; what that rests on is committed; the
//! decision is committed, in a log of its own: now it has happened; the rows are appended, committed and applied; the holds end,
//! and it is answered. The decision is deleted once the rows are synced. A start writes the rows that are missing of each decision
//! that it finds ([`recover`]), before anybody else writes.
//!
//! Invariant: from the check on until its rows are in their tables nobody else writes a row of a commit, or reads one. So a row that
//! a start writes late is never the older one.

pub(crate) mod decision;
mod open;
mod recover;

use std::sync::Arc;

use bytes::Bytes;
use consensus::BatchEnd;
use model::{Error, Result};
use storage::compression::Codec;
use storage::planted::{Bug, is_planted};
use storage::record_batch::BatchBuilder;

use crate::commit::{Put, check_total_size};
use crate::holds::Hold;
use crate::sought::Searches;
use crate::unique::Encoded;
use crate::unique::wide::Spans;
use crate::{Once, OnlyIf, Outcome, Table, Write};
use decision::Decision;
pub(crate) use open::{Commits, Open};
pub(crate) use recover::{FindTable, marks};

/// The header that the rows of a decision have, with its mark.
pub const COMMIT: &str = "commit";

/// What a commit has in one partition.
pub(crate) struct Part {
    pub(crate) table: Arc<Table>,
    /// What has to hold of rows that are not written.
    pub(crate) reads: Vec<(Bytes, OnlyIf)>,
    /// Searches that would find nothing new.
    pub(crate) searches: Searches,
    pub(crate) writes: Vec<Write>,
    /// The id of each write, if they have any.
    pub(crate) ids: Vec<Once>,
}

impl Part {
    /// Nothing of this table yet.
    pub(crate) fn of(table: Arc<Table>) -> Self {
        Part {
            table,
            reads: Vec::new(),
            searches: Searches::default(),
            writes: Vec::new(),
            ids: Vec::new(),
        }
    }
}

/// How a check ended.
enum Checked {
    /// In the partition of this part something has to come first.
    Put(usize, Put),
    /// Something does not hold.
    Refused(Vec<Grounds>),
    /// All holds, and the rows are held.
    Agreed(Vec<Grounds>, Arc<Hold>),
}

/// What is known of one part when it was checked.
pub(crate) struct Grounds {
    pub(crate) outcomes: Vec<Outcome>,
    /// What that rests on, where it can still be lost.
    rests_on: Option<BatchEnd>,
    /// Whoever writes from now on writes at or above this offset.
    pub(crate) from: i64,
}

impl Commits {
    /// Does all that the parts say, or nothing where something does not hold. Each is of another partition. Answers the outcomes of
    /// each part: of its reads, then of its writes.
    ///
    /// It has to be polled to its end, on a thread of the engine: what is decided holds its rows until they are written.
    pub(crate) async fn commit(self: &Arc<Self>, mut parts: Vec<Part>) -> Result<Vec<Vec<Outcome>>> {
        check_total_size(parts.iter().flat_map(|part| &part.writes).map(Write::size))?;
        for Part { table, writes, .. } in &parts {
            writes.iter().try_for_each(|write| table.check_size(write))?;
            table.can_check(writes).await?;
        }
        let count = parts.len();
        let outcomes = |all: Vec<Grounds>| all.into_iter().take(count).map(|it| it.outcomes).collect::<Vec<_>>();
        let spans = Spans::widen(&mut parts).await?;
        let (mut grounds, hold) = loop {
            for part in &parts {
                part.table.look_ahead(&part.searches).await?;
            }
            match check(&parts, &spans)? {
                Checked::Put(place, put) => parts[place].table.wait_out(put).await?,
                Checked::Refused(grounds) => {
                    settle(&parts, &grounds).await?;
                    return Ok(outcomes(grounds));
                }
                Checked::Agreed(grounds, hold) => break (grounds, hold),
            }
        };
        let done = self.carry_out(&parts, &mut grounds, &hold).await;
        match done {
            Ok(()) => hold.is_over(),
            Err(Failure::Nothing(error)) => {
                parts.iter().for_each(|part| part.table.release(&hold));
                hold.is_over();
                return Err(error);
            }
            Err(Failure::Unfinished(error)) => {
                hold.is_stuck(&error);
                return Err(error);
            }
        }
        Ok(outcomes(grounds))
    }

    async fn carry_out(&self, parts: &[Part], grounds: &mut [Grounds], hold: &Arc<Hold>) -> Result<(), Failure> {
        settle(parts, grounds).await.map_err(Failure::Nothing)?;
        let (mark, mut places, mut written) = (rand::random(), Vec::new(), Vec::new());
        for (place, (part, grounds)) in parts.iter().zip(&*grounds).enumerate() {
            match rows(part, &grounds.outcomes, mark).map_err(Failure::Nothing)? {
                None => part.table.release(hold),
                Some(rows) => {
                    places.push(place);
                    written.push(decision::Part {
                        partition: part.table.partition.id,
                        from: grounds.from,
                        rows,
                    });
                }
            }
        }
        if written.is_empty() {
            return Ok(());
        }
        let decision = Decision { mark, parts: written };
        let tables: Vec<_> = places.iter().map(|place| parts[*place].table.clone()).collect();
        let id = self.decide(&decision, &tables, hold).await?;
        // All are appended before one is waited for: they share their way to the disk.
        let (mut appended, mut failed) = (Vec::with_capacity(places.len()), None);
        for (table, part) in tables.iter().zip(&decision.parts) {
            appended.push(table.append_held(&part.rows).await);
        }
        for ((place, table), appended) in places.into_iter().zip(&tables).zip(appended) {
            let settled = match appended {
                Ok(rows) => table.settled(rows).await,
                Err(error) => Err(error),
            };
            match settled {
                Ok(first) => {
                    let end = number(&mut grounds[place].outcomes, first);
                    self.has_written(id, table, end);
                }
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            None => Ok(()),
            Some(error) => Err(Failure::Unfinished(Error::Unavailable(format!(
                "the transaction has happened, but some of its rows cannot be written for now: {error}"
            )))),
        }
    }
}

/// Why a commit is not carried out.
enum Failure {
    /// Nothing has happened.
    Nothing(Error),
    /// It has happened, or may have: what is not written stays held.
    Unfinished(Error),
}

/// Gives the written rows their offsets, from that of the first on; answers their end.
pub(crate) fn number(outcomes: &mut [Outcome], first: Outcome) -> i64 {
    let Outcome::Written(mut next) = first else {
        unreachable!("a batch of rows is written")
    };
    for outcome in outcomes {
        if let Outcome::Written(offset) = outcome {
            *offset = next;
            next += 1;
        }
    }
    next
}

/// Checks a commit in memory alone. Where all holds, its rows are held.
fn check(parts: &[Part], spans: &Spans) -> Result<Checked> {
    let mut order: Vec<_> = parts.iter().map(|part| &part.table).collect();
    order.sort_by_key(|table| table.partition.id);
    assert!(
        order.is_sorted_by(|one, other| one.partition.id < other.partition.id),
        "each part is of another partition"
    );
    let encode = |part: &Part| part.table.uniques.encode(Write::values(&part.writes));
    let mut unique: Vec<_> = parts.iter().map(encode).collect();
    // Whoever takes several gates takes them in this order.
    let _gates: Vec<_> = order.iter().map(|table| table.gate.lock()).collect();
    let (mut grounds, mut is_refused) = (Vec::with_capacity(parts.len()), false);
    let mut shared = spans.twice();
    for (place, (part, unique)) in parts.iter().zip(&mut unique).enumerate() {
        if !part.table.serves() {
            return Err(part.table.out_of_service());
        }
        *unique = part
            .table
            .uniques
            .current(unique, Write::values(&part.writes))
            .into_owned();
        let id = part.table.partition.id;
        match part.table.check_span(spans.sought(id), unique, &part.writes) {
            Ok(taken) => shared = shared.or_else(|| spans.refusal(id, &taken)),
            Err(put) => return Ok(Checked::Put(place, put)),
        }
        match part.check(unique) {
            Ok((is_refused_here, grounds_here)) => {
                is_refused |= is_refused_here;
                grounds.push(grounds_here);
            }
            Err(put) => return Ok(Checked::Put(place, put)),
        }
    }
    if let Some(shared) = shared {
        shared.tell(&mut grounds[shared.part].outcomes, parts[shared.part].reads.len());
        is_refused = true;
    }
    if is_refused {
        return Ok(Checked::Refused(grounds));
    }
    let hold = Hold::new();
    for (part, unique) in parts.iter().zip(&unique) {
        part.table.hold(&part.writes, unique, &hold);
    }
    Ok(Checked::Agreed(grounds, hold))
}

impl Part {
    /// Whether something does not hold, and what is known then. Only under the gate.
    pub(crate) fn check(&self, unique: &Encoded) -> Result<(bool, Grounds), Put> {
        let Part {
            table,
            reads,
            searches,
            writes,
            ids,
        } = self;
        table.check_not_linked(writes)?;
        table.check_once(ids, writes)?;
        table.check_no_transaction()?;
        let keys = reads.iter().map(|(key, _)| key);
        let keys = keys.chain(writes.iter().map(|write| &write.key));
        let hold = table.holds.of_any(keys.clone().map(|key| table.keydir.hash(key)));
        if let Some(hold) = hold.or_else(|| table.holds_value(unique)) {
            return Err(Put::Behind(hold));
        }
        if table.is_crowded().is_some() {
            return Err(Put::Off);
        }
        // What deletes may use the reserve of the disk.
        if writes.iter().any(|write| write.value.is_some()) {
            let room = table.node.check_room(&table.partition);
            room.map_err(|full| Put::Aside(Error::Full(full.to_string())))?;
            table
                .refuse_new_of(writes)
                .map_or(Ok(()), |full| Err(Put::Aside(full)))?;
        }
        table.look_at_last(searches)?;
        // One time for all: no row may end between them.
        let ends_now = table.now_ms();
        let ended = table.deletions_before(keys, ends_now);
        if !ended.is_empty() {
            table.delete_ended(ended)?;
        }
        let refused = match table.refuse(reads, writes, ends_now) {
            Some(refused) => Some(refused),
            None => {
                let rows = writes.iter().map(|write| table.keydir.hash(&write.key));
                match table.claim(unique, rows.enumerate(), ends_now) {
                    Ok(ended) if ended.is_empty() => None,
                    Ok(ended) => table.delete_ended(ended).map(|()| None)?,
                    Err(taken) => Some(taken.outcomes(reads.len(), writes.len())),
                }
            }
        };
        let is_refused = refused.is_some();
        let grounds = Grounds {
            outcomes: refused.unwrap_or_else(|| table.outcomes(reads.len(), writes, ends_now)),
            rests_on: table.unsettled(),
            from: table.reader.end_offset(),
        };
        Ok((is_refused, grounds))
    }
}

/// Waits until nothing can be lost that the outcomes rest on.
async fn settle(parts: &[Part], grounds: &[Grounds]) -> Result<()> {
    for (part, grounds) in parts.iter().zip(grounds) {
        if let Some(end) = grounds.rests_on.filter(|_| !is_planted(Bug::DecidedOnUncommitted)) {
            part.table.wait_for(end).await?;
        }
        if part.table.is_wide() && part.table.has_unique() {
            // With `write.caching` a power cut could give a value back to the row that has let go of it.
            part.table.synced_to(grounds.from).await?;
        }
    }
    Ok(())
}

/// The rows that are to be written to one partition, as a batch; `None` where there are none.
pub(crate) fn rows(part: &Part, outcomes: &[Outcome], mark: u64) -> Result<Option<Bytes>> {
    let mark = Bytes::from(format!("{mark:016x}"));
    let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), part.table.node.clock().wall_ms());
    for (place, (write, outcome)) in part.writes.iter().zip(&outcomes[part.reads.len()..]).enumerate() {
        if matches!(outcome, Outcome::Written(_)) {
            let mut headers = write.headers();
            headers.extend(part.ids.get(place).map(Once::header));
            headers.push((COMMIT, Some(mark.clone())));
            headers.extend(part.ids.get(place).and_then(Once::keep_header));
            let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_deref())).collect();
            batch.push(now_ms, Some(&write.key), write.value.as_deref(), &headers);
        }
    }
    if batch.is_empty() {
        return Ok(None);
    }
    let bytes = batch.try_build().map_err(|error| Error::invalid(error.to_string()))?;
    Ok(Some(bytes))
}
