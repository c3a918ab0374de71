//! Atomic commits: either all rows are written or none.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use model::{Commit, Error, Precondition, Result, Revision};

use super::schema::encoded;
use super::{Topic, distributed, write};
use crate::catalog::Needed;
use crate::store::{MAX_TOGETHER, OnlyIf, Outcome, Write, key_text};
use crate::transaction::TxnPart;

/// The most searches of a transaction.
const MAX_SEARCHES: usize = 1_000;

impl Topic {
    /// Does all of it, or nothing where something does not hold. Answers the new revisions in the order of the writes; none where
    /// there was nothing to delete.
    pub async fn commit(&self, commit: Commit) -> Result<Vec<Option<Revision>>> {
        let mut revisions = commit_all(vec![(self.clone(), commit)], ()).await?;
        Ok(revisions.pop().expect("one for each topic"))
    }

    /// What a commit has here; nothing where the topic does not exist, and need not be made.
    async fn part_of(
        &self,
        commit: Commit,
        asked: &mut Vec<RowRequest>,
        topic: usize,
    ) -> Result<BTreeMap<i32, TxnPart>> {
        let is_written = commit.writes.iter().any(|write| write.value.is_some());
        let keys: Vec<_> = keys_of(&commit).cloned().collect();
        let needed = match commit.searches.is_empty() {
            true => Needed::Keys(&keys),
            false => Needed::All,
        };
        let tables = match is_written {
            true => Some(self.local_to_write(needed).await?),
            false => self.local(needed).await?,
        };
        let mut parts = BTreeMap::new();
        let reads = commit
            .reads
            .into_iter()
            .map(|(key, revision)| (key, expected(&revision)));
        let Some(tables) = tables else {
            // That there are no rows was looked at before: it holds.
            return Ok(parts);
        };
        let mut part_of = |key: &Bytes, only_if: Precondition, is_read: bool| -> Result<_> {
            let at = Bytes::copy_from_slice(&tables.stored(key)?);
            let (partition, table) = tables.of_key(&at)?;
            asked.push(RowRequest {
                topic,
                partition,
                is_read,
                key: key.clone(),
                only_if,
            });
            Ok((partition, table.clone(), at))
        };
        for searched in &commit.searches {
            for (partition, table) in (0..).zip(tables.all()?.iter()) {
                let part = parts.entry(partition).or_insert_with(|| TxnPart::of(table.clone()));
                let searches = &mut part.searches;
                searches.add(searched, self.values(), table, partition)?;
            }
        }
        for (key, only_if) in reads {
            let (partition, table, key) = part_of(&key, only_if, true)?;
            let part = parts.entry(partition).or_insert_with(|| TxnPart::of(table));
            part.reads.push((key, asked_of(only_if, partition)));
        }
        for (place, write) in commit.writes.into_iter().enumerate() {
            self.check_planned(&write)?;
            let (partition, table, key) = part_of(&write.key, write.only_if, false)?;
            let part = parts.entry(partition).or_insert_with(|| TxnPart::of(table));
            part.ids.extend(self.ids().get(place));
            let (only_if, ends_ms) = (
                asked_of(write.only_if, partition),
                write.end.ms(part.table.write_time_ms()),
            );
            part.writes.push(Write::new(key, write.value, only_if).ending(ends_ms));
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

/// The outcomes of each part, with the place of its topic and its partition.
pub(super) type OfParts = Vec<((usize, i32), Vec<Outcome>)>;

/// Does all that is said of several topics, each named once, or nothing where something does not hold. Answers the new revisions of
/// each in the order of its writes; none where there was nothing to delete. `keep` is what the tables need as long as they write: that
/// may go on when nobody waits any more.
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
    let mut absent = Vec::new();
    for (topic, commit) in &commits {
        let is_absent = !topic.exists().await?;
        absent.push(is_absent);
        if is_absent {
            // No topic is made for what is refused.
            let reads = commit.reads.iter().map(|(key, revision)| (key, expected(revision)));
            let writes = commit.writes.iter().map(|write| (&write.key, write.only_if));
            reads
                .chain(writes)
                .try_for_each(|(key, only_if)| only_if.check(key, None))?;
        }
    }
    let commits = encoded(commits).await?;
    let Some(tables) = commits.first().map(|(topic, _)| topic.tables.clone()) else {
        return Ok(revisions);
    };
    if commits.iter().any(|(topic, _)| topic.is_distributed) {
        let (asked, of_parts) = Box::pin(distributed::commit(&tables, commits, &absent)).await?;
        return told(asked, of_parts, revisions);
    }
    let (mut asked, mut places, mut parts) = (Vec::new(), Vec::new(), Vec::new());
    for (place, (topic, commit)) in commits.into_iter().enumerate() {
        for (partition, part) in topic.part_of(commit, &mut asked, place).await? {
            places.push((place, partition));
            parts.push(part);
        }
    }
    for part in &parts {
        // Here it costs the time of who asks, and not that of others.
        part.table.look_ahead(&part.searches).await?;
        part.table.recall(&part.ids).await?;
    }
    let outcomes = match parts.len() {
        0 => return Ok(revisions),
        1 => vec![parts.pop().expect("there is one").commit_alone().await?],
        _ => {
            let commits = tables.commits_to_begin().await?;
            let work = async move {
                let done = commits.commit(parts).await;
                drop(keep);
                done
            };
            tables.worker.run(work).await?
        }
    };
    told(asked, places.into_iter().zip(outcomes).collect(), revisions)
}

/// The keys that a commit reads or writes.
fn keys_of(commit: &Commit) -> impl Iterator<Item = &Bytes> {
    let reads = commit.reads.iter().map(|(key, _)| key);
    reads.chain(commit.writes.iter().map(|write| &write.key))
}

/// Fills in the revisions of what was written, or says why nothing was.
fn told(
    mut asked: Vec<RowRequest>,
    of_parts: OfParts,
    mut revisions: Vec<Vec<Option<Revision>>>,
) -> Result<Vec<Vec<Option<Revision>>>> {
    let of_parts = of_parts
        .into_iter()
        .map(|(place, outcomes)| (place, outcomes.into_iter()));
    let mut of_parts: BTreeMap<_, _> = of_parts.collect();
    // In each part the reads come first, and both as they were asked for.
    asked.sort_by_key(|asked| !asked.is_read);
    // Who has read what is changed may run again: that counts more than a value that another row has.
    let (mut refusal, mut is_taken, mut written) = (None, None, vec![0; revisions.len()]);
    for asked in asked {
        let outcomes = of_parts.get_mut(&(asked.topic, asked.partition));
        let outcome = outcomes.and_then(Iterator::next).expect("one for each row");
        let revision = |offset| Revision {
            partition: asked.partition,
            offset,
        };
        if let Outcome::Taken(index) = &outcome {
            is_taken.get_or_insert_with(|| write::taken(&asked.key, index));
        }
        if let Outcome::Refused(newest) = outcome {
            refusal.get_or_insert_with(|| asked.only_if.refusal(&asked.key, newest.map(revision)));
        }
        if !asked.is_read {
            let place = &mut written[asked.topic];
            if let Outcome::Written(offset) = outcome {
                revisions[asked.topic][*place] = Some(revision(offset));
            }
            *place += 1;
        }
    }
    match refusal.or(is_taken) {
        Some(refusal) => Err(refusal),
        None => Ok(revisions),
    }
}

/// As the table of this partition asks it. A revision of another partition is none of any row here.
pub(super) fn asked_of(only_if: Precondition, partition: i32) -> OnlyIf {
    write::asked(only_if, partition).unwrap_or(OnlyIf::At(-1))
}

/// What has to hold of a row that was read.
pub(super) fn expected(revision: &Option<Revision>) -> Precondition {
    revision.map_or(Precondition::Absent, Precondition::At)
}

/// Refuses rows that cannot be in one transaction: one that is named twice, and too many. Each comes with its table.
pub fn check_together<'k, T: Eq + std::hash::Hash>(keys: impl Iterator<Item = (T, &'k Bytes)>) -> Result<()> {
    let (mut distinct, mut count) = (HashSet::new(), 0);
    for (table, key) in keys {
        count += 1;
        if !distinct.insert((table, key)) {
            return Err(Error::invalid(format!(
                "row '{}' appears twice in the transaction: read or write it once",
                key_text(key)
            )));
        }
        if count > MAX_TOGETHER {
            return Err(Error::invalid(format!(
                "a transaction is limited to {MAX_TOGETHER} rows"
            )));
        }
    }
    Ok(())
}
