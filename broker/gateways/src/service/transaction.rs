//! Commits a transaction. Merges and increments are computed here, and computed again if their row changes before the commit.

use std::time::Instant;

use bytes::Bytes;
use model::{Commit, Error, Precondition, Revision, RowWrite};
use table_api::{ApiError, Change, Reply, RowChange, Transaction};
use tables::Topic;

use super::{REQUEST_TIMEOUT, Result};

/// A row that was read to be modified: the index of its table, its key and its revision.
type ModifiedRow = (usize, Bytes, Option<Revision>);

/// `topics` are the transaction's tables, sorted by name.
pub(super) async fn commit(topics: &[Topic], transaction: &Transaction) -> Result<Reply> {
    let index = |name: &str| {
        let index = topics.binary_search_by(|topic| topic.name().cmp(name));
        index.expect("all topics were opened")
    };
    let mut conditions = vec![Commit::default(); topics.len()];
    for read in &transaction.reads {
        conditions[index(&read.topic)]
            .reads
            .push((read.key.0.clone(), read.revision()?));
    }
    for predicate in transaction.predicates() {
        conditions[index(&predicate.topic)].searches.push(predicate.validate()?);
    }
    let writes = transaction.written().map(|(name, write)| (index(name), write));
    let writes = writes.map(|(table, write)| Ok((table, write.validate(topics[table].values())?)));
    let writes = writes.collect::<Result<Vec<_>>>()?;
    let read = transaction.reads.iter().map(|read| (index(&read.topic), &read.key.0));
    tables::check_together(read.chain(writes.iter().map(|(table, write)| (*table, &write.key))))?;
    let started = Instant::now();
    loop {
        let (commits, modified) = plan_commits(topics, &conditions, &writes).await?;
        match tables::commit_all(commits, ()).await {
            Ok(revisions) => {
                let mut revisions: Vec<_> = revisions.into_iter().map(Vec::into_iter).collect();
                let revisions = writes.iter().map(|(table, _)| revisions[*table].next().flatten());
                return Ok(Reply::Committed(revisions.collect()));
            }
            Err(Error::Conflict { key, .. } | Error::Exists { key, index: None })
                if has_row_changed(topics, &modified, &key).await? =>
            {
                if started.elapsed() > REQUEST_TIMEOUT {
                    return Err(ApiError::unavailable(format!(
                        "row '{key}' is too contended, and nothing was written: try again"
                    )));
                }
            }
            Err(error) => return Err(ApiError::of_precondition(error)),
        }
    }
}

/// Builds each table's commit from its reads and predicates (`conditions`) and its writes, which are evaluated against
/// the current rows. Also returns the rows that were read to be modified.
async fn plan_commits(
    topics: &[Topic],
    conditions: &[Commit],
    writes: &[(usize, RowChange)],
) -> Result<(Vec<(Topic, Commit)>, Vec<ModifiedRow>)> {
    let mut commits: Vec<_> = topics.iter().cloned().zip(conditions.iter().cloned()).collect();
    let (mut bytes, mut modified) = (0, Vec::new());
    for (table, write) in writes {
        let ((topic, commit), key) = (&mut commits[*table], write.key.clone());
        let (changed, only_if) = if matches!(write.change, Change::Put(_)) {
            (write.apply(None)?, write.only_if)
        } else {
            let row = topic.newest(&key).await?;
            let revision = row.as_ref().map(|row| row.revision);
            let checked = write.only_if.check(&key, revision).map_err(ApiError::of_precondition);
            let changed = checked.and_then(|()| Ok(write.apply(row.as_ref())?));
            if changed.is_err() {
                // The error may depend on a write that is not committed yet.
                topic.settle_all().await?;
            }
            modified.push((*table, key.clone(), revision));
            (changed?, revision.map_or(Precondition::Absent, Precondition::At))
        };
        let (value, end) = changed.unzip();
        bytes += value.as_ref().map_or(0, Bytes::len);
        if bytes > tables::MAX_BYTES_TOGETHER {
            let (what, limit) = ("the transaction".to_owned(), tables::MAX_BYTES_TOGETHER as u64);
            return Err(Error::TooLarge { what, limit }.into());
        }
        let end = end.or(write.end).unwrap_or_default();
        commit.writes.push(RowWrite {
            key,
            value,
            only_if,
            end,
        });
    }
    Ok((commits, modified))
}

/// Whether a row with this key has been written since it was read.
async fn has_row_changed(topics: &[Topic], modified: &[ModifiedRow], name: &str) -> Result<bool> {
    for (table, key, revision) in modified {
        if String::from_utf8_lossy(key) == name
            && topics[*table].newest(key).await?.map(|row| row.revision) != *revision
        {
            return Ok(true);
        }
    }
    Ok(false)
}
