//! Encodes the values of a transaction by their schemas, on the node that received it, which may have no replica.

use std::collections::HashSet;

use bytes::Bytes;
use model::columns::Columns;
use model::{Commit, Precondition, Result, RowWrite};

use super::Topic;
use crate::catalog::NeededPartitions;
use crate::store::has_schema_header;

/// Encodes the values that these commits write to tables with schemas.
pub(super) async fn encode_commit_values(mut commits: Vec<(Topic, Commit)>) -> Result<Vec<(Topic, Commit)>> {
    for (topic, commit) in &mut commits {
        let Some(codec) = topic.tables.schema_codec(&topic.name) else {
            continue;
        };
        let read: HashSet<_> = commit.reads.iter().map(|(key, _)| key).collect();
        for write in &mut commit.writes {
            let Some(row) = write.value.clone() else { continue };
            topic.validate(&write.key, Some(&row), None)?;
            let is_update = matches!(write.only_if, Precondition::At(_)) || read.contains(&write.key);
            let before = Box::pin(topic.stored_value(&write.key)).await?;
            write.value = Some(Box::pin(codec.encode(&write.key, row, before, is_update)).await?);
        }
    }
    Ok(commits)
}

impl Topic {
    /// The value from which a write takes what JSON does not say. If it is not the version that an update has read, the
    /// commit fails later.
    pub(super) async fn stored_value(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if self.is_distributed {
            let Some(placement) = self.placement().await? else {
                return Ok(None);
            };
            let (id, key) = placement.locate(key)?;
            return Ok(self.tables.cluster()?.stored_value(id, key).await?.map(|it| it.0));
        }
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(None);
        };
        let key = tables.stored_key(key)?;
        tables.table_for_key(&key)?.1.stored_value(&key)
    }

    /// Rejects an invalid row, unless [`encode_commit_values`] has already validated and encoded it.
    pub(super) fn validate_write(&self, write: &RowWrite, columns: Option<&Columns>) -> Result<()> {
        let value = write.value.as_deref();
        match value.is_some_and(has_schema_header) && self.tables.schema_codec(&self.name).is_some() {
            true => Ok(()),
            false => self.validate(&write.key, value, columns),
        }
    }
}
