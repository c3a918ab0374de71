//! The controller's part of `weir remote repair`: a lost `owner` object, and metadata that was recovered from one node.
//!
//! Recovered metadata may have older topic settings, such as a shorter retention. So the metadata records its own leader epoch, which a
//! recovery makes jump. From then on no setting deletes remote records, until an operator has confirmed the settings.

use storage::journal::GroupId;
use storage::leader_epochs::{FIRST_RECOVERY_EPOCH, RECOVERY_GAP};
use tiered_storage::RemoteError;

use super::ownership::STATE_SECTION;
use super::{TaskError, Tiering, owner_of, owner_records};
use crate::metadata::record::Record;
use crate::metadata::remote_repair::{Options, Report};
use crate::node::Node;

const EPOCH_KEY: &str = "epoch";
const UNCONFIRMED_RECOVERY_MESSAGE: &str = "the cluster metadata was recovered and may have older topic settings, so no remote records are expired, \
    compacted or deleted: check the settings of the tiered topics, then run `weir remote repair --confirm-recovery`";

/// Whether a metadata recovery may have rolled back the topic settings since the store was written. Also true while the
/// store is unclaimed.
pub(super) fn may_have_stale_settings(node: &Node) -> bool {
    let is_claimed = matches!(owner_of(&node.image()), Ok(Some((_, true))));
    let epoch = node.hosted.metadata().known_leader().map(|(_, epoch)| epoch);
    !is_claimed || recorded_epoch(node).is_some_and(|recorded| epoch.is_none_or(|it| it - recorded >= RECOVERY_GAP))
}

fn recorded_epoch(node: &Node) -> Option<i32> {
    node.image().state(STATE_SECTION, EPOCH_KEY)?.parse().ok()
}

fn epoch_record(epoch: i32) -> Record {
    Record::state(STATE_SECTION, EPOCH_KEY, Some(&epoch.to_string()))
}

impl Tiering {
    /// Refreshes the recorded epoch, so elections never look like a recovery. Fails after an unconfirmed recovery.
    pub(super) async fn refresh_recorded_epoch(&self, node: &Node) -> Result<(), TaskError> {
        let epoch = node.hosted.metadata().established_epoch().ok_or(TaskError::Deposed)?;
        match recorded_epoch(node).map(|recorded| epoch - recorded) {
            Some(RECOVERY_GAP..) => Err(RemoteError::Misconfigured(UNCONFIRMED_RECOVERY_MESSAGE.to_owned()).into()),
            Some(elections) if (0..RECOVERY_GAP / 10).contains(&elections) => Ok(()),
            _ => {
                let known = owner_of(&node.image())?;
                self.commit_if_owner(node, &known, vec![epoch_record(epoch)]).await
            }
        }
    }

    pub(super) async fn repair_store(&self, node: &Node, options: Options) -> Result<Report, TaskError> {
        let epoch = node.hosted.metadata().established_epoch().ok_or(TaskError::Deposed)?;
        let (known, mut report) = (owner_of(&node.image())?, Report::default());
        let found = match self.bucket.get_owner().await {
            Err(RemoteError::Corrupt { .. }) => None,
            found => found?,
        };
        let (mut records, mut lost) = (Vec::new(), None);
        match (&known, found) {
            (Some((owner, true)), None) => {
                report
                    .problems
                    .push("the `owner` object is missing or corrupt".to_owned());
                report.losses.extend(self.wrong_store_warning(node).await?);
                lost = Some(owner);
            }
            (Some((owner, true)), found) => owner.check(found.as_ref())?,
            // The metadata is from before the cluster claimed the store.
            (_, Some(found)) if found.cluster_id == node.meta.cluster_id && epoch >= FIRST_RECOVERY_EPOCH => {
                records = owner_records(&found, true);
            }
            (Some((owner, false)), Some(found)) => owner.check(Some(&found))?,
            _ => {}
        }
        if !records.is_empty() || recorded_epoch(node).is_some_and(|it| epoch - it >= RECOVERY_GAP) {
            report.problems.push(match options.confirms_recovery {
                true => "the cluster metadata was recovered; its topic settings now apply to the store".to_owned(),
                false => UNCONFIRMED_RECOVERY_MESSAGE.to_owned(),
            });
            records.push(epoch_record(epoch));
        }
        let is_refused =
            (!report.losses.is_empty() && !options.accepts_loss) || (!records.is_empty() && !options.confirms_recovery);
        if report.problems.is_empty() || is_refused {
            return Ok(report);
        }
        if let Some(owner) = lost {
            self.bucket.replace_owner(None, owner).await?;
        }
        if !records.is_empty() {
            self.commit_if_owner(node, &known, records).await?;
        }
        tracing::warn!(problems = ?report.problems, "repaired the remote store");
        self.controller.lock().due_ms = 0;
        report.repaired = true;
        Ok(report)
    }

    /// Returns a warning if a store without an owner may be the wrong store, or an unmounted folder.
    async fn wrong_store_warning(&self, node: &Node) -> Result<Option<String>, RemoteError> {
        let (names, image) = (self.bucket.list_root().await?, node.image());
        for topic in names.iter().filter_map(|name| image.topic_by_id(name.parse().ok()?)) {
            // Look for a committed manifest: an unmounted mount point may still hold the objects of a failed round.
            let committed = node.topics().partition(&topic.name, 0).and_then(|it| it.last_pointer());
            let listed = self.bucket.list_manifests(GroupId::new(topic.id, 0)).await?;
            if listed.iter().any(|id| committed.is_none_or(|it| it.manifest == *id)) {
                return Ok(None);
            }
        }
        let loss = "the store has no manifest of this cluster's topics, so all remote records may count as lost: first check \
            weir.remote.store, and that a folder is mounted";
        Ok(Some(loss.to_owned()))
    }
}
