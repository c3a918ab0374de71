//! The controller claims the store for the cluster, and keeps checking that it is still the same store.
//!
//! Order: the owner is recorded in the metadata, then written to the store, then marked as claimed in the metadata.
//! Leaders use the store only after that. From then on, a store without an owner object is treated as the wrong store.

use std::sync::Arc;

use consensus::AppendError;
use tiered_storage::{Lane, Owner, RemoteError};
use uuid::Uuid;
use weir_settings::is_tiered_config;

use super::purge::PurgeSchedule;
use super::{POLL_INTERVAL_MS, TaskError, Tiering};
use crate::MetadataError;
use crate::metadata::Decision;
use crate::metadata::image::{Image, ResourceType};
use crate::metadata::record::Record;
use crate::node::Node;

pub(super) const STATE_SECTION: &str = "remote";
const OWNER_KEY: &str = "owner";
const CLAIMED_KEY: &str = "claimed";
/// The owner is read this often, so that health shows a lost store even if all partitions are idle.
const OWNER_PROBE_INTERVAL_MS: u64 = 60_000;

/// The state of the controller's task for the remote store.
#[derive(Default)]
pub(super) struct ControllerTaskState {
    is_running: bool,
    pub(super) due_ms: u64,
    failures: u32,
    /// The metadata offset at which no topic was tiered.
    no_tiered_topic_at: Option<i64>,
    pub(super) error: Option<String>,
    pub(super) saving_error: Option<String>,
    pub(super) purges: PurgeSchedule,
}

/// The store's owner according to the metadata, and whether the claim has been written to the store.
pub fn owner_of(image: &Image) -> Result<Option<(Owner, bool)>, RemoteError> {
    let owner = image.state(STATE_SECTION, OWNER_KEY).map(Owner::decode).transpose()?;
    Ok(owner.map(|owner| (owner, image.state(STATE_SECTION, CLAIMED_KEY).is_some())))
}

/// The metadata records that store an owner: the inverse of [`owner_of`].
pub fn owner_records(owner: &Owner, is_claimed: bool) -> Vec<Record> {
    let claimed = is_claimed.then(|| Record::state(STATE_SECTION, CLAIMED_KEY, Some("true")));
    [Record::state(STATE_SECTION, OWNER_KEY, Some(&owner.encode()))]
        .into_iter()
        .chain(claimed)
        .collect()
}

fn has_tiered_topic(image: &Image) -> bool {
    image
        .topics()
        .any(|topic| is_tiered_config(image.overrides(ResourceType::Topic, &topic.name)))
}

impl Tiering {
    pub(super) fn run_controller(self: &Arc<Self>, node: &Arc<Node>, now_ms: u64) {
        let (image, mut controller) = (node.image(), self.controller.lock());
        if controller.is_running {
            return;
        }
        if !node.is_controller() {
            *controller = ControllerTaskState::default();
            return;
        }
        if image.state(STATE_SECTION, OWNER_KEY).is_none() {
            if controller.no_tiered_topic_at == Some(image.offset()) || !has_tiered_topic(&image) {
                // Without a tiered topic a failed claim is not retried, so clear its error.
                (controller.no_tiered_topic_at, controller.error) = (Some(image.offset()), None);
                return;
            }
        } else if controller.failures == 0 && controller.purges.is_due(node, now_ms) {
            controller.due_ms = now_ms;
        }
        if now_ms >= controller.due_ms {
            controller.is_running = true;
            self.runtime.spawn(
                Lane::Background,
                Box::pin(self.clone().run_controller_task(node.clone())),
            );
        }
    }

    async fn run_controller_task(self: Arc<Self>, node: Arc<Node>) {
        let outcome = match self.claim_store(&node).await {
            Ok(()) => self.purge_deleted_topics(&node).await,
            failed => failed,
        };
        let mut controller = self.controller.lock();
        let pause_ms = match &outcome {
            Ok(()) => OWNER_PROBE_INTERVAL_MS,
            Err(_) => self.backoff_ms(controller.failures),
        };
        controller.failures = if outcome.is_ok() { 0 } else { controller.failures + 1 };
        (controller.is_running, controller.due_ms) = (false, self.runtime.monotonic_ms() + pause_ms);
        let error = outcome.err().filter(|error| !matches!(error, TaskError::Deposed));
        controller.error = error.map(|error| error.to_string());
        if let Some(error) = &controller.error
            && let Some(repeated) = node.allow_log("the remote store", error)
        {
            tracing::error!(error, repeated, "cannot use the remote store; will retry");
        }
    }

    async fn claim_store(&self, node: &Node) -> Result<(), TaskError> {
        let known = owner_of(&node.image())?;
        let is_claimed = known.as_ref().is_some_and(|(_, is_claimed)| *is_claimed);
        let owner = self.owner_with_current_keys(node, known.clone())?;
        if known.as_ref().is_none_or(|(known, _)| *known != owner) {
            self.commit_if_owner(node, &known, owner_records(&owner, is_claimed))
                .await?;
        }
        let found = self.bucket.get_owner().await?;
        if is_claimed || found.is_some() {
            owner.check(found.as_ref())?;
        }
        if found.as_ref() != Some(&owner) {
            self.bucket.replace_owner(found.as_ref(), &owner).await?;
        }
        if !is_claimed {
            self.commit_if_owner(node, &Some((owner.clone(), false)), owner_records(&owner, true))
                .await?;
            tracing::info!(store_id = %owner.store_id, is_encrypted = owner.sealed_key.is_some(), "claimed the remote store");
        }
        self.check_encryption(&owner)?;
        self.refresh_recorded_epoch(node).await
    }

    /// Returns the known or a new owner record, with its data key sealed by this node's current keys. Until the store
    /// is claimed, nothing depends on the data key, so it may be replaced.
    fn owner_with_current_keys(&self, node: &Node, known: Option<(Owner, bool)>) -> Result<Owner, RemoteError> {
        let (mut owner, is_claimed) = known.unwrap_or_else(|| {
            let owner = Owner {
                store_id: Uuid::from_u64_pair(self.runtime.random(), self.runtime.random()),
                cluster_id: node.meta.cluster_id.clone(),
                sealed_key: None,
            };
            (owner, false)
        });
        match (&self.keys, &owner.sealed_key) {
            (Some(keys), Some(sealed)) => match keys.rotated(sealed) {
                Ok(rotated) => owner.sealed_key = rotated.or(owner.sealed_key),
                Err(error) if is_claimed => return Err(error),
                Err(_) => owner.sealed_key = Some(keys.new_data_key()?),
            },
            (keys, _) if !is_claimed => owner.sealed_key = keys.as_ref().map(|it| it.new_data_key()).transpose()?,
            _ => {}
        }
        Ok(owner)
    }

    /// An error if objects would be written in plain text although this node has a key, or the other way round.
    pub(super) fn check_encryption(&self, owner: &Owner) -> Result<(), RemoteError> {
        match (&self.keys, &owner.sealed_key) {
            (Some(_), None) => Err(RemoteError::Misconfigured(
                "a remote key is set, but the remote store was begun without encryption, which cannot be added later: unset \
                 weir.remote.key.file and weir.remote.key.command"
                    .to_owned(),
            )),
            (None, Some(_)) => owner.cipher(None).map(drop),
            _ => Ok(()),
        }
    }

    /// Commits records, unless the metadata's owner is no longer `expected`.
    pub(super) async fn commit_if_owner(
        &self,
        node: &Node,
        expected: &Option<(Owner, bool)>,
        records: Vec<Record>,
    ) -> Result<(), TaskError> {
        let epoch = node.hosted.metadata().established_epoch();
        let is_leading =
            || !self.is_stopping() && epoch.is_some() && node.hosted.metadata().established_epoch() == epoch;
        let decide = |image: &Image| {
            let is_expected = is_leading() && owner_of(image).is_ok_and(|it| it == *expected);
            let records = if is_expected { records } else { Vec::new() };
            Decision { records, response: () }
        };
        let end = match node.propose(decide) {
            Ok(proposal) => proposal.end.ok_or(TaskError::Deposed)?,
            Err(MetadataError::Append(AppendError::NotReady)) => return Err(TaskError::Deposed),
            Err(error) if is_leading() => return Err(RemoteError::Misconfigured(error.to_string()).into()),
            Err(_) => return Err(TaskError::Deposed),
        };
        while is_leading() && node.image().offset() + 1 < end.offset {
            self.runtime.sleep(POLL_INTERVAL_MS).await;
        }
        is_leading().then_some(()).ok_or(TaskError::Deposed)
    }
}
