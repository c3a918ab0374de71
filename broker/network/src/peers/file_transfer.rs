//! Transfers a partition's files from its leader to a replica that lacks them. The replica requests the manifest, then
//! one range at a time on the same connection. Each range is sent as a u32 length and the bytes.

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
use super::socket::PeerSocket;
use rate::{Side, TransferLimiter};

/// Concurrent unthrottled transfers per node, in each direction.
const MAX_TRANSFERS: usize = 2;
/// One entry per download thread. Throttled transfers (which may take days) and the essential metadata log each get a
/// dedicated thread.
pub(super) const WORKER_CLASSES: [TransferClass; MAX_TRANSFERS + 2] = [
    TransferClass::Unthrottled,
    TransferClass::Unthrottled,
    TransferClass::Throttled,
    TransferClass::Metadata,
];
/// Generous, because either side may have to read a whole segment before it continues.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval for checking for missing files, and the backoff for a leader that offered none.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The thread yields after sending this many bytes.
const CHUNK_BYTES: u64 = 128 << 10;

/// The class of transfers that a worker thread handles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransferClass {
    Unthrottled,
    Throttled,
    Metadata,
}

impl TransferClass {
    fn of(group: GroupId, is_throttled: bool) -> TransferClass {
        match is_throttled {
            _ if group.topic_id == METADATA_TOPIC_ID => TransferClass::Metadata,
            true => TransferClass::Throttled,
            false => TransferClass::Unthrottled,
        }
    }
}

/// A node's concurrency and rate limits for transfers.
#[derive(Debug)]
pub(super) struct Transfers {
    sending: Semaphore,
    sending_throttled: Semaphore,
    sending_metadata: Semaphore,
    download: TransferLimiter,
    upload: TransferLimiter,
}

impl Default for Transfers {
    fn default() -> Self {
        Transfers {
            sending: Semaphore::new(MAX_TRANSFERS),
            sending_throttled: Semaphore::new(1),
            sending_metadata: Semaphore::new(MAX_TRANSFERS),
            download: TransferLimiter::new(Side::Follower),
            upload: TransferLimiter::new(Side::Leader),
        }
    }
}

/// A replica's request for a segment of the manifest.
#[derive(Debug, Serialize, Deserialize)]
enum SegmentRequest {
    /// Checks whether the first `len` bytes have this CRC. The response is one byte.
    Begins { len: u64, crc: u32 },
    /// Requests a byte range. The leader may return only a prefix.
    Range { position: u64, len: u64 },
    /// Asks the leader to verify the segment. There is no response.
    Doubt,
}

/// Downloads the missing files of one replica at a time, until shutdown.
pub(super) fn run_installer(cluster: &Arc<Cluster>, node: &Arc<Node>, class: TransferClass) {
    let mut backoff = BTreeMap::<i32, Instant>::new();
    while !cluster.is_stopping() {
        backoff.retain(|_, since| since.elapsed() < POLL_INTERVAL);
        let is_eligible = |group: GroupId, leader| {
            let is_throttled = Side::Leader.is_replica_throttled(node, group, leader)
                || Side::Follower.is_replica_throttled(node, group, cluster.node_id)
                || is_moving(&node.image(), group);
            !backoff.contains_key(&leader) && TransferClass::of(group, is_throttled) == class
        };
        let Some((group, leader)) = node.next_install(is_eligible) else {
            node.await_lacking(POLL_INTERVAL);
            continue;
        };
        let is_served = download_and_install(cluster, node, group, leader).unwrap_or_else(|error| {
            if let Some(repeated) = node.allow_log("taking over a replica", &error) {
                tracing::warn!(?group, leader, %error, repeated, "retrying the transfer of a replica's files");
            }
            false
        });
        if !is_served {
            backoff.insert(leader, Instant::now());
        }
    }
}

/// Downloads and installs a replica's files. Returns whether the leader offered any.
fn download_and_install(cluster: &Cluster, node: &Node, group: GroupId, leader: i32) -> Result<bool, InstallError> {
    let Some((manifest, stream)) = fetch_manifest(cluster, group, leader)? else {
        node.note_transfer_activity();
        return Ok(false);
    };
    let mut leader = LeaderSource {
        cluster,
        group,
        stream,
        segments: &manifest.segments,
        remaining: 0,
    };
    node.take_over(group, &manifest, &mut leader).map(|_| true)
}

/// Requests a partition's snapshot manifest. Returns `None` if the leader cannot serve it now; the leader will report
/// the missing files again.
fn fetch_manifest(cluster: &Cluster, group: GroupId, leader: i32) -> io::Result<Option<(Manifest, PeerSocket)>> {
    let (stream, _) = cluster.dial(leader, Purpose::Call)?;
    let mut stream = stream.read_ahead();
    set_stall_timeout(&stream)?;
    let request = PeerRequest::Files {
        topic_id: group.topic_id,
        partition: group.partition,
    };
    call::write(&mut stream, &request, &[])?;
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

fn set_stall_timeout(stream: &PeerSocket) -> io::Result<()> {
    stream.socket().set_read_timeout(Some(STALL_TIMEOUT))?;
    stream.socket().set_write_timeout(Some(STALL_TIMEOUT))
}

/// Reads a manifest's segments from the leader.
struct LeaderSource<'a> {
    cluster: &'a Cluster,
    group: GroupId,
    stream: PeerSocket,
    segments: &'a [Outline],
    /// Bytes of the last range that are still to be read.
    remaining: u64,
}

impl LeaderSource<'_> {
    fn send_request(&mut self, segment: usize, ask: SegmentRequest) -> io::Result<()> {
        io::copy(
            &mut (&mut self.stream).take(std::mem::take(&mut self.remaining)),
            &mut io::sink(),
        )?;
        call::write(&mut self.stream, &(segment, ask), &[])
    }

    fn read_response<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut answer = [0; N];
        self.stream.read_exact(&mut answer).map(|()| answer)
    }
}

impl Source for LeaderSource<'_> {
    fn begins_with(&mut self, segment: usize, Beginning { len, crc }: Beginning) -> io::Result<bool> {
        self.send_request(segment, SegmentRequest::Begins { len, crc })?;
        Ok(self.read_response()? == [1])
    }

    fn read(&mut self, segment: usize, position: u64, piece: &mut [u8]) -> io::Result<usize> {
        if self.remaining == 0 {
            let left = self.segments[segment].size - position;
            let len = self
                .cluster
                .transfers
                .download
                .acquire(self.cluster, self.group, left)?;
            self.send_request(segment, SegmentRequest::Range { position, len })?;
            self.remaining = u32::from_be_bytes(self.read_response()?).into();
            if !(1..=len).contains(&self.remaining) {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.cluster
                .transfers
                .download
                .record(self.cluster, self.group, self.remaining);
        }
        // Without yielding, a transfer would hold a core for milliseconds and delay clients.
        std::thread::yield_now();
        let len = piece.len().min(self.remaining as usize);
        self.stream.read_exact(&mut piece[..len])?;
        self.remaining -= len as u64;
        Ok(len)
    }

    fn report_suspect(&mut self, segment: usize) {
        // If this fails, the next transfer attempt reports it again.
        _ = self.send_request(segment, SegmentRequest::Doubt);
    }
}

/// Serves a replica's file requests until it disconnects.
pub(super) fn serve_file_requests(cluster: &Cluster, stream: &mut PeerSocket, group: GroupId) -> io::Result<()> {
    let permits = match TransferClass::of(group, cluster.transfers.upload.has_throttle(cluster, group)) {
        TransferClass::Unthrottled => &cluster.transfers.sending,
        TransferClass::Throttled => &cluster.transfers.sending_throttled,
        TransferClass::Metadata => &cluster.transfers.sending_metadata,
    };
    let Ok(_permit) = permits.try_acquire() else {
        return call::retry_later(stream, "the leader is sending other files");
    };
    let Some(mut offer) = cluster.node().and_then(|node| node.offer(group)) else {
        return call::retry_later(stream, "the leader has no files to offer yet");
    };
    set_stall_timeout(stream)?;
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
                let len = cluster.transfers.upload.acquire(cluster, group, len)?;
                cluster.transfers.upload.record(cluster, group, len);
                cluster.node().inspect(|node| node.note_transfer_activity());
                send_range(stream, segment_slice(&offer, segment, position, len)?)?;
            }
            (segment, SegmentRequest::Doubt) => offer.report_suspect(segment),
        }
    }
}

fn segment_slice(offer: &Offer, segment: usize, position: u64, len: u64) -> io::Result<Slice> {
    let segment = offer.segments.get(segment);
    let segment = segment.filter(|(outline, _)| position.saturating_add(len) <= outline.size);
    let file = segment.ok_or(io::ErrorKind::InvalidInput)?.1.clone();
    Ok(Slice { file, position, len })
}

fn send_range(stream: &mut PeerSocket, range: Slice) -> io::Result<()> {
    stream.write_all(&(range.len as u32).to_be_bytes())?;
    for sent in (0..range.len).step_by(CHUNK_BYTES as usize) {
        let piece = Slice {
            file: range.file.clone(),
            position: range.position + sent,
            len: CHUNK_BYTES.min(range.len - sent),
        };
        parts::send(stream, &[], &[(0, piece)])?;
        std::thread::yield_now();
    }
    Ok(())
}
