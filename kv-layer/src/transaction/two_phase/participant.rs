//! The participant: a partition leader validates, locks, votes on and writes its part of a transaction.

use std::sync::Arc;

use consensus::BatchEnd;
use model::{Error, Result};
use storage::journal::GroupId;

use super::maintenance::OLD_MS;
use crate::planted::PlantedBug;
use crate::rpc::{FoundRow, PartRequest, PartResponse, Request, Response, Vote, retriable};
use crate::store::{Blob, Blocked, EarlierAttempt, Lock, Outcome, ValueQuery, ValueStatus, Write, WriteId};
use crate::table::{Cluster, DECISIONS, Participant, PreparedPart, Table, Term, TxnId};
use crate::transaction::TxnPart;
use crate::transaction::part::{build_batch, find_txn_ids};

/// The most bytes of rows that are read at one moment.
const MAX_BYTES_FOUND: usize = 64 << 20;

impl Cluster {
    /// Checks a share, and holds it if all is as it says. It is answered when nothing can be lost that this rests on, and it is known
    /// that nobody else led by then.
    pub(super) async fn vote(self: &Arc<Self>, share: &PartRequest, mark: TxnId) -> Result<Vote> {
        let participant = self.participant(share.id.into())?;
        let mut asked_ms = self.now_ms();
        let term = participant.serving().await?;
        let part = part_of(share, self.table(&participant.partition).await?)?;
        let table = &part.table;
        table.recall(&part.ids).await?;
        let (mut vote, end) = loop {
            table.can_check(&part.writes).await?;
            // Who has waited may have been given up meanwhile, and would hold up all behind it for nothing.
            if asked_ms + OLD_MS <= self.now_ms() {
                let request = Request::IsNeeded(participant.partition.id.into(), mark);
                let Response::Is(true) = self.ask_leader(DECISIONS, &request).await? else {
                    return Err(self.leaderless(DECISIONS));
                };
                asked_ms = self.now_ms();
            }
            table.look_ahead(&part.searches).await?;
            match self.check_and_hold(&participant, term, (&part, &share.unique), mark) {
                Ok(checked) => break checked,
                Err(put) => table.wait_out(put).await?,
            }
        };
        self.make_durable(table, term, end).await?;
        let mut bytes = 0;
        for (key, _) in part.reads.iter().filter(|_| share.tells) {
            let row = table.get(key)?.map(FoundRow::of);
            count_found(&mut bytes, &row)?;
            vote.done.found.push(row);
        }
        table.confirm_leadership(term.epoch.into()).await?;
        participant.check(term).map(|()| vote)
    }

    /// In memory alone. Answers the end of what the vote rests on, too.
    fn check_and_hold(
        &self,
        participant: &Participant,
        term: Term,
        (part, sought): (&TxnPart, &ValueQuery),
        mark: TxnId,
    ) -> Result<(Vote, BatchEnd), Blocked> {
        let table = &part.table;
        let unique = table.uniques.encode(Write::values(&part.writes));
        let _gate = table.gate.lock();
        table.lead_for_checks()?;
        participant.check(term).map_err(Blocked::Failed)?;
        if !table.serves() {
            return Err(Blocked::Failed(retriable(table.out_of_service())));
        }
        let unique = table.uniques.current(&unique, Write::values(&part.writes));
        let taken = table.check_span(sought, &unique, &part.writes)?;
        let (is_refused, grounds) = part.check(&unique)?;
        let rows = build_batch(part, &grounds.outcomes, mark).map_err(Blocked::Failed)?;
        if !is_refused && taken.is_empty() {
            let hold = Lock::new();
            table.hold(&part.writes, &unique, &hold);
            table.hold_span(sought, &hold);
            let reads = part.reads.iter().filter(|_| !PlantedBug::ReadsNotHeld.is_planted());
            let has_searched = !part.searches.is_empty() && !PlantedBug::SearchesNotHeld.is_planted();
            let reads = reads.map(|(key, _)| table.keydir.hash(key));
            table.holds.take_read(reads, has_searched, &hold);
            let held = PreparedPart {
                mark,
                since_ms: self.now_ms(),
                table: Arc::downgrade(table),
                hold,
                rows: rows.clone(),
                appended: tokio::sync::Mutex::default(),
            };
            participant.keep(term, held);
        }
        let vote = Vote {
            done: PartResponse {
                outcomes: grounds.outcomes,
                found: Vec::new(),
            },
            rows: rows.map(Blob),
            from: grounds.from,
            taken,
        };
        Ok((vote, table.partition.end()))
    }

    /// Writes the rows of a transaction that has happened, unless they are there. Answers the offset of the first, once they are durable.
    pub(super) async fn finish(self: &Arc<Self>, id: GroupId, mark: TxnId, from: i64) -> Result<Option<i64>> {
        let participant = self.participant(id)?;
        let term = participant.serving().await?;
        let table = self.table(&participant.partition).await?;
        let held = participant.held(|held| held.mark == mark).pop();
        let Some((held, rows)) = held.as_ref().and_then(|held| Some((held, held.rows.as_ref()?))) else {
            // The fence has seen to them, unless this leader is older than the one that has voted.
            let end = table.partition.end();
            self.make_durable(&table, term, end).await?;
            table.confirm_leadership(term.epoch.into()).await?;
            participant.check(term)?;
            return Ok(find_txn_ids(&table, from, end.offset)?.remove(&mark));
        };
        let mut appended = held.appended.lock().await;
        let decided = match appended.clone() {
            Some(decided) => decided,
            None => {
                let is_in_term = || participant.check(term).is_ok();
                let decided = table.append_held_in(rows, Some(term.epoch), is_in_term).await?;
                appended.insert(decided).clone()
            }
        };
        let (Outcome::Written(first), Some(end)) = (decided.outcome, decided.rests_on) else {
            unreachable!("a batch of rows is written")
        };
        self.make_durable(&table, term, end).await?;
        participant.let_go(mark);
        Ok(Some(first))
    }

    /// Waits until all up to `end` is committed and in the table, and synced even with `write.caching`.
    pub(super) async fn make_durable(&self, table: &Table, term: Term, end: BatchEnd) -> Result<()> {
        let partition = &table.partition;
        if table.reader.high_watermark().offset < end.offset {
            table.wait_for(end).await.map_err(|_| self.leaderless(partition.id))?;
        }
        loop {
            // Only if there is something to wait for: a waiter stays until the next flush.
            let flushed = (!partition.is_synced_to(end.offset)).then(|| partition.next_flush());
            let is_synced = partition.is_synced_to(end.offset);
            // While it leads nobody has put anything else there.
            if partition.leader_epoch() != Some(term.epoch) {
                return Err(self.leaderless(partition.id));
            }
            if is_synced {
                return table.apply_to(end.offset);
            }
            partition.sync_soon();
            if let Some(flushed) = flushed {
                _ = flushed.await;
            }
        }
    }

    /// Looks up unique values for another partition. It waits for no other writer.
    pub(super) async fn look_here(&self, id: GroupId, sought: &ValueQuery) -> Result<ValueStatus> {
        let table = self.table(&self.partition(id)?).await.map_err(retriable)?;
        let (seen, _) = table.look_for(sought).await.map_err(retriable)?;
        Ok(seen)
    }

    pub(super) async fn earlier_here(
        &self,
        id: GroupId,
        writes: Vec<(Blob, WriteId)>,
    ) -> Result<Vec<Option<EarlierAttempt>>> {
        let writes: Vec<_> = writes.into_iter().map(|(Blob(key), once)| (key, once)).collect();
        self.table(&self.partition(id)?).await?.earlier(&writes).await
    }
}

/// Adds the bytes of a row to those that were read at one moment, and refuses too many.
pub(super) fn count_found(bytes: &mut usize, row: &Option<FoundRow>) -> Result<()> {
    *bytes += row.as_ref().map_or(0, |row| row.value.len());
    match *bytes <= MAX_BYTES_FOUND {
        true => Ok(()),
        false => Err(Error::TooLarge {
            what: "the result of a multi-partition read".to_owned(),
            limit: MAX_BYTES_FOUND as u64,
        }),
    }
}

fn part_of(share: &PartRequest, table: Arc<Table>) -> Result<TxnPart> {
    let (mut part, partition) = (TxnPart::of(table.clone()), table.partition.id.partition);
    part.reads
        .extend(share.reads.iter().map(|(key, only_if)| (key.0.clone(), *only_if)));
    for search in &share.searches {
        part.searches
            .add(&search.read(partition)?, table.layout.values, &table, partition)?;
    }
    part.ids.clone_from(&share.ids);
    for written in &share.writes {
        let (key, value) = (written.key.0.clone(), written.value.clone().map(|value| value.0));
        let write = Write::new(key, value, written.only_if).ending(written.end.ms(table.write_time_ms()));
        table.check_size(&write)?;
        part.writes.push(write);
    }
    Ok(part)
}
