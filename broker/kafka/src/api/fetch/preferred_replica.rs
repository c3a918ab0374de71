//! Fetching from followers (KIP-392). If `replica.selector.class` enables it, the leader names a replica in the consumer's rack, and
//! that replica serves the records that it knows are committed.

use kafka_protocol::messages::FetchRequest;

use super::Context;
use node::{Node, Partition};

/// From this version on a consumer tells its rack.
const RACKS_FROM: i16 = 11;

/// Selects the replica that a consumer reads from.
#[derive(Debug, Default)]
pub(super) struct ReplicaSelector {
    /// Whether replicas that follow serve it.
    pub(super) may_follow: bool,
    rack: Option<Box<str>>,
}

impl ReplicaSelector {
    /// By what a consumer's request says.
    pub(super) fn of(context: &Context, request: &FetchRequest, version: i16) -> Self {
        if version < RACKS_FROM || !context.config.load().network.reads_in_rack {
            return ReplicaSelector::default();
        }
        let rack = Some(request.rack_id.as_str()).filter(|rack| !rack.is_empty());
        ReplicaSelector {
            may_follow: true,
            rack: rack.map(Box::from),
        }
    }

    /// The node that a consumer is to read from in place of this one, which leads: one in its rack that had everything a moment ago.
    pub(super) fn replica(&self, node: &Node, partition: &Partition, offset: i64) -> Option<i32> {
        let rack = self.rack.as_deref().filter(|_| partition.has_company())?;
        let image = node.image();
        let is_near = |id: &i32| {
            let broker = image.broker(*id).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        if is_near(&node.meta().node_id) || is_about_to_expire(partition, offset) {
            return None;
        }
        let mut selector = partition.full_followers(node.clock().monotonic_ms());
        selector.retain(|id| is_near(id) && !image.is_unlisted(partition.id, *id));
        // Not all partitions at the same.
        selector
            .get(partition.id.partition as usize % selector.len().max(1))
            .copied()
    }
}

/// Whether other replicas may not have an offset any more: each removes its oldest segment when it finds that it has expired.
fn is_about_to_expire(partition: &Partition, offset: i64) -> bool {
    let segments = partition.reader().segments();
    segments.get(1).is_some_and(|second| offset < second.base_offset())
}
