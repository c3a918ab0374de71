//! Writes the missing rows of committed transactions, after a crash or after a partition was offline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Error, Result};
use node::Partition;
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::planted::Bug;

use super::in_flight::{InFlightPart, decision_key};
use crate::store::{OnlyIf, Write};
use crate::table::Table;
use crate::transaction::part::find_txn_ids;
use crate::transaction::{Decision, DecisionPart, InFlight, LocalCoordinator};

/// Looks up partitions and their tables.
pub(crate) trait FindTable {
    /// The partition, if it is open.
    fn find_partition(&self, partition: GroupId) -> Option<Arc<Partition>>;

    /// `None` if the topic was deleted.
    fn find_table(&self, partition: GroupId) -> impl Future<Output = Result<Option<Arc<Table>>>> + Send;
}

impl LocalCoordinator {
    /// Completes the commits from before a restart or an outage of `log`. At startup, call it before any write.
    pub(crate) async fn start(
        log: Arc<Table>,
        txns: Arc<Mutex<InFlight>>,
        tables: &impl FindTable,
    ) -> Result<Arc<Self>> {
        let commits = LocalCoordinator { log, txns };
        let mut decisions = BTreeMap::new();
        for row in commits.log.scan()? {
            let row = row?;
            let id = <[u8; 8]>::try_from(&*row.key).map(u64::from_be_bytes).ok();
            let (id, decision) = id.zip(Decision::decode(row.value)).ok_or_else(|| {
                let reason =
                    "a newer Weir version left unfinished transactions: start that version once to finish them";
                Error::Unavailable(reason.to_owned())
            })?;
            decisions.insert(id, decision);
        }
        {
            let mut txns = commits.txns.lock();
            for (id, decision) in &decisions {
                if !txns.commits.contains_key(id) {
                    let found =
                        |part: &DecisionPart| InFlightPart::new_unwritten(part, tables.find_partition(part.partition));
                    txns.add(*id, decision.parts.iter().map(found).collect());
                }
            }
            // Abort the in-doubt transactions whose decision is not in the log.
            let is_gone = |(id, parts): &(&u64, &Vec<InFlightPart>)| {
                !decisions.contains_key(id) && parts.iter().all(InFlightPart::needs_recovery)
            };
            let gone: Vec<_> = txns.commits.iter().filter(is_gone).map(|(id, _)| *id).collect();
            gone.into_iter().for_each(|id| txns.abort(id));
        }
        commits.recover(tables).await;
        Ok(Arc::new(commits))
    }

    /// Writes the committed rows that no task is writing: at startup, and after a partition is back in service.
    pub(crate) async fn recover(&self, tables: &impl FindTable) {
        let (mut ids, mut partitions) = (BTreeSet::new(), BTreeSet::new());
        for (id, parts) in &self.txns.lock().commits {
            for part in parts.iter().filter(|part| part.needs_recovery()) {
                partitions.insert(part.id);
                ids.insert(*id);
            }
        }
        let mut decisions = BTreeMap::new();
        for id in ids {
            match self.log.get(&decision_key(id)) {
                Ok(row) => decisions.extend(row.and_then(|row| Some((id, Decision::decode(row.value)?)))),
                // The transaction's partitions must stay closed, because they lack its rows.
                Err(error) => {
                    tracing::debug!(%error, "cannot read a transaction's commit record; will retry");
                    let open = self.txns.lock();
                    for part in open.commits.get(&id).into_iter().flatten() {
                        partitions.remove(&part.id);
                    }
                }
            }
        }
        for partition in partitions {
            let written = match tables.find_table(partition).await {
                Ok(Some(table)) => self.write_missing_rows(&table, &mut decisions).await,
                Ok(None) => {
                    self.mark_recovered(&decisions, partition, None, i64::MIN);
                    Ok(())
                }
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                tracing::debug!(%error, "cannot write the rows of committed transactions; will retry");
            }
        }
    }

    /// Writes the rows of these decisions that a table lacks.
    async fn write_missing_rows(&self, table: &Arc<Table>, decisions: &mut BTreeMap<u64, Decision>) -> Result<()> {
        let partition = table.partition.id;
        table.settle_all().await?;
        let end = table.reader.end_offset();
        // With `write.caching`, a power cut may have truncated the log. The rows then go to its new end, so the next
        // recovery must search from there.
        for (id, decision) in decisions.iter_mut() {
            let cut = decision
                .parts
                .iter_mut()
                .filter(|part| part.partition == partition && part.from > end);
            let is_cut = cut.map(|part| part.from = end).count() > 0;
            if is_cut {
                let write = Write::new(decision_key(*id), Some(decision.encode()), OnlyIf::Always);
                self.log.write(write).await?;
            }
        }
        let parts: Vec<(u64, &DecisionPart)> = decisions
            .values()
            .flat_map(|decision| decision.parts.iter().map(|part| (decision.mark, part)))
            .filter(|(_, part)| part.partition == partition)
            .collect();
        let from = parts.iter().map(|(_, part)| part.from).min().unwrap_or(end);
        table
            .partition
            .keep_uncleaned(Some(from.min(table.partition.uncleaned_from())));
        let written = find_txn_ids(table, from, end)?;
        for (txn_id, part) in parts {
            if !written.contains_key(&txn_id) || Bug::DecisionCarriedOutTwice.is_planted() {
                let appended = table.append_locked_rows(&part.rows).await?;
                table.settled(appended).await?;
            }
        }
        self.mark_recovered(decisions, partition, Some(table), table.reader.end_offset());
        table.set_open();
        Ok(())
    }

    /// Records that all rows of these decisions in a partition are written below `end`.
    fn mark_recovered(&self, decisions: &BTreeMap<u64, Decision>, id: GroupId, table: Option<&Arc<Table>>, end: i64) {
        let mut open = self.txns.lock();
        let commits = open.commits.iter_mut().filter(|(id, _)| decisions.contains_key(id));
        for part in commits.flat_map(|(_, parts)| parts).filter(|part| part.id == id) {
            part.end = Some(end);
            part.partition = table.map(|table| table.partition.clone());
            part.unlock();
        }
    }
}
