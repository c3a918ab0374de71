//! Failures of tiered storage, classified by what the operator must do.

use serde::{Deserialize, Serialize};

/// A failure on one node, affecting either the whole store or some partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteFault {
    /// The node that reports it.
    pub node: i32,
    pub kind: FaultKind,
    /// `None` for the controller's check of the store.
    pub topic: Option<String>,
    /// The affected partitions.
    pub partitions: Vec<i32>,
    /// The error message, from the first affected partition.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// Requests to the store fail.
    StoreUnavailable,
    /// The store or the key is the wrong one.
    StoreMisconfigured,
    /// The controller has never reached the store.
    StoreUnclaimed,
    /// The node has tiered partitions, but no store.
    NotConfigured,
    /// The remote log has diverged from the partition's log.
    Diverged,
    /// An object is missing, corrupt or archived.
    Damaged,
    /// The controller cannot upload the cluster state that a restore needs.
    StateNotSaved,
    /// Deletions are paused after a recovery of the metadata.
    RecoveryUnconfirmed,
    /// The leader cannot read its local log to upload it.
    Failed,
}

impl FaultKind {
    /// Classifies an error message of [`node::tiering::RemoteStatus`] or [`node::tiering::StoreStatus`], which carry
    /// errors only as text.
    pub fn of(message: &str) -> Self {
        if let Some(cause) = message.strip_prefix("cannot save the cluster's state: ") {
            return match cause.contains("remote store") {
                true => FaultKind::of(cause),
                false => FaultKind::StateNotSaved,
            };
        }
        let begins = |text| message.starts_with(text);
        let is_damaged = message.ends_with(" is missing from the remote store")
            || message.contains(" in the remote store is corrupt: ");
        // The store is reachable but denies access to this segment, so retrying does not help.
        let is_refused = message.contains(".segment: ") && message.contains("403 Forbidden");
        let is_unreadable = is_refused || message.contains(": the object is archived");
        match () {
            () if is_unreadable && begins("the remote store failed to get owner") => FaultKind::StoreMisconfigured,
            () if is_unreadable && begins("the remote store failed to get ") => FaultKind::Damaged,
            () if begins("the remote store failed to ") => FaultKind::StoreUnavailable,
            () if begins("the remote log does not match ") => FaultKind::Diverged,
            () if begins("the controller has not claimed ") => FaultKind::StoreUnclaimed,
            () if begins("tiered storage is not configured ") => FaultKind::NotConfigured,
            () if begins("the cluster metadata was recovered ") => FaultKind::RecoveryUnconfirmed,
            () if begins("cannot read the local log") => FaultKind::Failed,
            // A missing or corrupt `owner` object affects the store, not a partition.
            () if is_damaged && !begins("owner ") => FaultKind::Damaged,
            () => FaultKind::StoreMisconfigured,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FaultKind::{self, Damaged, StoreMisconfigured, StoreUnavailable};

    #[test]
    fn archived_or_forbidden_object_is_not_an_outage() {
        for (request, kind) in [
            ("get t/0/1.segment: the object is archived: 409 Conflict", Damaged),
            ("get t/0/1.segment: access denied: 403 Forbidden", Damaged),
            ("get owner: the object is archived: 403 Forbidden", StoreMisconfigured),
            ("get t/0/1.segment: 503 Service Unavailable", StoreUnavailable),
        ] {
            assert_eq!(
                FaultKind::of(&format!("the remote store failed to {request}")),
                kind,
                "{request}"
            );
        }
    }
}
