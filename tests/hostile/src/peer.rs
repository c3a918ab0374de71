//! A fake node that connects to the inter-broker port. The greeting's format is in
//! `broker/network/src/peers/handshake.rs`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;

use crash_tests::cluster::{Cluster, MAX_WAIT};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::raw::connect_from;

/// Length of a greeting before the cluster id. The last of these bytes is the id's length.
const HEADER_LEN: usize = 83;
const PURPOSE_OFFSET: usize = 9;
const NODE_ID: Range<usize> = 42..46;
const PROOF_LEN: usize = 32;
/// The last octet of the fake peers' loopback address.
const SOURCE_OCTET: u8 = 66;

/// The connection type declared in the greeting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A one-way stream of frames.
    Stream = 1,
    /// An RPC.
    Call = 2,
    /// Forwarded client requests.
    Client = 3,
}

/// The first message of the peer handshake.
#[derive(Debug, Clone)]
pub struct Greeting(pub Vec<u8>);

impl Greeting {
    /// Captures a real node's greeting by listening on the address of a stopped node.
    pub fn capture(cluster: &Cluster, stopped: i32) -> io::Result<Self> {
        let listener = TcpListener::bind(cluster.peer_address(stopped))?;
        listener.set_nonblocking(true)?;
        let hear = || Greeting::read(&mut listener.accept()?.0);
        Ok(cluster.wait_until("a node connects", || hear().map_err(|problem| problem.to_string())))
    }

    /// Returns a copy with another purpose and node id.
    pub fn with_sender(&self, purpose: Purpose, node_id: i32) -> Self {
        let mut bytes = self.0.clone();
        bytes[PURPOSE_OFFSET] = purpose as u8;
        bytes[NODE_ID].copy_from_slice(&node_id.to_be_bytes());
        Greeting(bytes)
    }

    /// Returns a copy with another cluster id.
    pub fn with_cluster_id(&self, id: &str) -> Self {
        Greeting([&self.0[..HEADER_LEN - 1], &[id.len() as u8], id.as_bytes()].concat())
    }

    /// Whether the node at `to` responds to this greeting if it comes from the real nodes' source address.
    pub fn is_answered_at(&self, to: SocketAddr) -> bool {
        let answer = TcpStream::connect(to).and_then(|mut stream| {
            stream.set_read_timeout(Some(MAX_WAIT))?;
            stream.write_all(&self.0)?;
            Greeting::read(&mut stream)
        });
        answer.is_ok()
    }

    fn read(stream: &mut TcpStream) -> io::Result<Self> {
        let mut bytes = vec![0; HEADER_LEN];
        stream.read_exact(&mut bytes)?;
        bytes.resize(HEADER_LEN + usize::from(bytes[HEADER_LEN - 1]), 0);
        stream.read_exact(&mut bytes[HEADER_LEN..])?;
        Ok(Greeting(bytes))
    }
}

/// The handshake transcript at the point where the connecting side must authenticate.
#[derive(Debug)]
pub struct Challenge {
    greetings: [Greeting; 2],
    /// The listening node's HMAC.
    pub server_proof: Vec<u8>,
}

impl Challenge {
    /// Computes the connecting side's HMAC with `secret`.
    pub fn proof(&self, secret: &str) -> Vec<u8> {
        let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC accepts any key length");
        for said in [&b"dials"[..], &self.greetings[0].0, &self.greetings[1].0] {
            mac.update(&length_prefixed(said));
        }
        mac.finalize().into_bytes().to_vec()
    }
}

/// Prefixes bytes with their length, as in a frame or a part of an RPC.
pub fn length_prefixed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// A connection to the inter-broker port.
#[derive(Debug)]
pub struct FakePeer(TcpStream);

impl FakePeer {
    /// Connects without sending anything.
    pub fn connect(to: SocketAddr) -> io::Result<Self> {
        let stream = connect_from(to, SOURCE_OCTET)?;
        stream.set_read_timeout(Some(MAX_WAIT))?;
        stream.set_write_timeout(Some(MAX_WAIT))?;
        Ok(FakePeer(stream))
    }

    /// Connects, sends the greeting, and reads the node's greeting and proof.
    pub fn open_stream(to: SocketAddr, greeting: &Greeting) -> io::Result<(Self, Challenge)> {
        let mut peer = FakePeer::connect(to)?;
        peer.send(&greeting.0);
        let greetings = [greeting.clone(), Greeting::read(&mut peer.0)?];
        let mut server_proof = vec![0; PROOF_LEN];
        peer.0.read_exact(&mut server_proof)?;
        Ok((
            peer,
            Challenge {
                greetings,
                server_proof,
            },
        ))
    }

    /// Ignores write errors, because the node may close the connection at any point.
    pub fn send(&mut self, bytes: &[u8]) {
        _ = self.0.write_all(bytes);
    }

    /// Sends a JSON RPC request and returns the response.
    pub fn call(&mut self, request: &str) -> io::Result<String> {
        self.send(&[length_prefixed(request.as_bytes()), length_prefixed(&[])].concat());
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        io::read_to_string((&self.0).take(u32::from_be_bytes(length).into()))
    }

    /// Blocks until the node reacts. Returns whether it closed the connection without sending anything.
    pub fn is_rejected(&self) -> bool {
        match self.0.peek(&mut [0]) {
            Ok(read) => read == 0,
            Err(problem) => problem.kind() != io::ErrorKind::WouldBlock,
        }
    }

    /// Like `is_rejected`, without blocking.
    pub fn is_closed(&self) -> bool {
        _ = self.0.set_nonblocking(true);
        let was = self.is_rejected();
        _ = self.0.set_nonblocking(false);
        was
    }
}
