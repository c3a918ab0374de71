//! Encodes the values of a transaction by their schemas, on the node that received it, which may have no replica.

use model::columns::Columns;
use model::{Commit, Result, RowWrite};

use super::Topic;
use crate::store::has_schema_header;

/// Encodes the values that these commits write to tables with schemas.
pub(super) async fn encode_commit_values(mut commits: Vec<(Topic, Commit)>) -> Result<Vec<(Topic, Commit)>> {
    for (topic, commit) in &mut commits {
        let Some(codec) = topic.tables.schema_codec(&topic.name) else {
            continue;
        };
        for write in &mut commit.writes {
            let Some(row) = write.value.clone() else { continue };
            topic.validate(&write.key, Some(&row), None)?;
            write.value = Some(Box::pin(codec.encode(&write.key, row, None)).await?);
        }
    }
    Ok(commits)
}

impl Topic {
    /// Rejects an invalid row, unless [`encode_commit_values`] has already validated and encoded it.
    pub(super) fn validate_write(&self, write: &RowWrite, columns: Option<&Columns>) -> Result<()> {
        let value = write.value.as_deref();
        match value.is_some_and(has_schema_header) && self.tables.schema_codec(&self.name).is_some() {
            true => Ok(()),
            false => self.validate(&write.key, value, columns),
        }
    }
}
