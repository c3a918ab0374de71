//! Who dials the port between nodes, and is none. The greeting's bytes are drawn in `broker/network/src/peers/handshake.rs`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;

use crash_tests::cluster::{Cluster, PATIENCE};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::raw::connect_from;

/// Bytes of a greeting before the cluster's id, whose length is the last of them.
const HEAD: usize = 83;
const PURPOSE: usize = 9;
const NODE_ID: Range<usize> = 42..46;
const PROOF: usize = 32;
/// The last number of the loopback address from which strangers come.
const FROM: u8 = 66;

/// What a connection is said to be for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Frames.
    Stream = 1,
    /// A question.
    Call = 2,
    /// Requests of clients.
    Client = 3,
}

/// What a node says first.
#[derive(Debug, Clone)]
pub struct Greeting(pub Vec<u8>);

impl Greeting {
    /// That of a real node, which dials the address of one that does not run.
    pub fn overheard(cluster: &Cluster, stopped: i32) -> io::Result<Self> {
        let listener = TcpListener::bind(cluster.peer_address(stopped))?;
        listener.set_nonblocking(true)?;
        let hear = || Greeting::read(&mut listener.accept()?.0);
        Ok(cluster.await_that("a node dials", || hear().map_err(|problem| problem.to_string())))
    }

    /// The same with another purpose and name.
    pub fn changed(&self, purpose: Purpose, node_id: i32) -> Self {
        let mut bytes = self.0.clone();
        bytes[PURPOSE] = purpose as u8;
        bytes[NODE_ID].copy_from_slice(&node_id.to_be_bytes());
        Greeting(bytes)
    }

    /// The same from a node of the cluster with this id.
    pub fn of_cluster(&self, id: &str) -> Self {
        Greeting([&self.0[..HEAD - 1], &[id.len() as u8], id.as_bytes()].concat())
    }

    /// Whether a node answers it, when it comes from where real nodes come from.
    pub fn is_answered_at(&self, to: SocketAddr) -> bool {
        let answer = TcpStream::connect(to).and_then(|mut stream| {
            stream.set_read_timeout(Some(PATIENCE))?;
            stream.write_all(&self.0)?;
            Greeting::read(&mut stream)
        });
        answer.is_ok()
    }

    fn read(stream: &mut TcpStream) -> io::Result<Self> {
        let mut bytes = vec![0; HEAD];
        stream.read_exact(&mut bytes)?;
        bytes.resize(HEAD + usize::from(bytes[HEAD - 1]), 0);
        stream.read_exact(&mut bytes[HEAD..])?;
        Ok(Greeting(bytes))
    }
}

/// What both sides have said when it is for who dialled to prove itself.
#[derive(Debug)]
pub struct Challenge {
    greetings: [Greeting; 2],
    /// The proof of who listens.
    pub theirs: Vec<u8>,
}

impl Challenge {
    /// The proof of who takes this for the secret.
    pub fn proof(&self, secret: &str) -> Vec<u8> {
        let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("any length will do");
        for said in [&b"dials"[..], &self.greetings[0].0, &self.greetings[1].0] {
            mac.update(&part(said));
        }
        mac.finalize().into_bytes().to_vec()
    }
}

/// Bytes behind their length: a frame, or a part of a question.
pub fn part(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// A connection to the port between nodes.
#[derive(Debug)]
pub struct Stranger(TcpStream);

impl Stranger {
    /// Connects, and says nothing.
    pub fn connect(to: SocketAddr) -> io::Result<Self> {
        let stream = connect_from(to, FROM)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Stranger(stream))
    }

    /// Connects, greets, and reads the answer.
    pub fn greet(to: SocketAddr, greeting: &Greeting) -> io::Result<(Self, Challenge)> {
        let mut stranger = Stranger::connect(to)?;
        stranger.send(&greeting.0);
        let greetings = [greeting.clone(), Greeting::read(&mut stranger.0)?];
        let mut theirs = vec![0; PROOF];
        stranger.0.read_exact(&mut theirs)?;
        Ok((stranger, Challenge { greetings, theirs }))
    }

    /// Sends as much as the node takes before it closes the connection.
    pub fn send(&mut self, bytes: &[u8]) {
        _ = self.0.write_all(bytes);
    }

    /// Asks a question, in JSON, and reads what is answered.
    pub fn ask(&mut self, question: &str) -> io::Result<String> {
        self.send(&[part(question.as_bytes()), part(&[])].concat());
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        io::read_to_string((&self.0).take(u32::from_be_bytes(length).into()))
    }

    /// Waits for the node: whether it closes the connection without another byte.
    pub fn is_turned_away(&self) -> bool {
        match self.0.peek(&mut [0]) {
            Ok(read) => read == 0,
            Err(problem) => problem.kind() != io::ErrorKind::WouldBlock,
        }
    }

    /// The same without waiting.
    pub fn was_turned_away(&self) -> bool {
        _ = self.0.set_nonblocking(true);
        let was = self.is_turned_away();
        _ = self.0.set_nonblocking(false);
        was
    }
}
