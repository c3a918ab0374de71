//! Topics that are deleted between a listing and the requests about them.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::topics::Topic;
use crate::{ClientError, Cluster, ErrorCode};

/// How a request about several topics treats one that does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfDeleted {
    /// For topics that the user named.
    Fail,
    /// For topics from a listing.
    Skip,
}

impl IfDeleted {
    /// `Fail` if the user named the topics, otherwise `Skip`.
    pub fn fail_if(are_named: bool) -> Self {
        if are_named { Self::Fail } else { Self::Skip }
    }

    /// Whether to omit a response entry with this error code.
    pub(super) fn skips(self, code: i16) -> bool {
        self == Self::Skip && code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0
    }
}

impl Cluster {
    /// Removes the topics that were deleted since they were listed, even if their names are in use again.
    pub async fn retain_existing(&self, listed: &mut Vec<Topic>) -> Result<(), ClientError> {
        let current = self.topics().await?;
        // Old brokers report no ids.
        let current: BTreeSet<_> = current.into_iter().map(|it| (it.name, it.id)).collect();
        listed.retain(|it| current.contains(&(it.name.clone(), it.id)));
        Ok(())
    }

    /// Whether a listed topic has been deleted. False if that cannot be determined.
    pub async fn is_deleted(&self, name: &str, id: Uuid) -> bool {
        match self.topic(name).await {
            Ok(current) => current.id != id,
            Err(error) => error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        }
    }
}
