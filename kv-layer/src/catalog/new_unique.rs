//! Adds a unique index to an existing table only if its rows allow it.
//!
//! Order: the index enters the metadata, so that writes are checked; the existing rows are scanned; with duplicates, the index is dropped
//! again. A check before the first step could not exclude concurrent writes. If this node stops in between, the index stays `failed`, and
//! still rejects new duplicates.

use std::sync::atomic::Ordering;

use model::{Error, Index, Result};
use node::metadata::decide::is_table;
use storage::journal::GroupId;

use super::{Definition, NeededPartitions, Tables};
use crate::rpc::{Request, Response, unexpected_response};
use crate::store::indexes_of;

impl Tables {
    /// Lets the errors of changed definitions quote rows, because every caller may read them.
    pub fn allow_rows_in_errors(&self) {
        self.has_rows_in_errors.store(true, Ordering::Relaxed);
    }

    /// To be called before a change gives a table these indexes. Returns whether [`Tables::confirm_indexes`] has to follow it.
    pub fn announce_indexes(&self, topic: &str, indexes: &[Index]) -> bool {
        let image = self.node.image();
        let Some(id) = image.topic(topic).map(|topic| topic.id) else {
            return false;
        };
        let (listed, mut unconfirmed) = (indexes_of(&image, topic), self.unconfirmed.lock());
        unconfirmed.retain(|(of, _)| image.topic_by_id(*of).is_some());
        for index in indexes.iter().filter(|it| it.is_unique() && !listed.contains(it)) {
            if !unconfirmed.iter().any(|(of, known)| *of == id && known == index) {
                unconfirmed.push((id, index.clone()));
            }
        }
        unconfirmed
            .iter()
            .any(|(of, index)| *of == id && indexes.contains(index))
    }

    /// Waits for the builds of the announced ones among these indexes, and drops those that have duplicates. The error names the rows
    /// only if `may_read`. After any other error or a cancellation, repeating the change completes it.
    pub async fn confirm_indexes(&self, topic: &str, indexes: &[Index], may_read: bool) -> Result<()> {
        let Some(id) = self.topic_id_of(topic) else {
            return Ok(());
        };
        let mut result = Ok(());
        for index in indexes {
            let entry = (id, index.clone());
            if !self.unconfirmed.lock().contains(&entry) {
                continue;
            }
            let is_listed = is_table(&self.node.image(), topic) && self.indexes(topic).contains(index);
            if is_listed && let Some(rows) = self.duplicates_of(topic, GroupId::new(id, 0), index).await? {
                self.propose_definition(topic, &Definition::DropIndex(index.clone()))
                    .await?;
                result = Err(duplicates_error(topic, index, may_read.then_some(&*rows)));
            }
            self.unconfirmed.lock().retain(|other| *other != entry);
        }
        result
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
    let rows = rows.unwrap_or("some rows have the same value (`weir kv add-index` names them)");
    Error::invalid(format!(
        "index {index} was not added to table {topic}: {rows}. Change or delete the duplicates, and add it again"
    ))
}
