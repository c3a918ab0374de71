//! What nodes tell each other, as bytes.
//!
//! ```text
//! length u32 | type u8 | head length u32 | head | CRC32C of the head u32 | batches as they lie in the segments
//! ```
//!
//! The length counts what follows it; all is big-endian. Batches have a CRC of their own, which is looked at where they are
//! written.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{LogProgress, Outbound, PeerMessage};
use crc32c::crc32c;
use storage::journal::GroupId;
use storage::log::Slice;
use uuid::Uuid;

use super::clock_report::{self, CLOCK_REPORT};
use super::heartbeats::COALESCED;
use crate::base::clock::agreement::Report;

/// The most bytes of a frame: a message names at most 1 MiB of batches, but for one that is larger.
pub const MAX_FRAME: usize = 160 << 20;
/// Bytes of a frame before its length counts.
pub const LENGTH: usize = 4;
/// Type, head length and the head's CRC.
const AROUND_HEAD: usize = 1 + 4 + 4;
/// A group's topic and partition.
const GROUP: usize = 16 + 4;

const RAFT: u8 = 1;
const LEADS: u8 = 2;
const ALIVE: u8 = 3;
const SETTLED: u8 = 4;
const LACKING: u8 = 5;
const HAND_OVER: u8 = 6;
const STRANDED: u8 = 7;
const FULL: u8 = 8;

/// What one node tells another.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all are of that kind")]
pub enum Frame {
    /// A message between two members of a group.
    Raft(GroupId, PeerMessage),
    /// These partitions are led by who sends it.
    Leads(Vec<LeaderReport>),
    /// Who sends it lives, and has applied the metadata up to this offset.
    Alive(i64),
    /// The leader of a partition has seen the change of its replicas to its end that was at this partition epoch.
    Settled(GroupId, i32),
    /// Who gets it lacks files of a partition that is led by who sends it.
    Lacking(GroupId),
    /// Who gets it is to hand the lead of a partition over to this node. At level 2 of `weir.version`, node -1 announces
    /// that the sender is stopping.
    HandOver(GroupId, i32),
    /// These replicas of who sends it cannot go on.
    Stranded(Vec<OfflineReplica>),
    /// The disk of who sends it takes no records.
    Full,
}

/// A leader's report about one of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderReport {
    /// The partition.
    pub group: GroupId,
    /// The epoch in which it does.
    pub epoch: i32,
    /// The nodes whose replicas have all that is committed, or had it a moment ago; the leader's among them. None: it leads no longer,
    /// and knows nobody who does.
    pub in_sync: Box<[i32]>,
    /// The nodes without which it would have no leader now.
    pub indispensable: Box<[i32]>,
}

impl LeaderReport {
    /// That this lead is over, and nobody has taken it over.
    pub(crate) fn lost(self) -> Self {
        LeaderReport {
            in_sync: [].into(),
            ..self
        }
    }
}

/// The state of a replica that is corrupt or cannot elect a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OfflineReplica {
    /// The partition.
    pub group: GroupId,
    /// The replica.
    pub member: u64,
    /// Whether it is damaged: then all is said of its good batches, and it knows no index.
    pub is_damaged: bool,
    /// How far it has come in Raft.
    pub reach: LogProgress,
    /// The offset behind its last record.
    pub end: i64,
}

impl OfflineReplica {
    fn put(&self, out: &mut BytesMut) {
        put_group(out, self.group);
        out.put_u64(self.member);
        out.put_u8(u8::from(self.is_damaged));
        for number in [self.reach.last_term, self.reach.last_index, self.reach.term] {
            out.put_u64(number);
        }
        out.put_i64(self.end);
    }

    fn get(bytes: &mut Bytes) -> Option<Self> {
        Some(OfflineReplica {
            group: get_group(bytes)?,
            member: bytes.try_get_u64().ok()?,
            is_damaged: bytes.try_get_u8().ok()? != 0,
            reach: LogProgress {
                last_term: bytes.try_get_u64().ok()?,
                last_index: bytes.try_get_u64().ok()?,
                // A term is a leader epoch.
                term: bytes.try_get_u64().ok().filter(|term| i32::try_from(*term).is_ok())?,
            },
            end: bytes.try_get_i64().ok()?,
        })
    }
}

/// A frame to be sent to another node.
#[derive(Debug)]
pub(crate) enum OutboundFrame {
    /// Its batches are read when it is sent.
    Raft(GroupId, Outbound),
    /// See [`super::heartbeats`].
    Heartbeats(PeerMessage),
    /// See [`super::remote_states`].
    RemoteStates(PeerMessage),
    /// See [`clock_report`].
    Clock(Report),
    Leads(Vec<LeaderReport>),
    Alive(i64),
    Settled(GroupId, i32),
    Lacking(GroupId),
    HandOver(GroupId, i32),
    Stranded(Vec<OfflineReplica>),
    Full,
}

impl OutboundFrame {
    /// Writes the frame. Nothing where a batch cannot be read, or was overruled meanwhile: Raft sends it again.
    pub(crate) fn write(self, out: &mut BytesMut) {
        let (kind, mut head, mut batches) = (self.kind(), BytesMut::with_capacity(256), Vec::new());
        match self {
            OutboundFrame::Raft(group, outbound) => {
                if write_fresh(group, &outbound, &mut head, out) {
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
                put_group(&mut head, COALESCED);
                message.encode(&mut head);
            }
            OutboundFrame::RemoteStates(message) => {
                put_group(&mut head, super::remote_states::REMOTE_STATES);
                message.encode(&mut head);
            }
            OutboundFrame::Clock(report) => {
                put_group(&mut head, CLOCK_REPORT);
                clock_report::encode(report).encode(&mut head);
            }
            OutboundFrame::Leads(led) => led.iter().for_each(|led| put_led(&mut head, led)),
            OutboundFrame::Stranded(all) => all.iter().for_each(|stranded| stranded.put(&mut head)),
            OutboundFrame::Full => {}
            OutboundFrame::Alive(applied) => head.put_i64(applied),
            OutboundFrame::Lacking(group) => put_group(&mut head, group),
            OutboundFrame::Settled(group, number) | OutboundFrame::HandOver(group, number) => {
                put_group(&mut head, group);
                head.put_i32(number);
            }
        }
        put_head(out, kind, &head, batches.iter().map(Bytes::len).sum());
        batches.iter().for_each(|batch| out.put_slice(batch));
    }

    /// The same, but batches that need not be read are left in their file: they are to follow what is written.
    pub(crate) fn write_in_parts(self, out: &mut BytesMut) -> Option<Slice> {
        if let OutboundFrame::Raft(group, outbound) = &self
            && let Some((message, slice)) = outbound.unread()
        {
            let mut head = BytesMut::with_capacity(256);
            put_group(&mut head, *group);
            return message.encode(&mut head).then(|| {
                put_head(out, RAFT, &head, slice.len as usize);
                slice
            });
        }
        self.write(out);
        None
    }

    fn kind(&self) -> u8 {
        match self {
            OutboundFrame::Raft(..)
            | OutboundFrame::Heartbeats(_)
            | OutboundFrame::RemoteStates(_)
            | OutboundFrame::Clock(_) => RAFT,
            OutboundFrame::Leads(_) => LEADS,
            OutboundFrame::Alive(_) => ALIVE,
            OutboundFrame::Settled(..) => SETTLED,
            OutboundFrame::Lacking(_) => LACKING,
            OutboundFrame::HandOver(..) => HAND_OVER,
            OutboundFrame::Stranded(_) => STRANDED,
            OutboundFrame::Full => FULL,
        }
    }
}

impl Frame {
    /// Reads a frame, without its length. `None`: it is none.
    pub fn decode(mut bytes: Bytes) -> Option<Frame> {
        if bytes.len() < AROUND_HEAD {
            return None;
        }
        let kind = bytes.get_u8();
        let len = bytes.get_u32() as usize;
        if bytes.len() < len.checked_add(4)? {
            return None;
        }
        let mut head = bytes.split_to(len);
        if bytes.get_u32() != crc32c(&head) {
            return None;
        }
        match kind {
            RAFT => {
                let group = get_group(&mut head)?;
                Some(Frame::Raft(group, PeerMessage::decode(head, bytes)?))
            }
            LEADS => get_all(head, get_led).map(Frame::Leads),
            STRANDED => get_all(head, OfflineReplica::get).map(Frame::Stranded),
            FULL if head.is_empty() => Some(Frame::Full),
            ALIVE if head.len() == 8 => Some(Frame::Alive(head.get_i64())),
            LACKING if head.len() == GROUP => Some(Frame::Lacking(get_group(&mut head)?)),
            HAND_OVER if head.len() == GROUP + 4 => Some(Frame::HandOver(get_group(&mut head)?, head.get_i32())),
            SETTLED if head.len() == GROUP + 4 => Some(Frame::Settled(get_group(&mut head)?, head.get_i32())),
            _ => None,
        }
    }
}

/// Writes an append whose batches go from the page cache straight into `out`. If it returns `false`, `out` is unchanged.
fn write_fresh(group: GroupId, outbound: &Outbound, head: &mut BytesMut, out: &mut BytesMut) -> bool {
    let Some(len) = outbound.fresh_len() else { return false };
    put_group(head, group);
    if !outbound.encode(head) {
        return false;
    }
    let start = out.len();
    put_head(out, RAFT, head, len);
    let is_written = outbound.copy_fresh(out);
    if !is_written {
        out.truncate(start);
    }
    is_written
}

/// Reads one after the other, up to the end.
fn get_all<T>(mut head: Bytes, get: impl Fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    std::iter::from_fn(|| (!head.is_empty()).then(|| get(&mut head))).collect()
}

/// All of a frame but its batches, which have so many bytes.
fn put_head(out: &mut BytesMut, kind: u8, head: &[u8], batches: usize) {
    out.put_u32((AROUND_HEAD + head.len() + batches) as u32);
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
    if head.len() < GROUP {
        return None;
    }
    let topic_id = Uuid::from_u128(head.get_u128());
    let partition = head.get_i32();
    Some(GroupId { topic_id, partition })
}

fn put_led(out: &mut BytesMut, led: &LeaderReport) {
    put_group(out, led.group);
    out.put_i32(led.epoch);
    for nodes in [&led.in_sync, &led.indispensable] {
        out.put_u8(nodes.len().min(255) as u8);
        nodes.iter().take(255).for_each(|node| out.put_i32(*node));
    }
}

fn get_led(head: &mut Bytes) -> Option<LeaderReport> {
    let group = get_group(head)?;
    let epoch = (head.len() >= 4).then(|| head.get_i32())?;
    let (in_sync, indispensable) = (get_nodes(head)?, get_nodes(head)?);
    Some(LeaderReport {
        group,
        epoch,
        in_sync,
        indispensable,
    })
}

fn get_nodes(head: &mut Bytes) -> Option<Box<[i32]>> {
    let count = usize::from((!head.is_empty()).then(|| head.get_u8())?);
    (head.len() >= 4 * count).then(|| (0..count).map(|_| head.get_i32()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_told_is_read_as_it_was_written() {
        let led = |partition, in_sync: &[i32]| LeaderReport {
            group: GroupId::new(Uuid::from_u128(7), partition),
            epoch: 3,
            in_sync: in_sync.into(),
            indispensable: [2].into(),
        };
        let told = vec![led(0, &[1, 2]), led(1, &[])];
        let mut out = BytesMut::new();
        OutboundFrame::Leads(told.clone()).write(&mut out);
        let mut bytes = out.freeze();
        assert_eq!(bytes.get_u32() as usize, bytes.len());
        let Some(Frame::Leads(read)) = Frame::decode(bytes.clone()) else {
            panic!("it is whole")
        };
        assert_eq!(read, told);
        for len in 0..bytes.len() {
            assert!(Frame::decode(bytes.slice(..len)).is_none());
        }
        for place in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[place] ^= 1;
            assert!(Frame::decode(flipped.into()).is_none(), "byte {place}");
        }
    }
}
