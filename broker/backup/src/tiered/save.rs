//! The controller writes the state to the store if it has changed.
//!
//! Order: check the owner, PUT the state under a new name, delete the older ones. Only smaller ids are deleted, so a deposed controller
//! may finish at any time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::Cluster;
use jiff::Timestamp;
use node::Node;
use node::metadata::image::Image;
use node::metadata::record::Record;
use tiered_storage::{RemoteError, Round, StateId};
use uuid::Uuid;

use super::SavedState;
use super::collect::{BROKER_DEFAULTS_LABEL, collect_state};
use crate::manifest::SEALED_USERS_NOTE;
use crate::{Error, abbreviate_list};

/// Even an unchanged state is rewritten at this interval, to pick up new broker defaults and a new key for user
/// credentials.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);
const USERS_ERROR_LABEL: &str = "users";

/// Encrypts the users with `weir.backup.users.key.file`.
pub type SealUsers<'a> = &'a dyn Fn(&Image) -> Result<Vec<u8>, String>;

/// Why the cluster state could not be saved completely.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// Access to the remote store failed.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// A part of the cluster state could not be read.
    #[error("cannot read {0}: {1}")]
    Unread(&'static str, String),
    /// A controller with a later epoch has saved a state.
    #[error(
        "{0} is from a later controller epoch: make sure that no other copy of this cluster is running, then delete that object"
    )]
    Ahead(String),
}

/// Saves the state during one epoch of a controller.
pub struct StateSaver {
    node: Arc<Node>,
    epoch: i32,
    /// The last collected state, initially loaded from the store; `None` until then.
    previous: Option<SavedState>,
    /// Whether the store has a state that could not be loaded as `previous`. Parts that fail to be collected then have
    /// no fallback, so only a complete state may replace the stored one.
    requires_complete_state: bool,
    /// The encoding of the last saved state, for change detection.
    written: Vec<u8>,
    refreshed: Option<Instant>,
    /// The sequence number of the last PUT. A failed PUT may still arrive, so numbers are never reused.
    counter: u64,
    probe_interval_ms: Option<u64>,
}

impl StateSaver {
    /// For an epoch from [`Node::state_saving_epoch`].
    pub fn new(node: Arc<Node>, epoch: i32) -> Self {
        StateSaver {
            node,
            epoch,
            previous: None,
            requires_complete_state: false,
            written: Vec::new(),
            refreshed: None,
            counter: 0,
            probe_interval_ms: None,
        }
    }

    /// Records in the state that [`answer_probes`](crate::answer_probes) runs at this interval.
    pub fn set_probe_interval(&mut self, interval: Duration) {
        self.probe_interval_ms = Some(interval.as_millis() as u64);
    }

    /// Collects the state and writes it if it has changed. `cluster` must have all permissions.
    pub async fn save(&mut self, cluster: &Arc<Cluster>, seal_users: Option<SealUsers<'_>>) -> Result<(), SaveError> {
        let (image, owner) = (Arc::clone(&self.node.image()), self.node.remote_owner()?);
        let previous = match self.previous.take() {
            Some(previous) => previous,
            None => self.load(owner.store_id).await?,
        };
        let refreshes = self.refreshed.is_none_or(|it| it.elapsed() > REFRESH_INTERVAL);
        let (mut state, mut failures) = collect_state(cluster, &image, &previous, refreshes).await;
        state.keep_omitted_topics(&previous, |id| self.is_absent_but_not_deleted(&image, id));
        state.probe_interval_ms = self.probe_interval_ms;
        self.previous = Some(state.clone());
        let credentials = image.credentials().iter().cloned().map(Record::UserScramCredential);
        let encoded = credentials.map(|it| {
            it.encode()
                .expect("a record from the metadata log can be encoded")
                .to_vec()
        });
        state.users = encoded.collect();
        let stale =
            |(part, _): &(&str, Error)| format!("{part} could not be read at that time: they may be older, or missing");
        state.notes = failures.iter().map(stale).collect();
        let collected = state.encode();
        if (refreshes || collected != self.written) && (failures.is_empty() || !self.requires_complete_state) {
            if owner.sealed_key.is_none() {
                let sealed = encrypt_or_omit_users(&mut state, &image, seal_users);
                failures.extend(sealed.err().map(|reason| (USERS_ERROR_LABEL, Error::Users(reason))));
            }
            self.write(owner.store_id, state).await?;
            (self.written, self.requires_complete_state) = (collected, false);
            self.refreshed = self.refreshed.filter(|_| !refreshes).or_else(|| Some(Instant::now()));
        }
        if failures
            .iter()
            .any(|(part, _)| [BROKER_DEFAULTS_LABEL, USERS_ERROR_LABEL].contains(part))
        {
            self.refreshed = None;
        }
        let first = failures.into_iter().next();
        first.map_or(Ok(()), |(part, error)| Err(SaveError::Unread(part, error.to_string())))
    }

    fn is_absent_but_not_deleted(&self, image: &Image, topic_id: Uuid) -> bool {
        image.topic_by_id(topic_id).is_none() && !self.node.is_deleted(topic_id)
    }

    /// Loads the state that the previous controller saved.
    async fn load(&mut self, store_id: Uuid) -> Result<SavedState, RemoteError> {
        let bucket = self.node.checked_bucket().await?;
        let newest = bucket.list_states().await?.pop();
        let mut state = SavedState::default();
        if let Some(id) = newest {
            match SavedState::read(bucket, id).await {
                Err(RemoteError::Corrupt { .. }) => {}
                read if id.store_id == store_id => return read,
                // This state predates a restore, so its offsets for restored topics may be beyond the log end.
                read => state.keep_omitted_topics(&read?, |id| self.is_absent_but_not_deleted(&self.node.image(), id)),
            }
        }
        self.requires_complete_state = newest.is_some();
        Ok(state)
    }

    async fn write(&mut self, store_id: Uuid, mut state: SavedState) -> Result<(), SaveError> {
        let bucket = self.node.checked_bucket().await?;
        state.backup.taken_ms = Timestamp::now().as_millisecond();
        let deleted_earlier = std::mem::replace(&mut state.deleted, bucket.list_topics().await?);
        let is_deleted = |id: &Uuid| {
            self.node.is_deleted(*id) || (deleted_earlier.contains(id) && self.node.image().topic_by_id(*id).is_none())
        };
        state.deleted.retain(is_deleted);
        let older = bucket.list_states().await?;
        let newest = older.last().filter(|id| id.store_id == store_id);
        if let Some(newer) = newest.filter(|id| id.round.epoch > self.epoch) {
            return Err(SaveError::Ahead(newer.name()));
        }
        self.counter = self.counter.max(newest.map_or(0, |id| id.round.counter)) + 1;
        let id = StateId {
            store_id,
            round: Round {
                epoch: self.epoch,
                counter: self.counter,
            },
            nonce: Uuid::new_v4().as_u64_pair().1,
        };
        bucket.put_state(id, state.encode()).await?;
        let older: Vec<_> = older.iter().filter(|it| **it < id).map(StateId::name).collect();
        Ok(bucket.delete(&older).await?)
    }
}

/// For a store that is not encrypted: seals the users as in a backup, or leaves them out.
fn encrypt_or_omit_users(state: &mut SavedState, image: &Image, seal: Option<SealUsers<'_>>) -> Result<(), String> {
    if std::mem::take(&mut state.users).is_empty() {
        return Ok(());
    }
    let names = abbreviate_list(&Vec::from_iter(image.credentials().users().map(str::to_owned)));
    let sealed = seal.map(|seal| seal(image)).transpose();
    state.notes.push(match &sealed {
        Ok(Some(sealed)) => {
            state.backup.others.users = Some(hex::encode(sealed));
            format!("{SEALED_USERS_NOTE}: restore them with --users-key-file, or add {names} again (`weir user add`)")
        }
        _ => format!(
            "users are saved only with a remote key or weir.backup.users.key.file: add {names} again (`weir user add`)"
        ),
    });
    sealed.map(drop)
}
