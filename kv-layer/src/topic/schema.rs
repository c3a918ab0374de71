//! Encodes the values of a transaction by their schemas, on the node that received it, which may have no replica.

use model::{Commit, Result, RowWrite};

use super::Topic;
use crate::store::is_framed;

/// The same commits with the values that the logs are to have.
pub(super) async fn encoded(mut commits: Vec<(Topic, Commit)>) -> Result<Vec<(Topic, Commit)>> {
    for (topic, commit) in &mut commits {
        let Some(by_schema) = topic.tables.by_schema(&topic.name) else {
            continue;
        };
        for write in &mut commit.writes {
            let Some(row) = write.value.clone() else { continue };
            topic.check(&write.key, Some(&row))?;
            write.value = Some(Box::pin(by_schema.value(&write.key, row, None)).await?);
        }
    }
    Ok(commits)
}

impl Topic {
    /// Refuses a write of a commit that is no row, unless it was checked before it was [`encoded`].
    pub(super) fn check_planned(&self, write: &RowWrite) -> Result<()> {
        let value = write.value.as_deref();
        match value.is_some_and(is_framed) && self.tables.by_schema(&self.name).is_some() {
            true => Ok(()),
            false => self.check(&write.key, value),
        }
    }
}
