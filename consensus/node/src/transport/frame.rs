//! The wire format of frames between nodes.
//!
//! ```text
//! length u32 | type u8 | head length u32 | head | CRC32C of the head u32 | batches as they lie in the segments
//! ```
//!
//! The length excludes itself, and all integers are big-endian. Batches have their own CRC, which is verified when they
//! are appended.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{Heartbeat, LogProgress, Outbound, PeerMessage};
use crc32c::crc32c;
use storage::journal::GroupId;
use storage::log::Slice;
use uuid::Uuid;

use super::heartbeats::COALESCED_HEARTBEATS_GROUP;

/// The maximum frame size. A message holds at most 1 MiB of batches, unless a single batch is larger.
pub const MAX_FRAME: usize = 160 << 20;
/// The size of a frame's length prefix.
pub const LENGTH: usize = 4;
/// Type, head length and the head's CRC.
const HEAD_OVERHEAD: usize = 1 + 4 + 4;
/// A topic id and a partition index.
const GROUP_ID_LEN: usize = 16 + 4;

const KIND_RAFT: u8 = 1;
const KIND_LEADER_REPORTS: u8 = 2;
const KIND_ALIVE: u8 = 3;
const KIND_REASSIGNED: u8 = 4;
const KIND_NEEDS_SNAPSHOT: u8 = 5;
const KIND_TRANSFER_LEADER: u8 = 6;
const KIND_OFFLINE_REPLICAS: u8 = 7;
const KIND_DISK_FULL: u8 = 8;

/// A frame received from another node.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all are of that kind")]
pub enum Frame {
    /// A message between two members of a group.
    Raft(GroupId, PeerMessage),
    /// The sender's reports about the partitions that it leads.
    Leads(Vec<LeaderReport>),
    /// The sender's heartbeat, with its applied metadata offset.
    Alive(i64),
    /// A leader reports that the reassignment at this partition epoch is complete.
    Settled(GroupId, i32),
    /// The receiver must install a snapshot of a partition that the sender leads.
    Lacking(GroupId),
    /// Asks the receiver to transfer a partition's leadership to the given node. Node -1
    /// announces that the sender is stopping.
    TransferLeadership(GroupId, i32),
    /// The sender's replicas that are corrupt or leaderless.
    OfflineReport(Vec<OfflineReplica>),
    /// The sender's disk is full or failing writes.
    Full,
}

/// A leader's report about one of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderReport {
    pub group: GroupId,
    /// The leader epoch.
    pub epoch: i32,
    /// The ISR's node ids, including the leader. Empty if the sender has lost leadership and knows no successor.
    pub in_sync: Box<[i32]>,
    /// The nodes without which the partition would lose its majority.
    pub indispensable: Box<[i32]>,
}

impl LeaderReport {
    /// Turns this into a report that leadership was lost without a successor.
    pub(crate) fn into_resignation(self) -> Self {
        LeaderReport {
            in_sync: [].into(),
            ..self
        }
    }
}

/// The state of a replica that is corrupt or cannot elect a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OfflineReplica {
    pub group: GroupId,
    /// The replica's Raft member id.
    pub member: u64,
    /// Whether the replica is corrupt. If so, the other fields describe its intact prefix, without a last index.
    pub is_damaged: bool,
    /// The replica's Raft term and last entry.
    pub reach: LogProgress,
    /// The log end offset.
    pub end: i64,
}

impl OfflineReplica {
    fn encode(&self, out: &mut BytesMut) {
        put_group(out, self.group);
        out.put_u64(self.member);
        out.put_u8(u8::from(self.is_damaged));
        for number in [self.reach.last_term, self.reach.last_index, self.reach.term] {
            out.put_u64(number);
        }
        out.put_i64(self.end);
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        Some(OfflineReplica {
            group: get_group(bytes)?,
            member: bytes.try_get_u64().ok()?,
            is_damaged: bytes.try_get_u8().ok()? != 0,
            reach: LogProgress {
                last_term: bytes.try_get_u64().ok()?,
                last_index: bytes.try_get_u64().ok()?,
                // A term must fit in a leader epoch.
                term: bytes.try_get_u64().ok().filter(|term| i32::try_from(*term).is_ok())?,
            },
            end: bytes.try_get_i64().ok()?,
        })
    }
}

/// A frame to be sent to another node.
#[derive(Debug)]
pub(crate) enum OutboundFrame {
    /// The batches are read from the log only when the frame is sent.
    Raft(GroupId, Outbound),
    /// See [`super::heartbeats`].
    Heartbeats(PeerMessage),
    /// A message for a reserved group id: see [`super::remote_states`] and [`super::clock_report`].
    Reserved(GroupId, PeerMessage),
    LeaderReports(Vec<LeaderReport>),
    Alive(i64),
    Reassigned(GroupId, i32),
    NeedsSnapshot(GroupId),
    TransferLeader(GroupId, i32),
    OfflineReplicas(Vec<OfflineReplica>),
    DiskFull,
}

impl OutboundFrame {
    /// Encodes the frame. Writes nothing if a batch is unreadable or was overwritten meanwhile; Raft then retries.
    pub(crate) fn write(self, out: &mut BytesMut) {
        let (kind, mut head, mut batches) = (self.kind(), BytesMut::with_capacity(256), Vec::new());
        match self {
            OutboundFrame::Raft(group, outbound) => {
                if write_from_cache(group, &outbound, &mut head, out) {
                    return;
                }
                head.clear();
                let Some(message) = outbound.read() else { return };
                put_group(&mut head, group);
                if !message.encode(&mut head) {
                    return;
                }
                batches = message.batches;
            }
            OutboundFrame::Heartbeats(message) => {
                put_group(&mut head, COALESCED_HEARTBEATS_GROUP);
                message.encode(&mut head);
            }
            OutboundFrame::Reserved(group, message) => {
                put_group(&mut head, group);
                message.encode(&mut head);
            }
            OutboundFrame::LeaderReports(led) => led.iter().for_each(|led| put_leader_report(&mut head, led)),
            OutboundFrame::OfflineReplicas(all) => all.iter().for_each(|replica| replica.encode(&mut head)),
            OutboundFrame::DiskFull => {}
            OutboundFrame::Alive(applied) => head.put_i64(applied),
            OutboundFrame::NeedsSnapshot(group) => put_group(&mut head, group),
            OutboundFrame::Reassigned(group, number) | OutboundFrame::TransferLeader(group, number) => {
                put_group(&mut head, group);
                head.put_i32(number);
            }
        }
        put_head(out, kind, &head, batches.iter().map(Bytes::len).sum());
        batches.iter().for_each(|batch| out.put_slice(batch));
    }

    /// Like `write`, but may return the batches as a file slice, which must be sent right after the bytes in `out`.
    pub(crate) fn write_zero_copy(self, out: &mut BytesMut) -> Option<Slice> {
        if let OutboundFrame::Raft(group, outbound) = &self
            && let Some((message, slice)) = outbound.unread()
        {
            let mut head = BytesMut::with_capacity(256);
            put_group(&mut head, *group);
            return message.encode(&mut head).then(|| {
                put_head(out, KIND_RAFT, &head, slice.len as usize);
                slice
            });
        }
        self.write(out);
        None
    }

    fn kind(&self) -> u8 {
        match self {
            OutboundFrame::Raft(..) | OutboundFrame::Heartbeats(_) | OutboundFrame::Reserved(..) => KIND_RAFT,
            OutboundFrame::LeaderReports(_) => KIND_LEADER_REPORTS,
            OutboundFrame::Alive(_) => KIND_ALIVE,
            OutboundFrame::Reassigned(..) => KIND_REASSIGNED,
            OutboundFrame::NeedsSnapshot(_) => KIND_NEEDS_SNAPSHOT,
            OutboundFrame::TransferLeader(..) => KIND_TRANSFER_LEADER,
            OutboundFrame::OfflineReplicas(_) => KIND_OFFLINE_REPLICAS,
            OutboundFrame::DiskFull => KIND_DISK_FULL,
        }
    }
}

impl Frame {
    /// Decodes a frame without its length prefix. Returns `None` if it is invalid.
    pub fn decode(mut bytes: Bytes) -> Option<Frame> {
        let kind = bytes.try_get_u8().ok()?;
        let mut head = get_length_prefixed(&mut bytes)?;
        if bytes.try_get_u32().ok()? != crc32c(&head) {
            return None;
        }
        match kind {
            KIND_RAFT => {
                let group = get_group(&mut head)?;
                Some(Frame::Raft(group, PeerMessage::decode(head, bytes)?))
            }
            KIND_LEADER_REPORTS => decode_list(head, get_leader_report).map(Frame::Leads),
            KIND_OFFLINE_REPLICAS => decode_list(head, OfflineReplica::decode).map(Frame::OfflineReport),
            KIND_DISK_FULL if head.is_empty() => Some(Frame::Full),
            KIND_ALIVE if head.len() == 8 => Some(Frame::Alive(head.get_i64())),
            KIND_NEEDS_SNAPSHOT if head.len() == GROUP_ID_LEN => Some(Frame::Lacking(get_group(&mut head)?)),
            KIND_TRANSFER_LEADER if head.len() == GROUP_ID_LEN + 4 => {
                Some(Frame::TransferLeadership(get_group(&mut head)?, head.get_i32()))
            }
            KIND_REASSIGNED if head.len() == GROUP_ID_LEN + 4 => {
                Some(Frame::Settled(get_group(&mut head)?, head.get_i32()))
            }
            _ => None,
        }
    }
}

/// Writes an append whose batches go from the tail or the page cache straight into `out`. If it returns `false`, `out` is
/// unchanged.
fn write_from_cache(group: GroupId, outbound: &Outbound, head: &mut BytesMut, out: &mut BytesMut) -> bool {
    let Some(len) = outbound.fresh_len() else { return false };
    put_group(head, group);
    if !outbound.encode(head) {
        return false;
    }
    let start = out.len();
    put_head(out, KIND_RAFT, head, len);
    let is_written = outbound.copy_fresh(out);
    if !is_written {
        out.truncate(start);
    }
    is_written
}

/// Decodes items until `head` is exhausted.
fn decode_list<T>(mut head: Bytes, get: impl Fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    std::iter::from_fn(|| (!head.is_empty()).then(|| get(&mut head))).collect()
}

/// Writes a frame up to its batches, whose total size is `batches`.
fn put_head(out: &mut BytesMut, kind: u8, head: &[u8], batches: usize) {
    out.put_u32((HEAD_OVERHEAD + head.len() + batches) as u32);
    out.put_u8(kind);
    out.put_u32(head.len() as u32);
    out.put_slice(head);
    out.put_u32(crc32c(head));
}

pub(super) fn put_group(out: &mut BytesMut, group: GroupId) {
    out.put_slice(group.topic_id.as_bytes());
    out.put_i32(group.partition);
}

pub(super) fn get_group(head: &mut Bytes) -> Option<GroupId> {
    let topic_id = Uuid::from_u128(head.try_get_u128().ok()?);
    Some(GroupId::new(topic_id, head.try_get_i32().ok()?))
}

pub(super) fn get_length_prefixed(bytes: &mut Bytes) -> Option<Bytes> {
    let len = bytes.try_get_u32().ok()? as usize;
    (bytes.len() >= len).then(|| bytes.split_to(len))
}

/// A Raft message from no member, to carry the data of an [`OutboundFrame::Reserved`].
pub(super) fn empty_message() -> PeerMessage {
    let empty = Heartbeat {
        from: 0,
        to: 0,
        term: 0,
        commit: 0,
        is_response: false,
    };
    empty.into_message()
}

fn put_leader_report(out: &mut BytesMut, report: &LeaderReport) {
    put_group(out, report.group);
    out.put_i32(report.epoch);
    for nodes in [&report.in_sync, &report.indispensable] {
        out.put_u8(nodes.len().min(255) as u8);
        nodes.iter().take(255).for_each(|node| out.put_i32(*node));
    }
}

fn get_leader_report(head: &mut Bytes) -> Option<LeaderReport> {
    Some(LeaderReport {
        group: get_group(head)?,
        epoch: head.try_get_i32().ok()?,
        in_sync: get_nodes(head)?,
        indispensable: get_nodes(head)?,
    })
}

fn get_nodes(head: &mut Bytes) -> Option<Box<[i32]>> {
    (0..head.try_get_u8().ok()?).map(|_| head.try_get_i32().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_report_frame_round_trips_and_detects_corruption() {
        let report = |partition, in_sync: &[i32]| LeaderReport {
            group: GroupId::new(Uuid::from_u128(7), partition),
            epoch: 3,
            in_sync: in_sync.into(),
            indispensable: [2].into(),
        };
        let sent = vec![report(0, &[1, 2]), report(1, &[])];
        let mut out = BytesMut::new();
        OutboundFrame::LeaderReports(sent.clone()).write(&mut out);
        let mut bytes = out.freeze();
        assert_eq!(bytes.get_u32() as usize, bytes.len());
        let Some(Frame::Leads(read)) = Frame::decode(bytes.clone()) else {
            panic!("it is whole")
        };
        assert_eq!(read, sent);
        for len in 0..bytes.len() {
            assert!(Frame::decode(bytes.slice(..len)).is_none());
        }
        for index in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[index] ^= 1;
            assert!(Frame::decode(flipped.into()).is_none(), "byte {index}");
        }
    }
}
