//! Coalesced heartbeats: those of all idle replicas of a node, and the responses to them, go to another node in one frame.
//!
//! The frame is a Raft message for [`COALESCED_HEARTBEATS_GROUP`] with one entry, whose data is a list of
//!
//! ```text
//! topic id 16 | partition i32 | from, to, term, commit u64 | is response u8        all big-endian
//! ```

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{Heartbeat, PeerMessage, node_of};
use storage::journal::GroupId;
use uuid::Uuid;

use super::Peers;
use super::frame::{get_group, put_group};

/// No topic has this id, and no partition this index.
pub(crate) const COALESCED_HEARTBEATS_GROUP: GroupId = GroupId::new(Uuid::nil(), -1);
const HEARTBEAT_LEN: usize = 16 + 4 + 4 * 8 + 1;
const MAX_PER_FRAME: usize = 1_000;

/// The heartbeats of one tick, or the responses to one frame, by the node that they are for.
#[derive(Debug, Default)]
pub(crate) struct Heartbeats(BTreeMap<i32, (Heartbeat, BytesMut)>);

impl Heartbeats {
    pub(crate) fn push(&mut self, group: GroupId, heartbeat: Heartbeat) {
        let Some(node_id) = node_of(heartbeat.to) else { return };
        let (_, list) = self.0.entry(node_id).or_insert_with(|| (heartbeat, BytesMut::new()));
        put_group(list, group);
        for field in [heartbeat.from, heartbeat.to, heartbeat.term, heartbeat.commit] {
            list.put_u64(field);
        }
        list.put_u8(u8::from(heartbeat.is_response));
    }

    /// Queues the heartbeats for the next [`Peers::dispatch`].
    pub(crate) fn enqueue(self, peers: &Peers) {
        for (node_id, message) in self.into_messages() {
            peers.with_outbox(node_id, |outbox| outbox.push_heartbeats(message));
        }
    }

    fn into_messages(self) -> Vec<(i32, PeerMessage)> {
        let mut messages = Vec::new();
        for (node_id, (first, list)) in self.0 {
            let mut list = list.freeze();
            while !list.is_empty() {
                // Any heartbeat can serve as the envelope: the receiver checks only its sender's node id.
                let mut peer = first.into_message();
                peer.message.entries.push_default().data = list.split_to(list.len().min(MAX_PER_FRAME * HEARTBEAT_LEN));
                messages.push((node_id, peer));
            }
        }
        messages
    }
}

/// The heartbeats in a message for [`COALESCED_HEARTBEATS_GROUP`].
pub(crate) fn decode(peer: &PeerMessage) -> impl Iterator<Item = (GroupId, Heartbeat)> + use<> {
    let entry = peer.message.entries.first();
    let mut list = entry.map_or_else(Bytes::new, |entry| entry.data.clone());
    std::iter::from_fn(move || {
        let group = get_group(&mut list)?;
        let heartbeat = Heartbeat {
            from: list.try_get_u64().ok()?,
            to: list.try_get_u64().ok()?,
            term: list.try_get_u64().ok()?,
            commit: list.try_get_u64().ok()?,
            is_response: list.try_get_u8().ok()? != 0,
        };
        Some((group, heartbeat))
    })
}

#[cfg(test)]
mod tests {
    use super::super::frame::{Frame, LENGTH, OutboundFrame};
    use super::*;

    #[test]
    fn heartbeats_arrive_in_order_in_bounded_frames() {
        let heartbeat = |index: usize| {
            let group = GroupId::new(Uuid::from_u128(7), index as i32);
            let heartbeat = Heartbeat {
                from: 1,
                to: 5 << 32 | 2,
                term: 3,
                commit: index as u64,
                is_response: index.is_multiple_of(2),
            };
            (group, heartbeat)
        };
        let sent: Vec<_> = (0..=MAX_PER_FRAME).map(heartbeat).collect();
        let mut heartbeats = Heartbeats::default();
        sent.iter().for_each(|(group, it)| heartbeats.push(*group, *it));
        let mut frames: Vec<Vec<_>> = Vec::new();
        for (node_id, message) in heartbeats.into_messages() {
            let mut out = BytesMut::new();
            OutboundFrame::Heartbeats(message).write(&mut out);
            let Some(Frame::Raft(COALESCED_HEARTBEATS_GROUP, mut read)) = Frame::decode(out.freeze().slice(LENGTH..))
            else {
                panic!("it is a Raft frame, which every release can decode")
            };
            assert_eq!((node_id, read.message.from), (2, 1));
            frames.push(decode(&read).collect());
            read.message.entries[0].data.truncate(HEARTBEAT_LEN - 1);
            assert_eq!(decode(&read).count(), 0);
        }
        assert_eq!((frames.len(), frames.concat()), (2, sent));
    }
}
