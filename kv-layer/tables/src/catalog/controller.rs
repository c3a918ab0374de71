//! Forwards changes of table definitions to the cluster's controller.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::Result;

use super::{Definition, Tables};

/// The connection to the active controller.
pub trait Controller: Send + Sync {
    /// Runs [`Tables::change_here`] on the controller, and waits until all responsive nodes have the change.
    fn change<'c>(
        &'c self,
        topic: &'c str,
        change: &'c Definition,
    ) -> Pin<Box<dyn Future<Output = Result<bool>> + Send + 'c>>;
}

impl Tables {
    /// Sets the connection to the controller. Later calls are ignored.
    pub fn set_controller(&self, controller: Arc<dyn Controller>) {
        let _ = self.controller.set(controller);
    }

    /// Changes a topic on this node, which must be the controller. Returns `false` if an index to drop did not exist.
    pub async fn change_here(&self, topic: &str, change: &Definition) -> Result<bool> {
        self.admin.apply_definition(&self.node, topic, change).await
    }

    /// Changes a topic through the controller. Fails if it adds a unique index that the rows violate.
    pub(crate) async fn change_definition(&self, topic: &str, change: &Definition) -> Result<bool> {
        let checks = self.announce_indexes(topic, &change.indexes());
        let existed = self.propose_definition(topic, change).await?;
        let may_read = self.has_rows_in_errors.load(Ordering::Relaxed);
        Box::pin(self.confirm_indexes(&checks, may_read)).await?;
        Ok(existed)
    }

    pub(super) async fn propose_definition(&self, topic: &str, change: &Definition) -> Result<bool> {
        match self.controller.get() {
            Some(controller) => controller.change(topic, change).await,
            None => self.change_here(topic, change).await,
        }
    }
}
