//! A table is opened when its partition has a leader, or earlier for a follower read.

use std::pin::pin;

use futures_util::future::{Either, select};
use model::Result;
use node::Partition;
use tokio::sync::Notify;

use super::Tables;
use super::partitions::outage_reason;

impl Tables {
    /// Starts to open a topic's tables without waiting for leaders. Returns whether this node knows the topic.
    pub(crate) fn open_leaderless(&self, topic: &str) -> Result<bool> {
        let Some(partitions) = self.partitions(topic)? else {
            return Ok(false);
        };
        self.check_recovered()?;
        let image = self.node.image().clone();
        for partition in partitions.iter().filter(|partition| partition.may_be_replicated()) {
            if outage_reason(partition).is_some() {
                continue;
            }
            self.open(partition, &image)?;
            if let Some(handle) = self.opened.read().get(&partition.id) {
                handle.needs_no_leader.notify_one();
            }
        }
        Ok(true)
    }
}

/// Waits until the partition is writable or a follower read needs its table. `false` if it cannot be opened.
pub(super) async fn wait_until_openable(partition: &Partition, needs_no_leader: &Notify) -> bool {
    match select(partition.writable(), pin!(needs_no_leader.notified())).await {
        Either::Left((writable, _)) => writable.is_ok(),
        Either::Right(_) => true,
    }
}
