//! What replicas tell each other outside of Raft, because a follower whose disk is full drops appends: the leader's committed remote
//! state, and the state of their disks.
//!
//! The frame is a Raft message for [`REMOTE_STATES_GROUP`] with one entry for each partition. A disk report must stay shorter than any
//! remote state (40 bytes), which tells the two apart.
//!
//! ```text
//! topic id 16 | partition i32 | the follower's member u64 | remote state
//! topic id 16 | partition i32 | the sender's member u64 | full u8 | kept from, lowest kept, high watermark, metadata offset: i64 | hold u32
//! ```

use std::num::NonZeroU32;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::PeerMessage;
use storage::journal::GroupId;
use uuid::Uuid;

use super::frame::{OutboundFrame, empty_message, get_group, put_group};

/// No topic has this id, and no partition this index.
pub(crate) const REMOTE_STATES_GROUP: GroupId = GroupId::new(Uuid::nil(), -2);
pub(crate) const MAX_PER_FRAME: usize = 1_000;

/// The state of one replica's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DiskReport {
    pub(crate) is_full: bool,
    /// The replica's local start offset, if it has stopped removing uploaded segments for a backfill; otherwise -1.
    pub(crate) retained_start: i64,
    /// The lowest `retained_start` reported to the sender, or -1. Passed on so that a restarted replica learns it
    /// again.
    pub(crate) lowest_retained_start: i64,
    pub(crate) high_watermark: i64,
    /// The sender's applied metadata offset, which identifies the topic settings behind this report.
    pub(crate) metadata_offset: i64,
    /// The [hold](crate::Partition::remote_hold) that the sender will still know after a restart.
    pub(crate) synced_hold: Option<NonZeroU32>,
}

impl DiskReport {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let offsets = [
            self.retained_start,
            self.lowest_retained_start,
            self.high_watermark,
            self.metadata_offset,
        ]
        .map(i64::to_be_bytes);
        let hold = self.synced_hold.map_or(0, NonZeroU32::get).to_be_bytes();
        [&[self.is_full.into()], offsets.as_flattened(), &hold].concat()
    }

    pub(crate) fn decode(mut data: &[u8]) -> Option<Self> {
        let report = DiskReport {
            is_full: data.try_get_u8().ok()? != 0,
            retained_start: data.try_get_i64().ok()?,
            lowest_retained_start: data.try_get_i64().ok()?,
            high_watermark: data.try_get_i64().ok()?,
            metadata_offset: data.try_get_i64().ok()?,
            synced_hold: NonZeroU32::new(data.try_get_u32().ok()?),
        };
        data.is_empty().then_some(report)
    }
}

pub(crate) fn encode(states: &[(GroupId, u64, Vec<u8>)]) -> OutboundFrame {
    let mut peer = empty_message();
    for (group, member, state) in states {
        let mut data = BytesMut::new();
        put_group(&mut data, *group);
        data.put_u64(*member);
        data.put_slice(state);
        peer.message.entries.push_default().data = data.freeze();
    }
    OutboundFrame::Reserved(REMOTE_STATES_GROUP, peer)
}

pub(crate) fn decode(peer: &PeerMessage) -> impl Iterator<Item = (GroupId, u64, Bytes)> {
    peer.message.entries.iter().filter_map(|entry| {
        let mut data = entry.data.clone();
        Some((get_group(&mut data)?, data.try_get_u64().ok()?, data))
    })
}
