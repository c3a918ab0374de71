//! Committed remote states for a follower whose disk is full. It drops appends, so no pointer entry reaches it, and without one it
//! could never free its disk.
//!
//! The frame is a Raft message for [`REMOTE_STATES`] with one entry for each partition:
//!
//! ```text
//! topic id 16 | partition i32 | the follower's member u64 | remote state
//! ```

use bytes::{Buf, BufMut, BytesMut};
use consensus::{Heartbeat, PeerMessage, RemoteState};
use storage::journal::GroupId;
use uuid::Uuid;

use super::frame::{get_group, put_group};

/// No topic has this id, and no partition this index.
pub(crate) const REMOTE_STATES: GroupId = GroupId::new(Uuid::nil(), -2);
/// States in one frame.
pub(crate) const MAX_PER_FRAME: usize = 1_000;

pub(crate) fn encode(states: &[(GroupId, u64, RemoteState)]) -> PeerMessage {
    let empty = Heartbeat {
        from: 0,
        to: 0,
        term: 0,
        commit: 0,
        is_response: false,
    };
    let mut peer = empty.into_message();
    for (group, member, state) in states {
        let mut data = BytesMut::new();
        put_group(&mut data, *group);
        data.put_u64(*member);
        data.put_slice(&state.encode());
        peer.message.entries.push_default().data = data.freeze();
    }
    peer
}

pub(crate) fn decode(peer: &PeerMessage) -> impl Iterator<Item = (GroupId, u64, RemoteState)> {
    peer.message.entries.iter().filter_map(|entry| {
        let mut data = entry.data.clone();
        Some((
            get_group(&mut data)?,
            data.try_get_u64().ok()?,
            RemoteState::decode(&data)?,
        ))
    })
}
