//! Atomic commits: either all rows are written or none.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use model::{Commit, Error, Precondition, Result, Revision};
use node::metadata::decide::is_table;

use super::schema::encode_commit_values;
use super::{Topic, distributed, write};
use crate::catalog::NeededPartitions;
use crate::store::{MAX_TXN_ROWS, OnlyIf, Outcome, Write, key_text};
use crate::transaction::TxnPart;

/// The maximum number of queries in a transaction.
const MAX_SEARCHES: usize = 1_000;

impl Topic {
    /// Applies all writes atomically, or none if a precondition fails. Returns the new revision of each write, or
    /// `None` if there was nothing to delete.
    pub async fn commit(&self, commit: Commit) -> Result<Vec<Option<Revision>>> {
        let mut revisions = commit_all(vec![(self.clone(), commit)], ()).await?;
        Ok(revisions.pop().expect("each topic has a result"))
    }

    /// Splits a commit by partition. Empty if the topic does not exist and need not be created.
    async fn split_into_local_parts(
        &self,
        commit: Commit,
        requested: &mut Vec<RowRequest>,
        topic: usize,
    ) -> Result<BTreeMap<i32, TxnPart>> {
        let is_written = commit.writes.iter().any(|write| write.value.is_some());
        let keys: Vec<_> = keys_of(&commit).cloned().collect();
        let needed = match commit.searches.is_empty() {
            true => NeededPartitions::Keys(&keys),
            false => NeededPartitions::All,
        };
        let tables = match is_written {
            true => Some(self.local_partitions_or_create(needed).await?),
            false => self.local_partitions(needed).await?,
        };
        let mut parts = BTreeMap::new();
        let Some(tables) = tables else {
            // The preconditions were already checked against the missing table.
            return Ok(parts);
        };
        let mut register = |key: &Bytes, only_if: Precondition, is_read: bool| -> Result<_> {
            let at = Bytes::copy_from_slice(&tables.stored_key(key)?);
            let (partition, table) = tables.table_for_key(&at)?;
            requested.push(RowRequest {
                topic,
                partition,
                is_read,
                key: key.clone(),
                only_if,
            });
            Ok((partition, table.clone(), at))
        };
        for searched in &commit.searches {
            for (partition, table) in (0..).zip(tables.all_tables()?.iter()) {
                let part = parts.entry(partition).or_insert_with(|| TxnPart::of(table.clone()));
                let searches = &mut part.searches;
                searches.add(searched, self.values(), table, partition)?;
            }
        }
        for (key, revision) in commit.reads {
            let only_if = unchanged_precondition(&revision);
            let (partition, table, key) = register(&key, only_if, true)?;
            let part = parts.entry(partition).or_insert_with(|| TxnPart::of(table));
            part.reads.push((key, partition_precondition(only_if, partition)));
        }
        let columns = self.enforced_columns();
        for (index, write) in commit.writes.into_iter().enumerate() {
            self.validate_write(&write, columns.as_deref())?;
            let (partition, table, key) = register(&write.key, write.only_if, false)?;
            let part = parts.entry(partition).or_insert_with(|| TxnPart::of(table));
            part.ids.extend(self.ids().get(index));
            let only_if = partition_precondition(write.only_if, partition);
            let expiry_ms = write.end.ms(part.table.write_time_ms());
            part.writes
                .push(Write::new(key, write.value, only_if).with_expiry(expiry_ms));
        }
        Ok(parts)
    }
}

/// A row that a transaction reads or writes, as the client named it.
pub(super) struct RowRequest {
    pub(super) topic: usize,
    pub(super) partition: i32,
    pub(super) is_read: bool,
    pub(crate) key: Bytes,
    pub(super) only_if: Precondition,
}

/// The outcomes of each part, by topic position and partition.
pub(super) type PartOutcomes = Vec<((usize, i32), Vec<Outcome>)>;

/// Like [`Topic::commit`] for several distinct topics, with the revisions per topic. `keep` holds resources that the
/// tables need until the commit finishes, which may be after the caller was cancelled.
pub async fn commit_all(
    commits: Vec<(Topic, Commit)>,
    keep: impl Send + 'static,
) -> Result<Vec<Vec<Option<Revision>>>> {
    let mut names = HashSet::new();
    if let Some((topic, _)) = commits.iter().find(|(topic, _)| !names.insert(topic.name())) {
        let reason = format!("table {} appears twice in the transaction: list it once", topic.name());
        return Err(Error::invalid(reason));
    }
    let keys = commits.iter().enumerate();
    let keys = keys.flat_map(|(topic, (_, commit))| keys_of(commit).map(move |key| (topic, key)));
    check_together(keys)?;
    if commits.iter().map(|(_, commit)| commit.searches.len()).sum::<usize>() > MAX_SEARCHES {
        let reason = format!("a transaction is limited to {MAX_SEARCHES} queries");
        return Err(Error::invalid(reason));
    }
    let revisions: Vec<_> = commits
        .iter()
        .map(|(_, commit)| vec![None; commit.writes.len()])
        .collect();
    let (mut absent, mut missing_tables) = (Vec::new(), Vec::new());
    for (topic, commit) in &commits {
        let is_absent = !topic.exists().await?;
        absent.push(is_absent);
        if is_absent {
            // Check first, so that a rejected commit creates no topic.
            for (key, revision) in &commit.reads {
                unchanged_precondition(revision).check(key, None)?;
            }
            for write in &commit.writes {
                write.only_if.check(&write.key, None)?;
            }
        }
    }
    // A missing table has no rows to lock. If it is created before the validation, the commit starts over.
    let retry = absent.contains(&true).then(|| commits.clone());
    let commits = encode_commit_values(commits).await?;
    let Some(tables) = commits.first().map(|(topic, _)| topic.tables.clone()) else {
        return Ok(revisions);
    };
    if commits.iter().any(|(topic, _)| topic.is_distributed) {
        let (requested, by_part) = Box::pin(distributed::commit(&tables, commits, &absent)).await?;
        return collect_revisions(requested, by_part, revisions);
    }
    let (mut requested, mut part_ids, mut parts) = (Vec::new(), Vec::new(), Vec::new());
    for (index, (topic, commit)) in commits.into_iter().enumerate() {
        let topic_parts = topic.split_into_local_parts(commit, &mut requested, index).await?;
        if topic_parts.is_empty() && absent[index] && !tables.is_clustered() {
            missing_tables.push(topic.name().to_owned());
        }
        for (partition, part) in topic_parts {
            part_ids.push((index, partition));
            parts.push(part);
        }
    }
    for part in &parts {
        // Do this on the caller's task, so that it does not delay the shared worker.
        part.table.precheck_phantoms(&part.searches).await?;
        part.table.load_ledger(&part.ids).await?;
    }
    let outcomes = match parts.len() {
        0 => return Ok(revisions),
        1 if missing_tables.is_empty() => vec![parts.pop().expect("there is one part").commit_single().await?],
        _ => {
            let commits = tables.local_coordinator().await?;
            parts[0].missing_tables = missing_tables.clone();
            let is_created = |name: &String| is_table(&tables.node.image(), name);
            let work = async move { Ok((commits.commit(parts).await, keep)) };
            match (tables.worker.run(work).await?, retry) {
                ((Err(Error::Elsewhere(_)), keep), Some(commits)) if missing_tables.iter().any(is_created) => {
                    return Box::pin(commit_all(commits, keep)).await;
                }
                ((outcomes, _), _) => outcomes?,
            }
        }
    };
    collect_revisions(requested, part_ids.into_iter().zip(outcomes).collect(), revisions)
}

/// The keys that a commit reads or writes.
fn keys_of(commit: &Commit) -> impl Iterator<Item = &Bytes> {
    let reads = commit.reads.iter().map(|(key, _)| key);
    reads.chain(commit.writes.iter().map(|write| &write.key))
}

/// Fills in the revisions of the writes, or returns the reason for the rejection.
fn collect_revisions(
    mut requested: Vec<RowRequest>,
    by_part: PartOutcomes,
    mut revisions: Vec<Vec<Option<Revision>>>,
) -> Result<Vec<Vec<Option<Revision>>>> {
    let by_part = by_part
        .into_iter()
        .map(|(index, outcomes)| (index, outcomes.into_iter()));
    let mut by_part: BTreeMap<_, _> = by_part.collect();
    // A part's outcomes list the reads and then the writes, each in request order.
    requested.sort_by_key(|requested| !requested.is_read);
    // A conflict takes precedence over a unique violation, because the client can retry it.
    let (mut refusal, mut violation, mut written) = (None, None, vec![0; revisions.len()]);
    for requested in requested {
        let outcomes = by_part.get_mut(&(requested.topic, requested.partition));
        let outcome = outcomes.and_then(Iterator::next).expect("each row has an outcome");
        let revision = |offset| Revision {
            partition: requested.partition,
            offset,
        };
        if let Outcome::Taken(index) = &outcome {
            violation.get_or_insert_with(|| write::unique_violation(&requested.key, index));
        }
        if let Outcome::Refused(newest) = outcome {
            refusal.get_or_insert_with(|| requested.only_if.refusal(&requested.key, newest.map(revision)));
        }
        if !requested.is_read {
            let index = &mut written[requested.topic];
            if let Outcome::Written(offset) = outcome {
                revisions[requested.topic][*index] = Some(revision(offset));
            }
            *index += 1;
        }
    }
    refusal.or(violation).map_or(Ok(revisions), Err)
}

/// Converts a precondition for this partition. A revision of another partition never matches.
pub(super) fn partition_precondition(only_if: Precondition, partition: i32) -> OnlyIf {
    write::to_only_if(only_if, partition).unwrap_or(OnlyIf::At(-1))
}

/// The precondition that a row is unchanged since it was read.
pub(super) fn unchanged_precondition(revision: &Option<Revision>) -> Precondition {
    revision.map_or(Precondition::Absent, Precondition::At)
}

/// Rejects a transaction that names a row twice or has too many rows. Each key is given with its table.
pub fn check_together<'k, T: Eq + std::hash::Hash>(keys: impl Iterator<Item = (T, &'k Bytes)>) -> Result<()> {
    let mut distinct = HashSet::new();
    for (table, key) in keys {
        if !distinct.insert((table, key)) {
            return Err(Error::invalid(format!(
                "row '{}' appears twice in the transaction: read or write it once",
                key_text(key)
            )));
        }
        if distinct.len() > MAX_TXN_ROWS {
            return Err(Error::invalid(format!(
                "a transaction is limited to {MAX_TXN_ROWS} rows"
            )));
        }
    }
    Ok(())
}
