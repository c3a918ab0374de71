//! Transfers a partition's files from its leader to a replica that lacks them. The manifest is the answer of a call; on the same
//! connection the replica then asks for one range after the other, each answered by its length, u32, and its bytes.

mod rate;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::Offer;
use node::metadata::rebalance::is_moving;
use node::peers::{InstallError, Manifest, Source};
use node::{METADATA_TOPIC_ID, Node};
use serde::{Deserialize, Serialize};
use storage::journal::GroupId;
use storage::log::{Beginning, Outline, Slice};
use tokio::sync::Semaphore;

use super::call::{self, PeerRequest, PeerResponse};
use super::cluster::Cluster;
use super::dial::parts;
use super::handshake::Purpose;
use super::socket::Wire;
use rate::{Rate, Side};

const LOG_TARGET: &str = "broker::peers::files";

/// Transfers that a node takes at a time, and as many that it sends.
const AT_ONCE: usize = 2;
/// One more of each is for replicas that are throttled, and may take days: they keep no other waiting.
/// Another is for the metadata, without which the node is of no use.
pub(super) const LANES: [Lane; AT_ONCE + 2] = [Lane::Free, Lane::Free, Lane::Throttled, Lane::Metadata];
/// A transfer that stands still for so long is given up. Either side may have to read a whole segment before it goes on.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks for something to take over; and so long a leader that gave nothing is left alone.
const PAUSE: Duration = Duration::from_millis(200);
/// Bytes that are sent before other threads get their turn.
const SENT_AT_ONCE: u64 = 128 << 10;

/// Which transfers a thread takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Free,
    Throttled,
    Metadata,
}

impl Lane {
    fn of(group: GroupId, is_throttled: bool) -> Lane {
        match is_throttled {
            _ if group.topic_id == METADATA_TOPIC_ID => Lane::Metadata,
            true => Lane::Throttled,
            false => Lane::Free,
        }
    }
}

/// What all transfers of a node share.
#[derive(Debug)]
pub(super) struct Transfers {
    sending: Semaphore,
    sending_throttled: Semaphore,
    sending_metadata: Semaphore,
    taken: Rate,
    sent: Rate,
}

impl Default for Transfers {
    fn default() -> Self {
        Transfers {
            sending: Semaphore::new(AT_ONCE),
            sending_throttled: Semaphore::new(1),
            sending_metadata: Semaphore::new(AT_ONCE),
            taken: Rate::new(Side::Follower),
            sent: Rate::new(Side::Leader),
        }
    }
}

/// A replica's request for a segment of the manifest.
#[derive(Debug, Serialize, Deserialize)]
enum SegmentRequest {
    /// Whether it begins so; answered by a byte.
    Begins { len: u64, crc: u32 },
    /// For some of these bytes, from the first on.
    Range { position: u64, len: u64 },
    /// That it is verified; not answered.
    Doubt,
}

/// Takes over what this node's replicas lack, one after the other, until the cluster is left.
pub(super) fn take_over_all(cluster: &Arc<Cluster>, node: &Arc<Node>, lane: Lane) {
    let mut left_alone = BTreeMap::<i32, Instant>::new();
    while !cluster.is_ending() {
        left_alone.retain(|_, since| since.elapsed() < PAUSE);
        let takes = |group: GroupId, leader| {
            let is_throttled = Side::Leader.throttles(node, group, leader)
                || Side::Follower.throttles(node, group, cluster.node_id)
                || is_moving(&node.image(), group);
            !left_alone.contains_key(&leader) && Lane::of(group, is_throttled) == lane
        };
        let Some((group, leader)) = node.next_install(takes) else {
            node.await_lacking(PAUSE);
            continue;
        };
        let is_served = take_over(cluster, node, group, leader).unwrap_or_else(|error| {
            if let Some(repeated) = node.may_say("taking over a replica", &error) {
                tracing::warn!(target: LOG_TARGET, ?group, leader, %error, repeated, "retrying the transfer of a replica's files");
            }
            false
        });
        if !is_served {
            left_alone.insert(leader, Instant::now());
        }
    }
}

/// Whether the leader has offered files.
fn take_over(cluster: &Cluster, node: &Node, group: GroupId, leader: i32) -> Result<bool, InstallError> {
    let Some((manifest, stream)) = ask_for_manifest(cluster, group, leader)? else {
        node.note_transfer_activity();
        return Ok(false);
    };
    let mut leader = Leader {
        cluster,
        group,
        stream,
        segments: &manifest.segments,
        coming: 0,
    };
    node.take_over(group, &manifest, &mut leader).map(|_| true)
}

/// `None`: not now. The leader says again that files are missing.
fn ask_for_manifest(cluster: &Cluster, group: GroupId, leader: i32) -> io::Result<Option<(Manifest, Wire)>> {
    let (stream, _) = cluster.dial(leader, Purpose::Call)?;
    let mut stream = stream.read_ahead();
    be_patient(&stream)?;
    let question = PeerRequest::Files {
        topic_id: group.topic_id,
        partition: group.partition,
    };
    call::write(&mut stream, &question, &[])?;
    match call::read(&mut stream)? {
        (PeerResponse::Done { .. }, manifest) => {
            let manifest = Manifest::decode(manifest).ok_or(io::ErrorKind::InvalidData)?;
            Ok(Some((manifest, stream)))
        }
        (PeerResponse::Later(_), _) => Ok(None),
        (PeerResponse::Refused(reason), _) => Err(io::Error::other(reason)),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

fn be_patient(stream: &Wire) -> io::Result<()> {
    stream.socket().set_read_timeout(Some(PATIENCE))?;
    stream.socket().set_write_timeout(Some(PATIENCE))
}

/// The other end of a connection on which a manifest has come.
struct Leader<'a> {
    cluster: &'a Cluster,
    group: GroupId,
    stream: Wire,
    segments: &'a [Outline],
    /// Bytes of the last range that are still to be read.
    coming: u64,
}

impl Leader<'_> {
    fn ask(&mut self, segment: usize, ask: SegmentRequest) -> io::Result<()> {
        io::copy(
            &mut (&mut self.stream).take(std::mem::take(&mut self.coming)),
            &mut io::sink(),
        )?;
        call::write(&mut self.stream, &(segment, ask), &[])
    }

    fn answer<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut answer = [0; N];
        self.stream.read_exact(&mut answer).map(|()| answer)
    }
}

impl Source for Leader<'_> {
    fn begins_with(&mut self, segment: usize, Beginning { len, crc }: Beginning) -> io::Result<bool> {
        self.ask(segment, SegmentRequest::Begins { len, crc })?;
        Ok(self.answer()? == [1])
    }

    fn read(&mut self, segment: usize, position: u64, piece: &mut [u8]) -> io::Result<usize> {
        if self.coming == 0 {
            let left = self.segments[segment].size - position;
            let len = self.cluster.transfers.taken.allow(self.cluster, self.group, left)?;
            self.ask(segment, SegmentRequest::Range { position, len })?;
            self.coming = u32::from_be_bytes(self.answer()?).into();
            if !(1..=len).contains(&self.coming) {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.cluster
                .transfers
                .taken
                .count(self.cluster, self.group, self.coming);
        }
        // A transfer would keep a core for milliseconds at a time, and clients waiting for it.
        std::thread::yield_now();
        let len = piece.len().min(self.coming as usize);
        self.stream.read_exact(&mut piece[..len])?;
        self.coming -= len as u64;
        Ok(len)
    }

    fn doubt(&mut self, segment: usize) {
        // Else it is told after the next try.
        _ = self.ask(segment, SegmentRequest::Doubt);
    }
}

/// Sends a replica what it lacks, until it hangs up.
pub(super) fn send(cluster: &Cluster, stream: &mut Wire, group: GroupId) -> io::Result<()> {
    let places = match Lane::of(group, cluster.transfers.sent.has_throttle(cluster, group)) {
        Lane::Free => &cluster.transfers.sending,
        Lane::Throttled => &cluster.transfers.sending_throttled,
        Lane::Metadata => &cluster.transfers.sending_metadata,
    };
    let Ok(_place) = places.try_acquire() else {
        return call::write(
            stream,
            &PeerResponse::Later("the leader sent different files".to_owned()),
            &[],
        );
    };
    let Some(mut offer) = cluster.node().and_then(|node| node.offer(group)) else {
        return call::write(
            stream,
            &PeerResponse::Later("the leader has no files to offer yet".to_owned()),
            &[],
        );
    };
    be_patient(stream)?;
    call::write(
        stream,
        &PeerResponse::Done { applied: offer.end },
        &Manifest::of(&offer).encode(),
    )?;
    loop {
        match call::read(stream)?.0 {
            (segment, SegmentRequest::Begins { len, crc }) => {
                stream.write_all(&[offer.begins_with(segment, Beginning { len, crc })?.into()])?;
            }
            (segment, SegmentRequest::Range { position, len }) => {
                let len = cluster.transfers.sent.allow(cluster, group, len)?;
                cluster.transfers.sent.count(cluster, group, len);
                cluster.node().inspect(|node| node.note_transfer_activity());
                send_range(stream, range_of(&offer, segment, position, len)?)?;
            }
            (segment, SegmentRequest::Doubt) => offer.doubt(segment),
        }
    }
}

fn range_of(offer: &Offer, segment: usize, position: u64, len: u64) -> io::Result<Slice> {
    let segment = offer.segments.get(segment);
    let segment = segment.filter(|(outline, _)| position.saturating_add(len) <= outline.size);
    let file = segment.ok_or(io::ErrorKind::InvalidInput)?.1.clone();
    Ok(Slice { file, position, len })
}

fn send_range(stream: &mut Wire, range: Slice) -> io::Result<()> {
    stream.write_all(&(range.len as u32).to_be_bytes())?;
    for sent in (0..range.len).step_by(SENT_AT_ONCE as usize) {
        let piece = Slice {
            file: range.file.clone(),
            position: range.position + sent,
            len: SENT_AT_ONCE.min(range.len - sent),
        };
        parts::send(stream, &[], &[(0, piece)])?;
        std::thread::yield_now();
    }
    Ok(())
}
