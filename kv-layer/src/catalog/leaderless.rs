//! A table is opened when its partition has a leader, or earlier for a follower read.

use std::pin::pin;

use futures_util::future::{Either, select};
use model::Result;
use node::Partition;
use tokio::sync::Notify;

use super::Tables;
use super::partitions::outage;

impl Tables {
    /// Has the tables of a topic opened, whether anybody leads them or not. Whether this node knows such a topic.
    pub(crate) fn open_leaderless(&self, topic: &str) -> Result<bool> {
        let Some(partitions) = self.partitions(topic)? else {
            return Ok(false);
        };
        self.check_sure()?;
        let image = self.node.image().clone();
        for partition in partitions.iter().filter(|partition| partition.has_company()) {
            if outage(partition).is_some() {
                continue;
            }
            self.open(partition, &image)?;
            if let Some(known) = self.opened.read().get(&partition.id) {
                known.needs_no_leader.notify_one();
            }
        }
        Ok(true)
    }
}

/// Waits until the table of a partition is to be opened; whether it can be.
pub(super) async fn is_due(partition: &Partition, needs_no_leader: &Notify) -> bool {
    match select(partition.writable(), pin!(needs_no_leader.notified())).await {
        Either::Left((writable, _)) => writable.is_ok(),
        Either::Right(_) => true,
    }
}
