//! What other nodes send, and ask.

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
use super::socket::Wire;
use super::stalls::{MAX_GAP, STALL_TIMEOUT};
use buffer_pool::BufferPool;
use unauthenticated::{HandshakeSlot, PendingHandshakes};

const LOG_TARGET: &str = "broker::peers::listen";

/// Who was heard within this time lives: each says so every second.
const LIVES: Duration = Duration::from_secs(3);
/// Bytes that are read at once.
const READ_BYTES: usize = 64 << 10;

/// The streams that other nodes send on.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<BTreeMap<i32, Arc<Incoming>>>);

#[derive(Debug)]
struct Incoming {
    stream: TcpStream,
    /// The process that sends.
    life: Uuid,
    /// The highest level of `weir.version` that it has.
    level: i16,
    /// When something came last; `None` once the stream has ended.
    heard: Mutex<Option<Instant>>,
    /// Held while a frame of it is taken in: who has it knows that no other comes behind.
    turn: Mutex<bool>,
}

impl Streams {
    /// The highest level of `weir.version` that a node has, if it is heard.
    pub(super) fn level_of(&self, node_id: i32) -> Option<i16> {
        let known = self.0.lock().get(&node_id).cloned()?;
        let lives = known.heard.lock().is_some_and(|heard| heard.elapsed() < LIVES);
        lives.then_some(known.level)
    }

    /// Whether a node has sent something a moment ago.
    pub(super) fn is_heard(&self, node_id: i32) -> bool {
        self.level_of(node_id).is_some()
    }

    /// Why a process cannot be the node that it says: another one that lives is it.
    fn twin(&self, peer: &Identity) -> Option<String> {
        let streams = self.0.lock();
        let known = streams.get(&peer.node_id).filter(|known| known.life != peer.life)?;
        let lives = known.heard.lock().is_some_and(|heard| heard.elapsed() < LIVES);
        lives.then(|| {
            format!(
                "two processes claim to be node {}: stop the one that runs on a copy of the other's data directory",
                peer.node_id
            )
        })
    }
}

/// Takes connections until the cluster is left.
pub(super) fn run(cluster: &Arc<Cluster>, listener: &TcpListener) {
    let strangers = Arc::<PendingHandshakes>::default();
    for stream in listener.incoming().take_while(|_| !cluster.is_ending()) {
        let Ok(stream) = stream else {
            cluster.pause(Duration::from_millis(50));
            continue;
        };
        let Ok(place) = strangers.admit(&stream) else { continue };
        let cluster = cluster.clone();
        let serve = move || {
            if let Err(error) = greet(&cluster, stream, place) {
                tracing::debug!(target: LOG_TARGET, %error, "peer connection closed");
            }
        };
        if let Err(error) = Builder::new().name("weir-peer".to_owned()).spawn(serve) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot start a thread for a peer connection");
        }
    }
}

fn greet(cluster: &Arc<Cluster>, socket: TcpStream, place: HandshakeSlot) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let from = socket.peer_addr()?.ip().to_string();
    let log_refusal = |error: &io::Error| {
        if error.kind() == io::ErrorKind::PermissionDenied {
            cluster.say_refused(&from, error);
        }
    };
    if let Some(handler) = cluster.admin_handler(&socket).inspect_err(log_refusal)? {
        handler(socket);
        return Ok(());
    }
    let mut stream = Wire::new(socket);
    let greeted = cluster
        .keys
        .answer(&mut stream, &cluster.identity(), cluster.node().is_some());
    drop(place);
    let (peer, purpose) = greeted.inspect_err(log_refusal)?;
    if purpose == Purpose::Call {
        let (question, body) = match call::read(&mut stream)? {
            (PeerRequest::OfLevel2(question), body) => (*question, body),
            other => other,
        };
        let is_of_any = matches!(question, PeerRequest::State | PeerRequest::Join { .. });
        // It cannot know yet who belongs to its cluster, and who is refused would ask no other node.
        if !is_of_any && cluster.cluster_id().is_empty() {
            return call::write(
                &mut stream,
                &PeerResponse::Later("the node has not joined a cluster yet".to_owned()),
                &[],
            );
        }
        if !is_of_any && let Some(reason) = cluster.is_out(&peer) {
            return call::write(&mut stream, &PeerResponse::Refused(reason), &[]);
        }
        if matches!(question, PeerRequest::Join { .. })
            && let Some(reason) = cluster.is_too_old(&peer)
        {
            return call::write(&mut stream, &PeerResponse::Refused(reason), &[]);
        }
        if let PeerRequest::Files { topic_id, partition } = question {
            return file_transfer::send(cluster, &mut stream, GroupId { topic_id, partition });
        }
        if let PeerRequest::Relay { node_id } = question {
            return cluster.relay(stream, node_id);
        }
        if matches!(question, PeerRequest::Register { .. })
            && let Some(reason) = cluster.streams().twin(&peer)
        {
            return call::write(&mut stream, &PeerResponse::Refused(reason), &[]);
        }
        let (answer, body) = cluster.answer(question, body);
        return call::write(&mut stream, &answer, &body);
    }
    if let Some(reason) = cluster.is_out(&peer) {
        return Err(io::Error::other(reason));
    }
    if purpose == Purpose::Client {
        return cluster.take_client(stream);
    }
    let Some(node) = cluster.node() else {
        return Err(io::Error::other("the node is not ready for replication yet"));
    };
    stream.socket().set_read_timeout(Some(STALL_TIMEOUT))?;
    let incoming = Arc::new(Incoming {
        stream: stream.socket().try_clone()?,
        life: peer.life,
        level: peer.level,
        heard: Mutex::new(Some(Instant::now())),
        turn: Mutex::new(true),
    });
    // Messages get lost, but late ones never come behind newer ones.
    if let Some(reason) = cluster.streams().twin(&peer) {
        let error = io::Error::other(reason);
        cluster.say_refused(&from, &error);
        return Err(error);
    }
    let older = cluster.streams().0.lock().insert(peer.node_id, incoming.clone());
    if older.as_ref().is_some_and(|older| older.life != peer.life) {
        // Another process: what it leads it tells anew.
        node.peers().leaders().forget_node(peer.node_id);
    }
    if let Some(older) = older {
        // The other node may have noticed a stall first.
        if let Some(heard) = older.heard.lock().filter(|heard| heard.elapsed() >= MAX_GAP) {
            cluster.note_stall(peer.node_id, heard);
        }
        // In this order, or its reader would take the end for a sign that the node is gone.
        *older.turn.lock() = false;
        _ = older.stream.shutdown(Shutdown::Both);
    }
    let ended = match stream.plain() {
        // The socket itself reads into memory that nobody has had to zero.
        Some(socket) => receive(&node, peer.node_id, socket, &incoming),
        None => receive(&node, peer.node_id, stream.read_ahead(), &incoming),
    };
    // The list of streams keeps the socket open, and nobody reads it any more.
    _ = incoming.stream.shutdown(Shutdown::Both);
    let heard = incoming.heard.lock().take();
    let is_newest = *incoming.turn.lock();
    if let Some(heard) = heard.filter(|_| ended.as_ref().is_err_and(super::dial::is_timeout)) {
        cluster.note_stall(peer.node_id, heard);
    } else if is_newest {
        // It may be gone: who sends to it finds out at once.
        node.doubt_peer(peer.node_id);
    }
    ended
}

fn receive(node: &Arc<Node>, peer: i32, stream: impl Read, incoming: &Incoming) -> io::Result<()> {
    let mut stream = BufReader::with_capacity(READ_BYTES, stream);
    let (mut frames, mut spares) = (Vec::new(), BufferPool::default());
    loop {
        match stream.fill_buf() {
            Ok([]) => break,
            Ok(_) => {}
            // A read with a timeout is not restarted after a signal.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        }
        frames.push(read_frame(&mut stream, &mut spares)?);
        while has_frame(stream.buffer()) {
            frames.push(read_frame(&mut stream, &mut spares)?);
        }
        *incoming.heard.lock() = Some(Instant::now());
        let is_newest = incoming.turn.lock();
        if !*is_newest {
            break;
        }
        node.receive_all(peer, frames.drain(..));
    }
    Ok(())
}

/// Whether the next frame can be read without a wait.
fn has_frame(bytes: &[u8]) -> bool {
    let parts = bytes.split_first_chunk::<LENGTH>();
    parts.is_some_and(|(length, rest)| rest.len() >= u32::from_be_bytes(*length) as usize)
}

/// Each frame has memory of its own: one that waits for its replica holds on to no other.
fn read_frame(stream: &mut impl BufRead, spares: &mut BufferPool) -> io::Result<Frame> {
    let mut length = [0; LENGTH];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_FRAME {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "frame too large"));
    }
    let mut bytes = spares.take(length);
    if stream.take(length as u64).read_to_end(&mut bytes)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Frame::decode(spares.lend(bytes)).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "malformed frame"))
}
