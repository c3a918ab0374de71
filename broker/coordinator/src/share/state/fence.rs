//! Weir's extensions to share coordinator requests, which protect the state from late requests and from lost log
//! records.
//!
//! ```text
//! order:     topic id · partition i32 · leader epoch i32 · sequence i64
//! epoch end: leader epoch i32 · end offset i64
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use storage::journal::GroupId;
use uuid::Uuid;

/// A request's position in the sequence of a group coordinator's share state requests. Group epochs cannot order the
/// requests, because they restart when a group is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OrderId {
    /// The coordinator's partition of `__consumer_offsets`.
    pub source: GroupId,
    /// The coordinator's leader epoch in that partition.
    pub leader_epoch: i32,
    /// Increases with each request within the leader epoch.
    pub sequence: i64,
}

/// Where a leader epoch ends in the log of the partition's current leader.
///
/// A state last read in that epoch can cover later offsets only if their records were lost, for example by
/// `weir cluster recover`. Those offsets now belong to other records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The state's leader epoch when the leader read its summary.
    pub leader_epoch: i32,
    /// The first offset of a later epoch.
    pub end_offset: i64,
}

/// An additional condition on a share state request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fence {
    /// An initialization or deletion is rejected if a newer request has initialized the state.
    Order(OrderId),
    /// A read first truncates the state to this end.
    EpochEnd(EpochEnd),
}

impl OrderId {
    /// Ids from different partitions, for example after `__consumer_offsets` was recreated, are not comparable.
    pub(super) fn precedes(self, other: OrderId) -> bool {
        self.source == other.source && (self.leader_epoch, self.sequence) < (other.leader_epoch, other.sequence)
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u128(self.source.topic_id.as_u128());
        out.put_i32(self.source.partition);
        out.put_i32(self.leader_epoch);
        out.put_i64(self.sequence);
        out.freeze()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let source = GroupId {
            topic_id: Uuid::from_u128(bytes.try_get_u128().ok()?),
            partition: bytes.try_get_i32().ok()?,
        };
        Some(OrderId {
            source,
            leader_epoch: bytes.try_get_i32().ok()?,
            sequence: bytes.try_get_i64().ok()?,
        })
    }
}

impl EpochEnd {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i32(self.leader_epoch);
        out.put_i64(self.end_offset);
        out.freeze()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(EpochEnd {
            leader_epoch: bytes.try_get_i32().ok()?,
            end_offset: bytes.try_get_i64().ok().filter(|end| *end >= 0)?,
        })
    }
}
