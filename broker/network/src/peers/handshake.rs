//! The handshake between nodes: each proves that it knows the cluster secret with an HMAC over both greetings.
//!
//! ```text
//! dialler:  magic, version u8, purpose u8, nonce 32, node id i32, incarnation 16, directory 16, its epoch u32, length u8 and cluster id
//! listener: the same, then HMAC-SHA256 over both greetings
//! dialler:  HMAC-SHA256 over both greetings, with a different role label
//! ```
//!
//! With TLS each HMAC also covers a key that is derived from the session. The listener proves its current secret, and the dialler
//! proves the same one, if that is one of its [`Secrets`].

use std::io::{self, Read, Write};

use hmac::{Hmac, KeyInit, Mac};
use node::metadata::record::Directory;
use sha2::Sha256;
use uuid::Uuid;

use super::secret::Secrets;
use super::socket::PeerSocket;

const MAGIC: &[u8; 8] = b"WEIRPEER";
/// The peer protocol version, which must match on all nodes. Builds that share it can replace each other one node at a time.
const VERSION: u8 = 5;
/// Size of a greeting without the cluster id.
const HEADER_LEN: usize = 8 + 1 + 1 + 32 + 4 + 16 + 16 + 4 + 1;
const MAC_LEN: usize = 32;

/// The type of a peer connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A long-lived, one-way stream of frames from the dialler.
    Stream = 1,
    /// One request and its response.
    Call = 2,
    /// Forwarded client requests, in the client's protocol.
    Client = 3,
}

/// The identity that a node presents in its greeting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) node_id: i32,
    /// A random id for each run of the process.
    pub(super) incarnation: Uuid,
    /// The data directory's id; nil before the node has joined.
    pub(super) directory: Directory,
    /// Empty before the node has joined.
    pub(super) cluster_id: String,
}

impl Identity {
    fn greeting(&self, purpose: Purpose) -> Vec<u8> {
        let mut greeting = Vec::with_capacity(HEADER_LEN + self.cluster_id.len());
        greeting.extend_from_slice(MAGIC);
        greeting.push(VERSION);
        greeting.push(purpose as u8);
        greeting.extend_from_slice(&rand::random::<[u8; 32]>());
        greeting.extend_from_slice(&self.node_id.to_be_bytes());
        greeting.extend_from_slice(self.incarnation.as_bytes());
        greeting.extend_from_slice(self.directory.id.as_bytes());
        greeting.extend_from_slice(&self.directory.epoch.to_be_bytes());
        let id = &self.cluster_id.as_bytes()[..self.cluster_id.len().min(255)];
        greeting.push(id.len() as u8);
        greeting.extend_from_slice(id);
        greeting
    }
}

/// The dialler's side of the handshake. Returns the peer's identity.
pub(super) fn dial(wire: &mut PeerSocket, own: &Identity, purpose: Purpose, secrets: &Secrets) -> io::Result<Identity> {
    let greeting = own.greeting(purpose);
    wire.write_all(&greeting)?;
    let (reply, peer, _) = read_greeting(wire)?;
    let secret = verify_proof(secrets, [b"listens", &greeting, &reply], wire)?;
    let proof = mac(secret, [b"dials", &greeting, &reply], wire)?.finalize();
    wire.write_all(&proof.into_bytes())?;
    Ok(peer)
}

/// The listener's side of the handshake. Returns the peer's identity and purpose. A starting node rejects streams.
pub(super) fn accept(
    wire: &mut PeerSocket,
    own: &Identity,
    secrets: &Secrets,
    accepts_streams: bool,
) -> io::Result<(Identity, Purpose)> {
    let (greeting, peer, purpose) = read_greeting(wire)?;
    if purpose == Purpose::Stream && !accepts_streams {
        return Err(io::Error::other("the node is not ready for replication yet"));
    }
    let answer = own.greeting(purpose);
    let proof = mac(&secrets.current, [b"listens", &greeting, &answer], wire)?.finalize();
    wire.write_all(&[&answer[..], &proof.into_bytes()].concat())?;
    verify_proof(secrets, [b"dials", &greeting, &answer], wire)?;
    Ok((peer, purpose))
}

fn read_greeting(wire: &mut PeerSocket) -> io::Result<(Vec<u8>, Identity, Purpose)> {
    let invalid = |message: &'static str| io::Error::new(io::ErrorKind::InvalidData, message);
    let mut bytes = vec![0; HEADER_LEN];
    let head = wire.read_exact(&mut bytes);
    if security::tls::begins_a_record(&bytes) {
        let message = "the peer uses TLS and this node does not; until all nodes use TLS, set weir.peer.plaintext.allowed=true on those \
            that do";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
    }
    head?;
    if &bytes[..8] != MAGIC {
        return Err(invalid(
            "the address is not the peer port of a Weir node: check --cluster and --peer-listen",
        ));
    }
    if bytes[8] != VERSION {
        let message = format!(
            "the peer runs another release (peer protocol {}, but {VERSION} here): all nodes need the same; see docs/operating/upgrading.md",
            bytes[8]
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, message));
    }
    let purpose = match bytes[9] {
        1 => Purpose::Stream,
        2 => Purpose::Call,
        3 => Purpose::Client,
        _ => return Err(invalid("the peer requested an unknown connection type")),
    };
    let node_id = i32::from_be_bytes(bytes[42..46].try_into().expect("4 bytes"));
    let incarnation = Uuid::from_slice(&bytes[46..62]).expect("16 bytes");
    let directory = Directory {
        id: Uuid::from_slice(&bytes[62..78]).expect("16 bytes"),
        epoch: u32::from_be_bytes(bytes[78..82].try_into().expect("4 bytes")),
    };
    let mut id = vec![0; usize::from(bytes[82])];
    wire.read_exact(&mut id)?;
    bytes.extend_from_slice(&id);
    let cluster_id = String::from_utf8(id).map_err(|_| invalid("the peer sent an invalid cluster id"))?;
    let identity = Identity {
        node_id,
        incarnation,
        directory,
        cluster_id,
    };
    Ok((bytes, identity, purpose))
}

/// The HMAC over a role label, both greetings and the TLS channel binding.
fn mac(secret: &[u8], parts: [&[u8]; 3], wire: &PeerSocket) -> io::Result<Hmac<Sha256>> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC accepts any key length");
    let binding = wire.channel_binding()?;
    // Length prefixes make the boundaries between parts unambiguous.
    for part in parts.into_iter().chain(binding.as_ref().map(|key| &key[..])) {
        mac.update(&(part.len() as u32).to_be_bytes());
        mac.update(part);
    }
    Ok(mac)
}

/// Reads the peer's HMAC and verifies it in constant time. Returns the matching secret.
fn verify_proof<'s>(secrets: &'s Secrets, parts: [&[u8]; 3], wire: &mut PeerSocket) -> io::Result<&'s [u8]> {
    let mut proof = [0; MAC_LEN];
    wire.read_exact(&mut proof)?;
    for secret in secrets.all() {
        if mac(secret, parts, wire)?.verify_slice(&proof).is_ok() {
            return Ok(secret);
        }
    }
    let message = "the peer does not know this cluster's secret: all nodes need the same --cluster-secret-file";
    Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
}
