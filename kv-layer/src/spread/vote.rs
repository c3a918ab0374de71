//! What the leader of a partition does with its share of a transaction.

use std::sync::Arc;

use consensus::BatchEnd;
use model::{Error, Result};
use storage::journal::GroupId;

use super::ask::try_again;
use super::message::{Answer, Done, Found, Mark, Question, Vote};
use super::planted::Mistake;
use super::post::{Held, Term};
use super::tend::OLD_MS;
use super::{Blob, DECISIONS, Post, Share, Spread};
use crate::across::{Part, marks, rows};
use crate::commit::Put;
use crate::holds::Hold;
use crate::unique::wide::Sought;
use crate::{Outcome, Table, Write};

/// The most bytes of rows that are read at one moment.
const MAX_BYTES_FOUND: usize = 64 << 20;

impl Spread {
    /// Checks a share, and holds it if all is as it says. It is answered when nothing can be lost that this rests on, and it is known
    /// that nobody else led by then.
    pub(super) async fn vote(self: &Arc<Self>, share: &Share, mark: Mark) -> Result<Vote> {
        let post = self.post(share.id.into())?;
        let mut asked_ms = self.now_ms();
        let term = post.serving().await?;
        let part = part_of(share, self.table(&post.partition).await?)?;
        let table = &part.table;
        table.recall(&part.ids).await?;
        let (mut vote, end) = loop {
            table.can_check(&part.writes).await?;
            // Who has waited may have been given up meanwhile, and would hold up all behind it for nothing.
            if asked_ms + OLD_MS <= self.now_ms() {
                let question = Question::IsNeeded(post.partition.id.into(), mark);
                let Answer::Is(true) = self.ask_leader(DECISIONS, &question).await? else {
                    return Err(self.leaderless(DECISIONS));
                };
                asked_ms = self.now_ms();
            }
            table.look_ahead(&part.searches).await?;
            match self.check_and_hold(&post, term, (&part, &share.unique), mark) {
                Ok(checked) => break checked,
                Err(put) => table.wait_out(put).await?,
            }
        };
        self.make_durable(table, term, end).await?;
        let mut bytes = 0;
        for (key, _) in part.reads.iter().filter(|_| share.tells) {
            let row = table.get(key)?.map(Found::of);
            count_found(&mut bytes, &row)?;
            vote.done.found.push(row);
        }
        table.still_in(term.epoch.into()).await?;
        post.check(term).map(|()| vote)
    }

    /// In memory alone. Answers the end of what the vote rests on, too.
    fn check_and_hold(
        &self,
        post: &Post,
        term: Term,
        (part, sought): (&Part, &Sought),
        mark: Mark,
    ) -> Result<(Vote, BatchEnd), Put> {
        let table = &part.table;
        let unique = table.uniques.encode(Write::values(&part.writes));
        let _gate = table.gate.lock();
        table.take_office_to_check()?;
        post.check(term).map_err(Put::Aside)?;
        if !table.serves() {
            return Err(Put::Aside(try_again(table.out_of_service())));
        }
        let unique = table.uniques.current(&unique, Write::values(&part.writes));
        let taken = table.check_span(sought, &unique, &part.writes)?;
        let (is_refused, grounds) = part.check(&unique)?;
        let rows = rows(part, &grounds.outcomes, mark).map_err(Put::Aside)?;
        if !is_refused && taken.is_empty() {
            let hold = Hold::new();
            table.hold(&part.writes, &unique, &hold);
            table.hold_span(sought, &hold);
            let reads = part.reads.iter().filter(|_| !Mistake::ReadsNotHeld.is_planted());
            let has_searched = !part.searches.is_empty() && !Mistake::SearchesNotHeld.is_planted();
            let reads = reads.map(|(key, _)| table.keydir.hash(key));
            table.holds.take_read(reads, has_searched, &hold);
            let held = Held {
                mark,
                since_ms: self.now_ms(),
                table: Arc::downgrade(table),
                hold,
                rows: rows.clone(),
                appended: tokio::sync::Mutex::default(),
            };
            post.keep(term, held);
        }
        let vote = Vote {
            done: Done {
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
    pub(super) async fn finish(self: &Arc<Self>, id: GroupId, mark: Mark, from: i64) -> Result<Option<i64>> {
        let post = self.post(id)?;
        let term = post.serving().await?;
        let table = self.table(&post.partition).await?;
        let held = post.held(|held| held.mark == mark).pop();
        let Some((held, rows)) = held.as_ref().and_then(|held| Some((held, held.rows.as_ref()?))) else {
            // The fence has seen to them, unless this leader is older than the one that has voted.
            let end = table.partition.end();
            self.make_durable(&table, term, end).await?;
            table.still_in(term.epoch.into()).await?;
            post.check(term)?;
            return Ok(marks(&table, from, end.offset)?.remove(&mark));
        };
        let mut appended = held.appended.lock().await;
        let decided = match appended.clone() {
            Some(decided) => decided,
            None => {
                let is_in_term = || post.check(term).is_ok();
                let decided = table.append_held_in(rows, Some(term.epoch), is_in_term).await?;
                appended.insert(decided).clone()
            }
        };
        let (Outcome::Written(first), Some(end)) = (decided.outcome, decided.rests_on) else {
            unreachable!("a batch of rows is written")
        };
        self.make_durable(&table, term, end).await?;
        post.let_go(mark);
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
}

/// Adds the bytes of a row to those that were read at one moment, and refuses too many.
pub(super) fn count_found(bytes: &mut usize, row: &Option<Found>) -> Result<()> {
    *bytes += row.as_ref().map_or(0, |row| row.value.len());
    match *bytes <= MAX_BYTES_FOUND {
        true => Ok(()),
        false => Err(Error::TooLarge {
            what: "what is read of several partitions at once".to_owned(),
            limit: MAX_BYTES_FOUND as u64,
        }),
    }
}

fn part_of(share: &Share, table: Arc<Table>) -> Result<Part> {
    let (mut part, partition) = (Part::of(table.clone()), table.partition.id.partition);
    part.reads
        .extend(share.reads.iter().map(|(key, only_if)| (key.0.clone(), *only_if)));
    for search in &share.searches {
        part.searches
            .add(&search.read(partition)?, table.layout.values, &table, partition)?;
    }
    part.ids.clone_from(&share.ids);
    for written in &share.writes {
        let write = Write {
            key: written.key.0.clone(),
            value: written.value.clone().map(|value| value.0),
            only_if: written.only_if,
            ends_ms: written.end.ms(table.now_ms()),
        };
        table.check_size(&write)?;
        part.writes.push(write);
    }
    Ok(part)
}
