//! How two nodes greet each other: each proves that it knows the cluster's secret, over what both have said.
//!
//! ```text
//! who dials:   magic, version u8, purpose u8, nonce 32, node id i32, life 16, directory 16, its epoch u32, length u8 and cluster id
//! who listens: the same, then HMAC-SHA256 over both greetings
//! who dials:   HMAC-SHA256 over both greetings, with another word in front
//! ```
//!
//! The nonce begins with `level=` and an i16: the highest level of `weir.version` that the node's release has. Releases without that
//! feature take these bytes for random ones, so they can be greeted while a cluster is upgraded.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use hmac::{Hmac, KeyInit, Mac};
use node::metadata::record::Directory;
use sha2::Sha256;
use uuid::Uuid;

/// What a greeting begins with.
const MAGIC: &[u8; 8] = b"WEIRPEER";
/// The protocol between nodes, which all speak.
const VERSION: u8 = 4;
/// What stands before the level, at the beginning of the nonce.
const LEVEL: &[u8; 6] = b"level=";
/// So long a greeting may take.
const PATIENCE: Duration = Duration::from_secs(5);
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
pub(super) fn dial(stream: &mut TcpStream, own: &Identity, purpose: Purpose, secret: &[u8]) -> io::Result<Identity> {
    let until = Instant::now() + PATIENCE;
    stream.set_write_timeout(Some(PATIENCE))?;
    let greeting = own.greeting(purpose);
    stream.write_all(&greeting)?;
    let (answer, peer, _) = read_greeting(stream, until)?;
    let proof: [u8; MAC] = read_until(stream, until)?;
    check(secret, b"listens", &greeting, &answer, &proof)?;
    stream.write_all(&prove(secret, b"dials", &greeting, &answer))?;
    stream.set_read_timeout(None)?;
    stream.set_write_timeout(None)?;
    Ok(peer)
}

/// Answers a node that has dialled; who it is, and what it wants. A node that is only starting takes no stream yet.
pub(super) fn answer(
    stream: &mut TcpStream,
    own: &Identity,
    secret: &[u8],
    takes_streams: bool,
) -> io::Result<(Identity, Purpose)> {
    let until = Instant::now() + PATIENCE;
    stream.set_write_timeout(Some(PATIENCE))?;
    let (greeting, peer, purpose) = read_greeting(stream, until)?;
    if purpose == Purpose::Stream && !takes_streams {
        return Err(io::Error::other("it is too early for a stream"));
    }
    let answer = own.greeting(purpose);
    let mut whole = answer.clone();
    whole.extend_from_slice(&prove(secret, b"listens", &greeting, &answer));
    stream.write_all(&whole)?;
    let proof: [u8; MAC] = read_until(stream, until)?;
    check(secret, b"dials", &greeting, &answer, &proof)?;
    stream.set_read_timeout(None)?;
    stream.set_write_timeout(None)?;
    Ok((peer, purpose))
}

/// Reads so many bytes by a point in time, however slowly they come.
fn read_until<const N: usize>(stream: &mut TcpStream, until: Instant) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    read_into(stream, &mut bytes, until)?;
    Ok(bytes)
}

fn read_into(stream: &mut TcpStream, mut left: &mut [u8], until: Instant) -> io::Result<()> {
    while !left.is_empty() {
        let patience = until.saturating_duration_since(Instant::now());
        if patience.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(patience))?;
        match stream.read(left)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => left = &mut left[read..],
        }
    }
    Ok(())
}

fn read_greeting(stream: &mut TcpStream, until: Instant) -> io::Result<(Vec<u8>, Identity, Purpose)> {
    let invalid = |what: &'static str| io::Error::new(io::ErrorKind::InvalidData, what);
    let mut bytes = read_until::<HEAD>(stream, until)?.to_vec();
    if &bytes[..8] != MAGIC {
        return Err(invalid("it is no node of Weir"));
    }
    if bytes[8] != VERSION {
        return Err(invalid("it speaks another version of the protocol between nodes"));
    }
    let purpose = match bytes[9] {
        1 => Purpose::Stream,
        2 => Purpose::Call,
        3 => Purpose::Client,
        _ => return Err(invalid("it wants something unknown")),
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
    read_into(stream, &mut id, until)?;
    bytes.extend_from_slice(&id);
    let cluster_id = String::from_utf8(id).map_err(|_| invalid("its cluster has no readable id"))?;
    let identity = Identity {
        node_id,
        life,
        directory,
        cluster_id,
        level,
    };
    Ok((bytes, identity, purpose))
}

fn mac(secret: &[u8], word: &[u8], greeting: &[u8], answer: &[u8]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("any length will do");
    // Each part with its length, so that none can pass for another.
    for part in [word, greeting, answer] {
        mac.update(&(part.len() as u32).to_be_bytes());
        mac.update(part);
    }
    mac
}

fn prove(secret: &[u8], word: &[u8], greeting: &[u8], answer: &[u8]) -> Vec<u8> {
    mac(secret, word, greeting, answer).finalize().into_bytes().to_vec()
}

/// Compares in constant time.
fn check(secret: &[u8], word: &[u8], greeting: &[u8], answer: &[u8], proof: &[u8]) -> io::Result<()> {
    mac(secret, word, greeting, answer).verify_slice(proof).map_err(|_| {
        let what = "it does not know this cluster's secret: all nodes need the same --cluster-secret-file";
        io::Error::new(io::ErrorKind::PermissionDenied, what)
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn identity(node_id: i32) -> Identity {
        Identity {
            node_id,
            life: Uuid::from_u128(node_id as u128),
            directory: Directory {
                id: Uuid::from_u128(7),
                epoch: 3,
            },
            cluster_id: "one".to_owned(),
            level: 1,
        }
    }

    fn greet(
        of_dialler: &'static [u8],
        of_listener: &'static [u8],
    ) -> (io::Result<Identity>, io::Result<(Identity, Purpose)>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let dialler = std::thread::spawn(move || {
            let mut stream = TcpStream::connect(address).unwrap();
            dial(&mut stream, &identity(1), Purpose::Call, of_dialler)
        });
        let (mut stream, _) = listener.accept().unwrap();
        let answered = answer(&mut stream, &identity(2), of_listener, true);
        drop(stream);
        (dialler.join().unwrap(), answered)
    }

    #[test]
    fn who_knows_the_secret_is_let_in() {
        let (dialled, answered) = greet(b"the same", b"the same");
        assert_eq!(dialled.unwrap(), identity(2));
        assert_eq!(answered.unwrap(), (identity(1), Purpose::Call));
    }

    #[test]
    fn who_does_not_is_not() {
        let (dialled, answered) = greet(b"guessed", b"the same");
        assert_eq!(dialled.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        assert!(answered.is_err());
    }
}
