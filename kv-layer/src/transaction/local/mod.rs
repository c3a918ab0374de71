//! Atomic commit over several partitions on a single node.
//!
//! Order: the transaction is validated and its rows are locked, under the gates of all its partitions; the records that it depends on
//! are committed; the decision is committed in a log of its own, which is the commit point; the rows are appended, committed and
//! applied; the locks are released and the client is acknowledged. The decision is deleted after the rows are synced. At startup
//! [`recovery`] writes the missing rows of each decision before any other write.
//!
//! Invariant: from validation until its rows are applied, nobody else reads or writes a row of the transaction. A row that recovery
//! writes late therefore never overwrites a newer one.

pub(super) mod in_flight;
pub(super) mod recovery;

use std::sync::Arc;

use model::{Error, Result};
use storage::planted::{Bug, is_planted};

use super::part::{PartResult, assign_offsets, build_batch};
use super::unique_values::TxnValues;
use super::{Decision, DecisionPart, TxnPart};
use crate::store::{Blocked, Lock, Outcome, Write, check_total_size};
use in_flight::LocalCoordinator;

/// The result of validating a transaction.
enum Validation {
    /// In the partition of this part something has to come first.
    Put(usize, Blocked),
    /// Something does not hold.
    Refused(Vec<PartResult>),
    /// All holds, and the rows are held.
    Agreed(Vec<PartResult>, Arc<Lock>),
}

impl LocalCoordinator {
    /// Does all that the parts say, or nothing where something does not hold. Each is of another partition. Answers the outcomes of
    /// each part: of its reads, then of its writes.
    ///
    /// It has to be polled to its end, on a thread of the engine: what is decided holds its rows until they are written.
    pub(crate) async fn commit(self: &Arc<Self>, mut parts: Vec<TxnPart>) -> Result<Vec<Vec<Outcome>>> {
        check_total_size(parts.iter().flat_map(|part| &part.writes).map(Write::size))?;
        for TxnPart { table, writes, .. } in &parts {
            writes.iter().try_for_each(|write| table.check_size(write))?;
            table.can_check(writes).await?;
        }
        let count = parts.len();
        let outcomes = |all: Vec<PartResult>| all.into_iter().take(count).map(|it| it.outcomes).collect::<Vec<_>>();
        let spans = TxnValues::widen(&mut parts).await?;
        let (mut grounds, hold) = loop {
            for part in &parts {
                part.table.look_ahead(&part.searches).await?;
            }
            match check(&parts, &spans)? {
                Validation::Put(place, put) => parts[place].table.wait_out(put).await?,
                Validation::Refused(grounds) => {
                    settle(&parts, &grounds).await?;
                    return Ok(outcomes(grounds));
                }
                Validation::Agreed(grounds, hold) => break (grounds, hold),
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

    async fn carry_out(&self, parts: &[TxnPart], grounds: &mut [PartResult], hold: &Arc<Lock>) -> Result<(), Failure> {
        settle(parts, grounds).await.map_err(Failure::Nothing)?;
        let (mark, mut places, mut written) = (rand::random(), Vec::new(), Vec::new());
        for (place, (part, grounds)) in parts.iter().zip(&*grounds).enumerate() {
            match build_batch(part, &grounds.outcomes, mark).map_err(Failure::Nothing)? {
                None => part.table.release(hold),
                Some(rows) => {
                    places.push(place);
                    written.push(DecisionPart {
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
                    let end = assign_offsets(&mut grounds[place].outcomes, first);
                    self.has_written(id, table, end);
                }
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            None => Ok(()),
            Some(error) => Err(Failure::Unfinished(Error::Unavailable(format!(
                "the commit has happened, but some rows are not written yet and will follow; do not repeat it: {error}"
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

/// Checks a commit in memory alone. Where all holds, its rows are held.
fn check(parts: &[TxnPart], spans: &TxnValues) -> Result<Validation> {
    let mut order: Vec<_> = parts.iter().map(|part| &part.table).collect();
    order.sort_by_key(|table| table.partition.id);
    assert!(
        order.is_sorted_by(|one, other| one.partition.id < other.partition.id),
        "each part is of another partition"
    );
    let encode = |part: &TxnPart| part.table.uniques.encode(Write::values(&part.writes));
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
            Err(put) => return Ok(Validation::Put(place, put)),
        }
        match part.check(unique) {
            Ok((is_refused_here, grounds_here)) => {
                is_refused |= is_refused_here;
                grounds.push(grounds_here);
            }
            Err(put) => return Ok(Validation::Put(place, put)),
        }
    }
    if let Some(shared) = shared {
        shared.tell(&mut grounds[shared.part].outcomes, parts[shared.part].reads.len());
        is_refused = true;
    }
    if is_refused {
        return Ok(Validation::Refused(grounds));
    }
    let hold = Lock::new();
    for (part, unique) in parts.iter().zip(&unique) {
        part.table.hold(&part.writes, unique, &hold);
    }
    Ok(Validation::Agreed(grounds, hold))
}

/// Waits until nothing can be lost that the outcomes rest on.
async fn settle(parts: &[TxnPart], grounds: &[PartResult]) -> Result<()> {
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
