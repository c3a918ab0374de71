//! The handshake between nodes: each proves that it knows the cluster secret with an HMAC over both greetings.
//!
//! ```text
//! who dials:   magic, version u8, purpose u8, nonce 32, node id i32, life 16, directory 16, its epoch u32, length u8 and cluster id
//! who listens: the same, then HMAC-SHA256 over both greetings
//! who dials:   HMAC-SHA256 over both greetings, with another word in front
//! ```
//!
//! With TLS each HMAC also covers a key that is derived from the session. The listener proves its current secret, and the dialler
//! proves the same one, if that is one of its [`Secrets`].
//!
//! The nonce begins with `level=` and an i16: the highest level of `weir.version` that the node's release has. Releases without that
//! feature take these bytes for random ones, so they can be greeted while a cluster is upgraded.

use std::io::{self, Read, Write};

use hmac::{Hmac, KeyInit, Mac};
use node::metadata::record::Directory;
use sha2::Sha256;
use uuid::Uuid;

use super::secret::Secrets;
use super::socket::Wire;

/// What a greeting begins with.
const MAGIC: &[u8; 8] = b"WEIRPEER";
/// The protocol between nodes, which all speak.
const VERSION: u8 = 4;
/// What stands before the level, at the beginning of the nonce.
const LEVEL: &[u8; 6] = b"level=";
/// Bytes of a greeting before the cluster's id.
const HEAD: usize = 8 + 1 + 1 + 32 + 4 + 16 + 16 + 4 + 1;
const MAC: usize = 32;

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Frames from who dials, for as long as it stands.
    Stream,
    /// One question, and its answer.
    Call,
    /// What a client would ask who had connected here: another node passes on what its own clients ask.
    Client,
}

/// What a node says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) node_id: i32,
    /// A random id of the process's life.
    pub(super) life: Uuid,
    /// Its data directory; nil before that has a place in the cluster.
    pub(super) directory: Directory,
    /// The cluster; empty before it belongs to one.
    pub(super) cluster_id: String,
    /// The highest level of `weir.version` that its release has.
    pub(super) level: i16,
}

impl Identity {
    fn greeting(&self, purpose: Purpose) -> Vec<u8> {
        let mut greeting = Vec::with_capacity(HEAD + self.cluster_id.len());
        greeting.extend_from_slice(MAGIC);
        greeting.push(VERSION);
        greeting.push(match purpose {
            Purpose::Stream => 1,
            Purpose::Call => 2,
            Purpose::Client => 3,
        });
        greeting.extend_from_slice(LEVEL);
        greeting.extend_from_slice(&self.level.to_be_bytes());
        greeting.extend_from_slice(&rand::random::<[u8; 24]>());
        greeting.extend_from_slice(&self.node_id.to_be_bytes());
        greeting.extend_from_slice(self.life.as_bytes());
        greeting.extend_from_slice(self.directory.id.as_bytes());
        greeting.extend_from_slice(&self.directory.epoch.to_be_bytes());
        let id = &self.cluster_id.as_bytes()[..self.cluster_id.len().min(255)];
        greeting.push(id.len() as u8);
        greeting.extend_from_slice(id);
        greeting
    }
}

/// Greets a node that was dialled; who it is.
pub(super) fn dial(wire: &mut Wire, own: &Identity, purpose: Purpose, secrets: &Secrets) -> io::Result<Identity> {
    let greeting = own.greeting(purpose);
    wire.write_all(&greeting)?;
    let (answer, peer, _) = read_greeting(wire)?;
    let secret = check(secrets, [b"listens", &greeting, &answer], wire)?;
    let proof = mac(secret, [b"dials", &greeting, &answer], wire)?.finalize();
    wire.write_all(&proof.into_bytes())?;
    Ok(peer)
}

/// Answers a node that has dialled; who it is, and what it wants. A node that is only starting takes no stream yet.
pub(super) fn answer(
    wire: &mut Wire,
    own: &Identity,
    secrets: &Secrets,
    takes_streams: bool,
) -> io::Result<(Identity, Purpose)> {
    let (greeting, peer, purpose) = read_greeting(wire)?;
    if purpose == Purpose::Stream && !takes_streams {
        return Err(io::Error::other("the node is not ready for replication yet"));
    }
    let answer = own.greeting(purpose);
    let proof = mac(&secrets.current, [b"listens", &greeting, &answer], wire)?.finalize();
    wire.write_all(&[&answer[..], &proof.into_bytes()].concat())?;
    check(secrets, [b"dials", &greeting, &answer], wire)?;
    Ok((peer, purpose))
}

fn read_greeting(wire: &mut Wire) -> io::Result<(Vec<u8>, Identity, Purpose)> {
    let invalid = |what: &'static str| io::Error::new(io::ErrorKind::InvalidData, what);
    let mut bytes = vec![0; HEAD];
    let head = wire.read_exact(&mut bytes);
    if security::tls::begins_a_record(&bytes) {
        let what = "the peer uses TLS and this node does not; until all nodes use TLS, set weir.peer.plaintext.allowed=true on those \
            that do";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, what));
    }
    head?;
    if &bytes[..8] != MAGIC {
        return Err(invalid(
            "the address is not the peer port of a Weir node: check --cluster and --peer-listen",
        ));
    }
    if bytes[8] != VERSION {
        return Err(invalid("the peer uses an incompatible version of the peer protocol"));
    }
    let purpose = match bytes[9] {
        1 => Purpose::Stream,
        2 => Purpose::Call,
        3 => Purpose::Client,
        _ => return Err(invalid("the peer requested an unknown connection type")),
    };
    let level = match &bytes[10..16] == LEVEL {
        true => i16::from_be_bytes([bytes[16], bytes[17]]),
        false => 0,
    };
    let node_id = i32::from_be_bytes(bytes[42..46].try_into().expect("4 bytes"));
    let life = Uuid::from_slice(&bytes[46..62]).expect("16 bytes");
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
        life,
        directory,
        cluster_id,
        level,
    };
    Ok((bytes, identity, purpose))
}

/// Over a word, the greeting and its answer.
fn mac(secret: &[u8], parts: [&[u8]; 3], wire: &Wire) -> io::Result<Hmac<Sha256>> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("any length will do");
    let binding = wire.binding()?;
    // Each part with its length, so that none can pass for another.
    for part in parts.into_iter().chain(binding.as_ref().map(|key| &key[..])) {
        mac.update(&(part.len() as u32).to_be_bytes());
        mac.update(part);
    }
    Ok(mac)
}

/// Reads the other node's proof of `parts`, and compares in constant time. Returns the secret that it has proven.
fn check<'s>(secrets: &'s Secrets, parts: [&[u8]; 3], wire: &mut Wire) -> io::Result<&'s [u8]> {
    let mut proof = [0; MAC];
    wire.read_exact(&mut proof)?;
    for secret in secrets.all() {
        if mac(secret, parts, wire)?.verify_slice(&proof).is_ok() {
            return Ok(secret);
        }
    }
    let what = "the peer does not know this cluster's secret: all nodes need the same --cluster-secret-file";
    Err(io::Error::new(io::ErrorKind::PermissionDenied, what))
}
