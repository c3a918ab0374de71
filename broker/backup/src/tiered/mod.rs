//! The cluster state saved in tiered storage: a backup without records, plus the schema registry's topic.
//!
//! The controller [collects](collect) and [saves](save) it. With the remote logs it is enough to restore the cluster.

mod collect;
pub(crate) mod probe;
mod save;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tiered_storage::{Bucket, RemoteError, StateId};
use uuid::Uuid;

use crate::Manifest;
use crate::manifest::Topic;
pub use save::{SaveError, SealUsers, StateSaver};

const FORMAT_VERSION: u8 = 1;

/// Stored as a [`FORMAT_VERSION`] byte, one line of JSON, and the batches of `schemas`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SavedState {
    /// A manifest without segment files. Only the registry's topic has start and end offsets.
    pub(crate) backup: Manifest,
    /// Committed offsets by group.
    pub(crate) groups: BTreeMap<String, Vec<GroupOffset>>,
    /// Encoded `UserScramCredentialRecord`s. Only an encrypted store gets them.
    pub(crate) users: Vec<Vec<u8>>,
    /// The ids of deleted topics that still had objects in the remote store.
    pub(crate) deleted: Vec<Uuid>,
    /// Topics of an earlier state that are absent from the cluster although it never deleted them, such as those that a
    /// restore left out. A later restore includes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) omitted: Vec<Topic>,
    /// The high watermarks of tiered topics, or 0 if unknown. A restore uses them to report how much was not uploaded.
    #[serde(default)]
    pub(crate) log_ends: BTreeMap<Uuid, Vec<i64>>,
    /// How often the controller answers [probes](probe). Without it, probes get no answer.
    #[serde(default)]
    pub(crate) probe_interval_ms: Option<u64>,
    /// Warnings about parts of the state that are missing or stale.
    pub(crate) notes: Vec<String>,
    /// The log of the registry's topic.
    #[serde(skip)]
    pub(crate) schemas: Bytes,
}

/// A committed offset.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct GroupOffset {
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) metadata: String,
}

impl SavedState {
    pub(crate) async fn read(bucket: &Bucket, id: StateId) -> Result<Self, RemoteError> {
        let bytes = bucket.get_state(id).await?;
        Self::decode(bytes.into()).map_err(|reason| RemoteError::Corrupt {
            name: id.name(),
            reason,
        })
    }

    /// Keeps the topics of an earlier state for which `is_omitted` holds, with their offsets.
    fn keep_omitted_topics(&mut self, earlier: &SavedState, is_omitted: impl Fn(Uuid) -> bool) {
        let topics = earlier.backup.topics.iter().chain(&earlier.omitted);
        self.omitted = topics
            .filter(|it| is_omitted(it.id) && it.name != crate::REGISTRY_TOPIC)
            .cloned()
            .collect();
        let ids: BTreeSet<_> = self.omitted.iter().map(|it| it.id).collect();
        copy_offsets(&mut self.groups, &earlier.groups, |it| ids.contains(&it.topic_id));
        let (shares, before) = (&mut self.backup.others.shares, &earlier.backup.others.shares);
        copy_offsets(&mut shares.groups, &before.groups, |it| ids.contains(&it.topic_id));
        shares.state_partitions = shares.state_partitions.max(before.state_partitions);
        let ends = earlier.log_ends.iter().filter(|(id, _)| ids.contains(id));
        self.log_ends.extend(ends.map(|(id, ends)| (*id, ends.clone())));
        self.deleted.clone_from(&earlier.deleted);
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("all map keys are strings");
        [&[FORMAT_VERSION][..], &json, b"\n", &self.schemas].concat()
    }

    fn decode(bytes: Bytes) -> Result<Self, String> {
        let rest = bytes
            .strip_prefix(&[FORMAT_VERSION])
            .ok_or("a newer release wrote it")?;
        let len = rest.iter().position(|byte| *byte == b'\n').ok_or("it is truncated")?;
        let state: SavedState = serde_json::from_slice(&rest[..len]).map_err(|error| error.to_string())?;
        let mut topics = state.backup.topics.iter().chain(&state.omitted);
        match topics.find(|topic| !topic.is_valid()) {
            Some(topic) => Err(format!("its entry for {:?} is invalid", topic.name)),
            None => Ok(SavedState {
                schemas: bytes.slice_ref(&rest[len + 1..]),
                ..state
            }),
        }
    }
}

fn copy_offsets<T: Clone>(
    to: &mut BTreeMap<String, Vec<T>>,
    from: &BTreeMap<String, Vec<T>>,
    is_copied: impl Fn(&T) -> bool,
) {
    for (group, offsets) in from.iter().filter(|(_, offsets)| offsets.iter().any(&is_copied)) {
        let to = to.entry(group.clone()).or_default();
        to.retain(|it| !is_copied(it));
        to.extend(offsets.iter().filter(|it| is_copied(it)).cloned());
    }
}
