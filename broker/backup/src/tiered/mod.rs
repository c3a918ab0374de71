//! The cluster's state in the store of tiered storage: what a backup has beside records, and the schema registry's topic.
//!
//! The controller [collects](collect) and [saves](save) it. With the remote logs it is enough to restore the cluster.

mod collect;
mod save;

use std::collections::BTreeMap;

use bytes::Bytes;
use node::tiering::remote::{Bucket, RemoteError, StateId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::Manifest;
pub use save::{SaveError, SealUsers, StateSaver};

const FORMAT: u8 = 1;

/// It is stored as [`FORMAT`], one line of JSON, and the batches of `schemas`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SavedState {
    /// A backup without files. Only the registry's topic has a start and an end.
    pub(crate) backup: Manifest,
    /// Committed offsets by group.
    pub(crate) groups: BTreeMap<String, Vec<GroupOffset>>,
    /// Encoded `UserScramCredentialRecord`s. Only an encrypted store gets them.
    pub(crate) users: Vec<Vec<u8>>,
    /// Deleted topics that still had objects.
    pub(crate) deleted: Vec<Uuid>,
    /// What is missing or older than the rest, in sentences.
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

    fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("its keys are strings");
        [&[FORMAT][..], &json, b"\n", &self.schemas].concat()
    }

    fn decode(bytes: Bytes) -> Result<Self, String> {
        let rest = bytes.strip_prefix(&[FORMAT]).ok_or("a newer release wrote it")?;
        let len = rest.iter().position(|byte| *byte == b'\n').ok_or("it is truncated")?;
        let state: SavedState = serde_json::from_slice(&rest[..len]).map_err(|error| error.to_string())?;
        match state.backup.topics.iter().find(|topic| !topic.is_sound()) {
            Some(topic) => Err(format!("its entry for {:?} is invalid", topic.name)),
            None => Ok(SavedState {
                schemas: bytes.slice_ref(&rest[len + 1..]),
                ..state
            }),
        }
    }
}
