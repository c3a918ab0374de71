//! Support for saving the cluster's state in the remote store. The broker saves it, because that needs a Kafka client.

use tiered_storage::{Bucket, RemoteError};

use super::not_configured;
use crate::metadata::decide::seeding::{awaited_brokers, has_wanted_replicas};
use crate::node::Node;

impl Node {
    /// The controller's epoch, if this node is to save the state now.
    ///
    /// A restored cluster saves nothing until it has formed: nodes that are yet to be restored must find the same state as the others.
    pub fn state_saving_epoch(&self) -> Option<i32> {
        let (epoch, image) = (self.hosted.metadata().established_epoch()?, self.image());
        let is_formed = awaited_brokers(&image).is_empty() && !has_wanted_replicas(&image);
        (is_formed && self.remote_owner().is_ok()).then_some(epoch)
    }

    /// The store with its cipher, if it is still this cluster's and may be written.
    pub async fn checked_bucket(&self) -> Result<&Bucket, RemoteError> {
        let (owner, bucket) = (self.remote_owner()?, self.remote_reader()?.bucket());
        let tiering = self.tiering.get().ok_or_else(not_configured)?;
        tiering.check_encryption(&owner)?;
        owner.check(bucket.get_owner().await?.as_ref())?;
        Ok(bucket)
    }

    /// Sets or clears the failure to save the state, which [`Node::store_status`] reports.
    pub fn note_state_saving(&self, error: Option<String>) {
        if let Some(tiering) = self.tiering.get() {
            tiering.controller.lock().saving_error = error;
        }
    }
}
