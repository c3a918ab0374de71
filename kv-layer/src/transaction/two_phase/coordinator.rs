//! The coordinator: the leader of `__table_commits` collects votes, logs the decision and has the rows written.
//!
//! Invariant: a decision is appended in the epoch in which its first vote was requested, and before a fence of any partition that has
//! voted is answered; or never.
//!
//! A decision is one batch with a record for each partition that gets rows. Each record is deleted after those rows are durable.
//!
//! ```text
//! key: mark (8) │ topic id (16) │ index (4)        value: a decision as a node by itself writes it, of this partition alone
//! ```

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::join_all;
use model::{Error, Result};
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::record_batch::BatchBuilder;

use super::bootstrap::BEGUN;
use super::participant::count_found;
use crate::planted::PlantedBug;
use crate::rpc::{
    PartRequest, PartResponse, PartitionId, Request, Response, Transaction, in_doubt, retriable, unexpected,
};
use crate::store::{Blob, OnlyIf, Outcome, Write};
use crate::table::{ActiveTxn, Cluster, DECISIONS, Table, TxnId, know_committed};
use crate::transaction::part::assign_offsets;
use crate::transaction::unique_values::TxnValues;
use crate::transaction::{Decision, DecisionPart};

/// Keeps a transaction active until it is dropped.
struct ActiveGuard(Arc<Cluster>, TxnId);

impl Drop for ActiveGuard {
    fn drop(&mut self) {
        self.0.active.lock().0.remove(&self.1);
    }
}

/// The rows that a decision owes to one partition.
pub(super) struct DecidedPart {
    pub(crate) mark: TxnId,
    pub(super) part: DecisionPart,
}

impl DecidedPart {
    fn encode(&self) -> Bytes {
        let (mark, parts) = (self.mark, vec![self.part.clone()]);
        Decision { mark, parts }.encode()
    }

    pub(crate) fn decode(stored: Bytes) -> Result<Self> {
        let owed = Decision::decode(stored).and_then(|Decision { mark, parts }| {
            let [part] = <[DecisionPart; 1]>::try_from(parts).ok()?;
            Some(DecidedPart { mark, part })
        });
        owed.ok_or_else(|| {
            Error::Unavailable("a newer Weir version left unfinished transactions: upgrade this node".to_owned())
        })
    }
}

/// What the leaders have said.
struct Votes {
    /// For each share; for none where the transaction is to be put together anew.
    done: Vec<PartResponse>,
    /// What is to be written, each with the place of its share. Nothing where something does not hold.
    owed: Vec<(usize, DecidedPart)>,
}

impl Cluster {
    /// One try of a transaction. Answers what has become of each share; of none where a topic has been made that it has seen missing.
    pub(super) async fn carry_out(self: &Arc<Self>, transaction: &Transaction) -> Result<Vec<PartResponse>> {
        let (log, epoch) = self.log().await?;
        self.check_begun(&log).await?;
        let mark = rand::random();
        let _taken = self.take(mark).ok_or_else(|| self.leaderless(DECISIONS))?;
        let votes = self.collect(transaction, mark).await;
        let Votes { mut done, owed } = votes.inspect_err(|_| self.let_go(mark, &[]))?;
        let decided = self.decide(&log, epoch, mark, &owed).await;
        // Where nobody knows whether it has happened, the leaders ask the next decider.
        if decided.is_ok() {
            self.let_go(mark, &owed);
        } else if decided != Err(in_doubt()) {
            self.let_go(mark, &[]);
        }
        decided?;
        let mut writing = Vec::new();
        for (_, owed) in &owed {
            let log = &log;
            writing.push(self.retry(move || self.have_written(log, owed)));
        }
        let written = join_all(writing).await;
        for ((place, _), first) in owed.iter().zip(written) {
            let first = first.ok().flatten().ok_or_else(|| {
                let reason =
                    "the commit has happened, but some rows are not written yet and will follow; do not repeat it";
                Error::Unavailable(reason.to_owned())
            })?;
            assign_offsets(&mut done[*place].outcomes, Outcome::Written(first));
        }
        Ok(done)
    }

    async fn collect(self: &Arc<Self>, transaction: &Transaction, mark: TxnId) -> Result<Votes> {
        let (shares, spans) = self.widen(&transaction.shares);
        let mut shared = spans.twice();
        let untouched = |share: &PartRequest| PartResponse {
            outcomes: vec![Outcome::Unneeded; share.reads.len() + share.writes.len()],
            found: Vec::new(),
        };
        let mut done: Vec<_> = shares.iter().map(untouched).collect();
        let in_order: BTreeMap<GroupId, usize> = shares.iter().map(|share| share.id.into()).zip(0..).collect();
        let (mut owed, mut is_refused, mut bytes) = (Vec::new(), false, 0);
        for (partition, place) in in_order {
            self.active.lock().0.entry(mark).or_default().asked.push(partition);
            let request = Request::Vote(shares[place].clone(), mark);
            let Response::Vote(vote) = self.ask_leader(partition, &request).await? else {
                return Err(unexpected());
            };
            vote.done
                .found
                .iter()
                .try_for_each(|row| count_found(&mut bytes, row))?;
            if let Some(Blob(rows)) = vote.rows {
                let part = DecisionPart {
                    partition,
                    from: vote.from,
                    rows,
                };
                owed.push((place, DecidedPart { mark, part }));
            }
            shared = shared.or_else(|| spans.refusal(partition, &vote.taken));
            done[place] = vote.done;
            let outcomes = &done[place].outcomes;
            let has_changed = outcomes.iter().any(|it| matches!(it, Outcome::Refused(_)));
            is_refused |= has_changed || outcomes.iter().any(|it| matches!(it, Outcome::Taken(_)));
            // A row that has changed counts more than a value that another row has: that is looked for to the end.
            if has_changed {
                break;
            }
        }
        if let Some(shared) = shared {
            shared.tell(&mut done[shared.part].outcomes, shares[shared.part].reads.len());
            is_refused = true;
        }
        done.truncate(transaction.shares.len());
        if !transaction.missing.is_empty() {
            // That a table is missing, old metadata cannot tell.
            let metadata = self.node.metadata_partition();
            if let Some(readable) = metadata.readable() {
                readable.await.map_err(|_| self.leaderless(metadata.id))?;
            }
            let _running = self.tables()?;
            know_committed(&self.node, &metadata).await;
            if transaction
                .missing
                .iter()
                .any(|name| self.node.image().topic(name).is_some())
            {
                (done, is_refused) = (Vec::new(), true);
            }
        }
        if is_refused {
            owed.clear();
        }
        Ok(Votes { done, owed })
    }

    /// Commits the decision, if all that has voted is still held. After any error but [`in_doubt`] nothing has happened.
    async fn decide(&self, log: &Arc<Table>, epoch: i32, mark: TxnId, owed: &[(usize, DecidedPart)]) -> Result<()> {
        let fenced = || self.active.lock().0.get(&mark).and_then(|running| running.fenced);
        if owed.is_empty() {
            // Another decider would have had the holds given up.
            log.confirm_leadership(epoch.into()).await?;
            return fenced().map_or(Ok(()), |id| Err(self.leaderless(id)));
        }
        let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), self.node.clock().wall_ms());
        for (_, owed) in owed {
            batch.push(now_ms, Some(&key(mark, owed.part.partition)), Some(&owed.encode()), &[]);
        }
        let batch = batch.try_build().map_err(|error| Error::invalid(error.to_string()))?;
        let decided = match log.append_held_in(&batch, Some(epoch), || fenced().is_none()).await {
            Ok(decided) => decided,
            Err(error) if log.partition.out_of_service().is_none() => {
                return Err(fenced().map_or(retriable(error), |id| self.leaderless(id)));
            }
            Err(_) => return Err(in_doubt()),
        };
        match log.settled(decided).await {
            Ok(_) => Ok(()),
            Err(overruled @ Error::Elsewhere(_)) => Err(overruled),
            Err(_) => Err(in_doubt()),
        }
    }

    /// Has a partition's rows written, and deletes their decision. Answers the offset of the first.
    async fn have_written(self: &Arc<Self>, log: &Table, owed: &DecidedPart) -> Result<Option<i64>> {
        let id = owed.part.partition;
        let answer = self
            .ask_leader(id, &Request::Finish(id.into(), owed.mark, owed.part.from))
            .await;
        let is_gone = self.node.is_deleted(id.topic_id);
        if is_gone || matches!(answer, Ok(Response::At(_))) {
            // What cannot be done now is done by the next sweep.
            log.decide_now(vec![Write::new(key(owed.mark, id), None, OnlyIf::Always)]);
        }
        match answer {
            Ok(Response::At(first)) => Ok(first),
            Ok(_) => Err(unexpected()),
            Err(error) if is_gone => Err(error),
            Err(error) => Err(retriable(error)),
        }
    }

    /// Tells those that were asked, and get no rows, to let go. Who does not hear it asks before long.
    fn let_go(self: &Arc<Self>, mark: TxnId, owed: &[(usize, DecidedPart)]) {
        let mut asked = std::mem::take(&mut self.active.lock().0.entry(mark).or_default().asked);
        asked.retain(|id| owed.iter().all(|(_, owed)| owed.part.partition != *id));
        for id in asked {
            let cluster = self.clone();
            let tell = async move { _ = cluster.ask_leader(id, &Request::LetGo(id.into(), mark)).await };
            self.network.spawn(Box::pin(tell));
        }
    }

    /// Has the rows of decisions written that nobody is at: those of an earlier decider, and those that had to wait.
    pub(super) async fn sweep(self: &Arc<Self>) -> Result<()> {
        let (log, _) = self.log().await?;
        log.settle_all().await?;
        let mut left = standing(&log)?;
        left.retain(|owed| !self.active.lock().0.contains_key(&owed.mark));
        let mut taken = HashMap::new();
        for owed in left {
            let taken = taken.entry(owed.mark).or_insert_with(|| Arc::new(self.take(owed.mark)));
            let (cluster, log, taken) = (self.clone(), log.clone(), taken.clone());
            self.network.spawn(Box::pin(async move {
                _ = cluster.have_written(&log, &owed).await;
                drop(taken);
            }));
        }
        Ok(())
    }

    /// No vote counts that a partition was asked for until now. Answers the decisions that have rows for it.
    pub(super) async fn note_fence(&self, id: GroupId) -> Result<Vec<Blob>> {
        let (log, epoch) = self.log().await?;
        if !PlantedBug::NoFence.is_planted() {
            // Decisions are checked and appended under the gate: each is in the log by now, or sees this.
            let _gate = log.gate.lock();
            let mut active = self.active.lock();
            let voted = active.0.values_mut().filter(|running| running.asked.contains(&id));
            voted.for_each(|running| running.fenced = Some(id));
        }
        self.know_all(&log, epoch).await?;
        let owed = standing(&log)?.into_iter().filter(|owed| owed.part.partition == id);
        Ok(owed.map(|owed| Blob(owed.encode())).collect())
    }

    /// Whether a transaction may still be decided on, or has rows for a partition.
    pub(super) async fn is_needed(&self, id: GroupId, mark: TxnId) -> Result<bool> {
        let (log, epoch) = self.log().await?;
        let has_asked = |running: &ActiveTxn| running.asked.contains(&id);
        if self.active.lock().0.get(&mark).is_some_and(has_asked) {
            return Ok(true);
        }
        self.know_all(&log, epoch).await?;
        log.has(&key(mark, id))
    }

    /// From where on the rows of each decision may lie.
    pub(super) async fn standing_from(&self) -> Result<Vec<(PartitionId, i64)>> {
        let (log, epoch) = self.log().await?;
        self.know_all(&log, epoch).await?;
        let parts = standing(&log)?.into_iter().map(|owed| owed.part);
        Ok(parts.map(|part| (part.partition.into(), part.from)).collect())
    }

    /// The table of decisions, and the epoch in which this node leads it. Followers have it open, too: they are quick to take over.
    async fn log(&self) -> Result<(Arc<Table>, i32)> {
        let log = self.table(&self.partition(DECISIONS)?).await.map_err(retriable)?;
        let epoch = log.partition.established_epoch();
        Ok((log, epoch.ok_or_else(|| self.leaderless(DECISIONS))?))
    }

    /// Waits until each decision that anybody has appended by now is committed here, or never will be.
    async fn know_all(&self, log: &Table, epoch: i32) -> Result<()> {
        log.settle_all().await.map_err(|_| self.leaderless(DECISIONS))?;
        log.confirm_leadership(epoch.into())
            .await
            .map_err(|_| self.leaderless(DECISIONS))
    }

    /// Puts a transaction on the desk, unless it is there.
    fn take(self: &Arc<Self>, mark: TxnId) -> Option<ActiveGuard> {
        let mut active = self.active.lock();
        (!active.0.contains_key(&mark)).then(|| {
            active.0.insert(mark, ActiveTxn::default());
            ActiveGuard(self.clone(), mark)
        })
    }

    /// The shares of a transaction with its unique values, and behind them one for each other partition that may have these.
    fn widen(&self, shares: &[PartRequest]) -> (Vec<PartRequest>, TxnValues) {
        let parts = shares.iter().map(|share| {
            let values = share.writes.iter().map(|write| write.value.as_deref());
            (share.id.into(), values)
        });
        let (spans, missing) = TxnValues::of(&self.node.image(), parts);
        let mut shares = shares.to_vec();
        shares.extend(missing.into_iter().map(PartRequest::of));
        for share in &mut shares {
            share.unique = spans.sought(share.id.into()).clone();
        }
        (shares, spans)
    }
}

/// What is committed and not deleted, the oldest first.
fn standing(log: &Arc<Table>) -> Result<Vec<DecidedPart>> {
    let mut rows = log.scan()?.collect::<Result<Vec<_>>>()?;
    rows.retain(|row| row.key != BEGUN);
    rows.sort_by_key(|row| row.offset);
    rows.into_iter().map(|row| DecidedPart::decode(row.value)).collect()
}

fn key(mark: TxnId, id: GroupId) -> Bytes {
    let mut key = BytesMut::new();
    key.put_u64(mark);
    key.put_slice(id.topic_id.as_bytes());
    key.put_i32(id.partition);
    key.freeze()
}
