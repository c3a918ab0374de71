//! The objects that a restore needs in addition to the remote logs.
//!
//! ```text
//! state/STORE_ID/EPOCH-COUNTER-NONCE   the cluster's state, as an index of opaque bytes; the epoch is the controller's
//! TOPIC_ID/deleted                     empty; written before a deleted topic's objects are purged, and deleted after them
//! ```

use uuid::Uuid;

use crate::{Bucket, RemoteError, Round, topic_prefix};

const DIRECTORY: &str = "state";

/// Identifies a saved cluster state. The greatest id is the newest, because a restore increases the store id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateId {
    /// The store id of the cluster that wrote it.
    pub store_id: Uuid,
    /// The controller epoch and attempt number.
    pub round: Round,
    /// Random, so that no name is used twice.
    pub nonce: u64,
}

/// The name of the object that marks a topic as deleted, so its other objects may be incomplete.
pub fn deletion_marker(topic_id: Uuid) -> String {
    format!("{}/deleted", topic_prefix(topic_id))
}

impl StateId {
    /// The object's full name in the store.
    pub fn name(&self) -> String {
        let (store, Round { epoch, counter }) = (self.store_id.simple(), self.round);
        format!("{DIRECTORY}/{store}/{epoch:010}-{counter:012}-{:016x}", self.nonce)
    }

    fn parse(name: &str) -> Option<Self> {
        let mut fields = name.split(['/', '-']).skip(1);
        let id = StateId {
            store_id: fields.next()?.parse().ok()?,
            round: Round {
                epoch: fields.next()?.parse().ok()?,
                counter: fields.next()?.parse().ok()?,
            },
            nonce: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        (id.name() == name).then_some(id)
    }
}

impl Bucket {
    /// The saved states, oldest first.
    pub async fn list_states(&self) -> Result<Vec<StateId>, RemoteError> {
        let listed = self.list(DIRECTORY).await?;
        let mut ids: Vec<_> = listed.iter().filter_map(|it| StateId::parse(&it.name)).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    pub async fn get_state(&self, id: StateId) -> Result<Vec<u8>, RemoteError> {
        self.get_index(&id.name(), None).await
    }

    /// Writes a state under a new id.
    pub async fn put_state(&self, id: StateId, state: Vec<u8>) -> Result<(), RemoteError> {
        self.put_index(&id.name(), &state).await
    }

    /// The ids of the topics that have objects.
    pub async fn list_topics(&self) -> Result<Vec<Uuid>, RemoteError> {
        let id = |name: &String| Uuid::try_parse(name).ok().filter(|id| topic_prefix(*id) == *name);
        let mut ids: Vec<_> = self.list_root().await?.iter().filter_map(id).collect();
        ids.sort_unstable();
        Ok(ids)
    }
}
