//! Accepts peer connections and receives their frames and requests.

mod buffer_pool;
mod unauthenticated;

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::Builder;
use std::time::{Duration, Instant};

use node::Node;
use node::peers::{Frame, LENGTH, MAX_FRAME};
use parking_lot::Mutex;
use storage::journal::GroupId;
use uuid::Uuid;

use super::call::{self, PeerRequest, PeerResponse};
use super::cluster::Cluster;
use super::file_transfer;
use super::handshake::{Identity, Purpose};
use super::socket::PeerSocket;
use super::stalls::{MAX_HEALTHY_SILENCE, STALL_TIMEOUT};
use buffer_pool::BufferPool;
use unauthenticated::{HandshakeSlot, PendingHandshakes};

/// A peer counts as alive for this long after its last frame. Peers send a keepalive every second.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(3);
/// The frames of one read share a flush.
const READ_BUFFER_BYTES: usize = 1 << 20;

/// The latest incoming stream of each peer.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<BTreeMap<i32, Arc<IncomingStream>>>);

#[derive(Debug)]
struct IncomingStream {
    stream: TcpStream,
    incarnation: Uuid,
    /// When the last frame arrived; `None` after the stream has ended.
    last_seen: Mutex<Option<Instant>>,
    /// Locked while frames are delivered, so none is delivered after it is set to false.
    is_current: Mutex<bool>,
}

impl IncomingStream {
    fn is_alive(&self) -> bool {
        self.last_seen.lock().is_some_and(|at| at.elapsed() < LIVENESS_TIMEOUT)
    }
}

impl Streams {
    pub(super) fn is_alive(&self, node_id: i32) -> bool {
        let known = self.0.lock().get(&node_id).cloned();
        known.is_some_and(|known| known.is_alive())
    }

    /// Returns an error message if another live process has the peer's node id.
    fn duplicate_id_error(&self, peer: &Identity) -> Option<String> {
        let streams = self.0.lock();
        let known = streams
            .get(&peer.node_id)
            .filter(|known| known.incarnation != peer.incarnation)?;
        known.is_alive().then(|| {
            format!(
                "two processes claim to be node {}: stop the one that runs on a copy of the other's data directory",
                peer.node_id
            )
        })
    }
}

/// Accepts connections until shutdown.
pub(super) fn run(cluster: &Arc<Cluster>, listener: &TcpListener) {
    let handshakes = Arc::<PendingHandshakes>::default();
    for stream in listener.incoming().take_while(|_| !cluster.is_stopping()) {
        let Ok(stream) = stream else {
            cluster.sleep_unless_stopping(Duration::from_millis(50));
            continue;
        };
        let Ok(slot) = handshakes.admit(&stream) else { continue };
        let cluster = cluster.clone();
        let serve = move || {
            if let Err(error) = serve_connection(&cluster, stream, slot) {
                tracing::debug!(%error, "peer connection closed");
            }
        };
        if let Err(error) = Builder::new().name("weir-peer".to_owned()).spawn(serve) {
            tracing::warn!(%error, "cannot start a thread for a peer connection");
        }
    }
}

fn serve_connection(cluster: &Arc<Cluster>, socket: TcpStream, slot: HandshakeSlot) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let from = socket.peer_addr()?.ip().to_string();
    let log_refusal = |error: &io::Error| {
        // A node that is not open yet reports the peers of another release itself, and its log has no rate limit.
        let is_other_release = error.kind() == io::ErrorKind::Unsupported && cluster.node().is_some();
        if error.kind() == io::ErrorKind::PermissionDenied || is_other_release {
            cluster.log_rejected(&from, error);
        }
    };
    if let Some(handler) = cluster.admin_handler(&socket).inspect_err(log_refusal)? {
        handler(socket);
        return Ok(());
    }
    let mut stream = PeerSocket::new(socket);
    let accepted = cluster
        .auth
        .accept(&mut stream, &cluster.identity(), cluster.node().is_some());
    drop(slot);
    let (peer, purpose) = accepted.inspect_err(log_refusal)?;
    cluster.record_greeting(&peer);
    if purpose == Purpose::Call {
        return serve_call(cluster, stream, &peer);
    }
    if let Some(reason) = cluster.rejection_reason(&peer) {
        return Err(io::Error::other(reason));
    }
    if purpose == Purpose::Client {
        return cluster.accept_forwarded(stream);
    }
    let Some(node) = cluster.node() else {
        return Err(io::Error::other("the node is not ready for replication yet"));
    };
    stream.socket().set_read_timeout(Some(STALL_TIMEOUT))?;
    let incoming = Arc::new(IncomingStream {
        stream: stream.socket().try_clone()?,
        incarnation: peer.incarnation,
        last_seen: Mutex::new(Some(Instant::now())),
        is_current: Mutex::new(true),
    });
    // Keep one stream per node: messages may be lost, but must never be reordered.
    if let Some(reason) = cluster.streams().duplicate_id_error(&peer) {
        let error = io::Error::other(reason);
        cluster.log_rejected(&from, &error);
        return Err(error);
    }
    let older = cluster.streams().0.lock().insert(peer.node_id, incoming.clone());
    if older
        .as_ref()
        .is_some_and(|older| older.incarnation != peer.incarnation)
    {
        // The peer restarted, and will report its leaderships again.
        node.peers().leaders().forget_node(peer.node_id);
    }
    if let Some(older) = older {
        // If the old stream had gone silent, the peer may have reconnected because of a stall that this node has not
        // detected yet.
        if let Some(last_seen) = older
            .last_seen
            .lock()
            .filter(|last_seen| last_seen.elapsed() >= MAX_HEALTHY_SILENCE)
        {
            cluster.record_stall(peer.node_id, last_seen);
        }
        // Clear the flag first, or the old reader would treat the close as a peer failure.
        *older.is_current.lock() = false;
        _ = older.stream.shutdown(Shutdown::Both);
    }
    let ended = match stream.plaintext_socket() {
        // Reading directly from the socket avoids zeroing the buffer.
        Some(socket) => receive(&node, peer.node_id, socket, &incoming),
        None => receive(&node, peer.node_id, stream.read_ahead(), &incoming),
    };
    // `Streams` holds a clone of the socket, which would keep it open without a reader.
    _ = incoming.stream.shutdown(Shutdown::Both);
    let last_seen = incoming.last_seen.lock().take();
    let is_newest = *incoming.is_current.lock();
    if let Some(last_seen) = last_seen.filter(|_| ended.as_ref().is_err_and(super::dial::is_timeout)) {
        cluster.record_stall(peer.node_id, last_seen);
    } else if is_newest {
        // The peer may have exited: make the outgoing stream check immediately.
        node.suspect_peer(peer.node_id);
    }
    ended
}

/// Serves the single request of an RPC connection.
fn serve_call(cluster: &Cluster, mut stream: PeerSocket, peer: &Identity) -> io::Result<()> {
    let (request, body): (PeerRequest, _) = call::read(&mut stream)?;
    let rejection = match request {
        PeerRequest::State | PeerRequest::Join { .. } => None,
        // All other requests require cluster membership. This node cannot verify that before it has joined, so the peer
        // must try another node.
        _ if cluster.cluster_id().is_empty() => {
            return call::retry_later(&mut stream, "the node has not joined a cluster yet");
        }
        PeerRequest::Register { .. } => cluster
            .rejection_reason(peer)
            .or_else(|| cluster.streams().duplicate_id_error(peer)),
        _ => cluster.rejection_reason(peer),
    };
    if let Some(reason) = rejection {
        return call::write(&mut stream, &PeerResponse::Refused(reason), &[]);
    }
    match request {
        PeerRequest::Files { topic_id, partition } => {
            file_transfer::serve_file_requests(cluster, &mut stream, GroupId { topic_id, partition })
        }
        PeerRequest::Relay { node_id } => cluster.relay(stream, node_id),
        request => {
            let (response, body) = cluster.handle_request(request, body);
            call::write(&mut stream, &response, &body)
        }
    }
}

fn receive(node: &Arc<Node>, peer: i32, stream: impl Read, incoming: &IncomingStream) -> io::Result<()> {
    let mut stream = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
    let (mut frames, mut pool) = (Vec::new(), BufferPool::default());
    loop {
        match stream.fill_buf() {
            Ok([]) => break,
            Ok(_) => {}
            // A read with a timeout is not restarted after a signal.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        }
        frames.push(read_frame(&mut stream, &mut pool)?);
        while has_frame(stream.buffer()) {
            frames.push(read_frame(&mut stream, &mut pool)?);
        }
        *incoming.last_seen.lock() = Some(Instant::now());
        let is_newest = incoming.is_current.lock();
        if !*is_newest {
            break;
        }
        node.receive_all(peer, frames.drain(..));
    }
    Ok(())
}

/// Whether `bytes` starts with a complete frame.
fn has_frame(bytes: &[u8]) -> bool {
    let parts = bytes.split_first_chunk::<LENGTH>();
    parts.is_some_and(|(length, rest)| rest.len() >= u32::from_be_bytes(*length) as usize)
}

/// Each frame gets its own buffer, so a queued frame does not keep other frames in memory.
fn read_frame(stream: &mut impl BufRead, pool: &mut BufferPool) -> io::Result<Frame> {
    let mut length = [0; LENGTH];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_FRAME {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "frame too large"));
    }
    let mut bytes = pool.take(length);
    if stream.take(length as u64).read_to_end(&mut bytes)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Frame::decode(pool.freeze(bytes)).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "malformed frame"))
}
