//! How topics become tables in a cluster.

use std::pin::Pin;
use std::sync::Arc;

use model::Result;

use super::{Definition, Tables};

/// Has the node that decides on the metadata change a topic, by its [`Tables::change_here`]. Answers what that did, once it is in force on
/// all nodes that answer.
pub trait Controller: Send + Sync {
    /// See above.
    fn change<'c>(
        &'c self,
        topic: &'c str,
        change: &'c Definition,
    ) -> Pin<Box<dyn Future<Output = Result<bool>> + Send + 'c>>;
}

impl Tables {
    /// Who is asked to change topics in a cluster. Set once.
    pub fn set_controller(&self, controller: Arc<dyn Controller>) {
        let _ = self.controller.set(controller);
    }

    /// Changes a topic, for this node decides on the metadata. Whether that was as said: it had the index that is to go.
    pub async fn change_here(&self, topic: &str, change: &Definition) -> Result<bool> {
        self.definer.change(&self.node, topic, change).await
    }

    pub(crate) async fn change(&self, topic: &str, change: &Definition) -> Result<bool> {
        match self.controller.get() {
            Some(controller) => controller.change(topic, change).await,
            None => self.change_here(topic, change).await,
        }
    }
}
