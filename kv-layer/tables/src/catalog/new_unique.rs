//! Adds a unique index to an existing table only if its rows allow it.
//!
//! Order: the index enters the metadata, so that writes are checked; the existing rows are scanned; with duplicates, the index is dropped
//! again. A check before the first step could not exclude concurrent writes. Maintenance completes a check that no request waits for any
//! more. If this node stops in between, the index stays `failed`: it rejects new duplicates, and a repeated request fails.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use model::{Error, Index, Result};
use node::metadata::decide::is_table;
use storage::journal::GroupId;
use uuid::Uuid;

use super::{Definition, NeededPartitions, Tables};
use crate::rpc::{Request, Response, unexpected_response};
use crate::runtime::spawn_thread;
use crate::store::indexes_of;

const UNNAMED_ROWS: &str = "some rows have the same value (`weir kv add-index` names them)";

/// A unique index whose rows are not known to be unique yet. Each request that waits for the check holds a reference.
#[derive(Debug)]
pub struct IndexCheck {
    topic: String,
    topic_id: Uuid,
    index: Index,
    /// Whether a request to this node has added the index. Only such an index is dropped.
    is_new: bool,
    /// Describes the duplicates. Set before the index is dropped, so that concurrent requests fail too.
    duplicates: OnceLock<String>,
}

impl Tables {
    /// Lets the errors of changed definitions quote rows, because every caller may read them.
    pub fn allow_rows_in_errors(&self) {
        self.has_rows_in_errors.store(true, Ordering::Relaxed);
    }

    /// To be called before a change gives a table these indexes. Returns the checks for [`Tables::confirm_indexes`]: those of the
    /// unconfirmed unique indexes, or of all if the change repeats the table's list.
    pub fn announce_indexes(&self, topic: &str, indexes: &[Index]) -> Vec<Arc<IndexCheck>> {
        let image = self.node.image();
        let Some(topic_id) = image.topic(topic).map(|topic| topic.id) else {
            return Vec::new();
        };
        let (listed, mut unconfirmed) = (indexes_of(&image, topic), self.unconfirmed.lock());
        unconfirmed.retain(|it| image.topic_by_id(it.topic_id).is_some());
        let mut checks = Vec::new();
        for index in indexes.iter().filter(|it| it.is_unique()) {
            let is_new = !listed.contains(index);
            if let Some(known) = unconfirmed
                .iter()
                .find(|it| it.topic_id == topic_id && it.index == *index)
            {
                checks.push(known.clone());
            } else if is_new || listed == indexes {
                let check = Arc::new(IndexCheck {
                    topic: topic.to_owned(),
                    topic_id,
                    index: index.clone(),
                    is_new,
                    duplicates: OnceLock::new(),
                });
                unconfirmed.extend(is_new.then(|| check.clone()));
                checks.push(check);
            }
        }
        checks
    }

    /// Whether this node has added one of these indexes, and has not completed its check.
    pub(super) fn has_unconfirmed(&self, topic: &str, indexes: &[Index]) -> bool {
        let unconfirmed = self.unconfirmed.lock();
        unconfirmed
            .iter()
            .any(|it| it.topic == topic && indexes.contains(&it.index))
    }

    /// Waits for the builds of these indexes. Fails if one has duplicates, and drops it if it is new. The error names the rows only if
    /// `may_read`.
    pub async fn confirm_indexes(&self, checks: &[Arc<IndexCheck>], may_read: bool) -> Result<()> {
        let mut result = Ok(());
        for check in checks {
            self.complete_check(check).await?;
            let (topic, index) = (&check.topic, &check.index);
            match check.duplicates.get().map(|rows| may_read.then_some(rows.as_str())) {
                Some(rows) if check.is_new => result = Err(duplicates_error(topic, index, rows)),
                Some(rows) => {
                    let rows = rows.unwrap_or(UNNAMED_ROWS);
                    result = Err(Error::invalid(format!(
                        "index {index} of table {topic} has failed: {rows}. Change or delete the duplicates, or drop the index"
                    )));
                }
                None => {}
            }
        }
        result
    }

    /// Continues the checks whose requests have timed out, failed or been cancelled. Call it periodically.
    pub(super) fn continue_abandoned_checks(self: &Arc<Self>) {
        // The request's change may still be on its way to the controller, so wait until the index is listed.
        let is_abandoned = |it: &&Arc<IndexCheck>| Arc::strong_count(it) == 1 && self.is_listed(it);
        let abandoned = Vec::from_iter(self.unconfirmed.lock().iter().filter(is_abandoned).cloned());
        for check in abandoned {
            let tables = self.clone();
            // After any failure, the next call retries.
            let task = Box::pin(async move { drop(tables.complete_check(&check).await) });
            match self.cluster.get() {
                Some(cluster) => cluster.network.spawn(task),
                None => drop(spawn_thread("weir-unique", task)),
            }
        }
    }

    fn is_listed(&self, check: &IndexCheck) -> bool {
        let (image, topic) = (self.node.image(), &check.topic);
        image.topic(topic).is_some_and(|it| it.id == check.topic_id)
            && is_table(&image, topic)
            && indexes_of(&image, topic).contains(&check.index)
    }

    async fn complete_check(&self, check: &Arc<IndexCheck>) -> Result<()> {
        let (topic, index) = (&check.topic, &check.index);
        if self.is_listed(check) {
            let found = self.duplicates_of(topic, GroupId::new(check.topic_id, 0), index).await;
            // A concurrent check that has dropped the index makes this one fail.
            if check.duplicates.get().is_none()
                && let Some(rows) = found?
            {
                _ = check.duplicates.set(rows);
            }
            if check.is_new && check.duplicates.get().is_some() && self.is_listed(check) {
                self.propose_definition(topic, &Definition::DropIndex(index.clone()))
                    .await?;
            }
        }
        self.unconfirmed.lock().retain(|other| !Arc::ptr_eq(other, check));
        Ok(())
    }

    async fn duplicates_of(&self, topic: &str, first: GroupId, index: &Index) -> Result<Option<String>> {
        if let Some(cluster) = self.cluster.get() {
            let request = Request::Duplicates(first.into(), index.to_string());
            return match cluster.call_with_retries(first, &request).await? {
                Response::Duplicates(rows) => Ok(rows),
                _ => Err(unexpected_response()),
            };
        }
        let local = self.open_local_partitions(topic, NeededPartitions::All).await?;
        let local = local.ok_or_else(|| Error::Unavailable(format!("table {topic} was just deleted")))?;
        self.await_unique_indexes(topic, std::slice::from_ref(index)).await;
        local.get(0)?.duplicates_of(index).await
    }
}

pub(super) fn duplicates_error(topic: &str, index: &Index, rows: Option<&str>) -> Error {
    let rows = rows.unwrap_or(UNNAMED_ROWS);
    Error::invalid(format!(
        "index {index} was not added to table {topic}: {rows}. Change or delete the duplicates, and add it again"
    ))
}
