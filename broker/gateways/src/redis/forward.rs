//! Forwards commands to other nodes of the cluster, over the Redis protocol.
//!
//! Eight commands are internal. `WEIR.PART` runs a command on some partitions. `WEIR.BLOCK` queues the client that `WEIR.WAITER` has named.
//! `WEIR.PUBLISH` delivers a message, and `WEIR.LIST` lists connections. `WEIR.FOR` sets the database and protocol version of the
//! commands that follow. `WEIR.OFFSET` returns the state of a key that a client is about to watch, and `WEIR.AT` passes on the watched
//! state. A node that cannot serve a command replies with [`WRONG_NODE_ERROR`] without executing it and closes the connection, so no later
//! command is executed either.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use node::Node;
use security::client::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use weir_network::peers::Cluster;
use weir_redis::memory::{Charge, OUT_OF_MEMORY, SMALL};

use super::commands::Command;
use weir_redis::parse::reply::first_reply_len;

/// Sets the database and RESP version for the commands that follow.
pub(super) const SET_SESSION_COMMAND: &[u8] = b"WEIR.FOR";
/// Requests a key's [state](super::watched::KeyState).
pub(super) const KEY_STATE_COMMAND: &[u8] = b"WEIR.OFFSET";
/// Passes the state that a key had at `WATCH`.
pub(super) const WATCH_STATE_COMMAND: &[u8] = b"WEIR.AT";
/// Runs `SCAN`, `KEYS` or `DBSIZE` on a set of partitions.
pub(super) const PARTITION_QUERY_COMMAND: &[u8] = b"WEIR.PART";
/// Runs a blocking command with a timeout in milliseconds, and waits if necessary.
pub(super) const BLOCK_COMMAND: &[u8] = b"WEIR.BLOCK";
/// Names the client of the next `WEIR.BLOCK` by its node and id, and cancels its earlier one on any connection.
pub(super) const WAITER_COMMAND: &[u8] = b"WEIR.WAITER";
/// Delivers a message to the receiving node's subscribers.
pub(super) const PUBLISH_COMMAND: &[u8] = b"WEIR.PUBLISH";
/// Requests the receiving node's part of a [listing](super::listing).
pub(super) const LIST_COMMAND: &[u8] = b"WEIR.LIST";
/// Error prefix with which a node rejects a command that another node must serve.
pub(super) const WRONG_NODE_ERROR: &str = "ELSEWHERE";
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(2);
/// Buffer capacity reserved for each read.
const READ_BYTES: usize = 64 << 10;
/// How often to check that a node still sends heartbeats while its reply is pending.
const HEARTBEAT_POLL: Duration = Duration::from_millis(100);

/// A client's connections to the other nodes.
pub(super) struct Forwarder {
    cluster: Arc<Cluster>,
    node: Arc<Node>,
    connections: BTreeMap<i32, Connection>,
}

pub(super) struct Connection {
    stream: Stream,
    opened: Instant,
    buffer: BytesMut,
    /// The database and RESP3 flag last sent with `WEIR.FOR`.
    sent_session: Option<(String, bool)>,
}

/// The outcome of forwarded commands.
#[derive(Debug, Default)]
pub(super) struct ForwardOutcome {
    /// Complete replies to a prefix of the commands.
    pub(super) replies: Vec<Bytes>,
    /// Whether the commands without a reply may have been executed. If false, none was.
    pub(super) is_in_doubt: bool,
    /// Memory charged for `replies`.
    charge: Charge,
}

impl ForwardOutcome {
    /// Fails the commands whose replies do not fit in memory. Reads are forwarded again after the client has received
    /// the earlier replies. The connection stays open, because a client that resent the writes would fail again.
    fn fail_out_of_memory(&mut self, commands: &[&[Bytes]]) {
        let (count, doubt) = match commands[self.replies.len()..].iter().all(is_read_only) {
            true => (self.replies.len().max(1), ""),
            false if self.is_in_doubt => (
                commands.len(),
                "; the data may have been written, so check before retrying",
            ),
            false => (commands.len(), ""),
        };
        self.replies
            .resize(count, format!("-{OUT_OF_MEMORY}{doubt}\r\n").into());
        self.is_in_doubt = false;
    }
}

impl Forwarder {
    pub(super) fn new(cluster: Arc<Cluster>, node: Arc<Node>) -> Self {
        Forwarder {
            cluster,
            node,
            connections: BTreeMap::new(),
        }
    }

    /// Pipelines `commands` to `node` and collects the replies. `session` is the client's database and RESP3 flag.
    pub(super) async fn send(
        &mut self,
        node: i32,
        session: (&str, bool),
        commands: &[&[Bytes]],
        time_limit: Duration,
    ) -> ForwardOutcome {
        let open = self.connections.remove(&node);
        let (open, outcome) = self.send_on_connection(node, open, session, commands, time_limit).await;
        self.connections.extend(open.map(|connection| (node, connection)));
        outcome
    }

    pub(super) fn has_stalled(&self, node: i32, connection: &Connection) -> bool {
        self.cluster.has_stalled_since(node, connection.opened)
    }

    /// Takes the connection to `node` out of the forwarder, so that the caller can wait for a further reply on it.
    pub(super) fn take_connection(&mut self, node: i32) -> Option<Connection> {
        self.connections.remove(&node)
    }

    pub(super) fn return_connection(&mut self, node: i32, connection: Connection) {
        self.connections.insert(node, connection);
    }

    /// Sends commands to all other nodes at the same time, so that a slow one delays no other. A node that fails has no replies.
    pub(super) async fn broadcast(&mut self, database: &str, commands: &[&[Bytes]]) -> Vec<ForwardOutcome> {
        let mut nodes = self.node.peers().connected();
        nodes.retain(|node| *node != self.node.meta().node_id);
        let open: Vec<_> = nodes
            .iter()
            .map(|node| (*node, self.connections.remove(node)))
            .collect();
        let mut requests = Vec::new();
        for (node, open) in open {
            requests.push(self.send_on_connection(node, open, (database, false), commands, BROADCAST_TIMEOUT));
        }
        let mut outcomes = Vec::new();
        for (node, (open, outcome)) in nodes.into_iter().zip(join_all(requests).await) {
            self.connections.extend(open.map(|connection| (node, connection)));
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Sends `commands` on `open` or on a new connection. Returns the connection, if it is reusable, and the outcome. A
    /// frozen node keeps its connections open, so the request is abandoned once the node's heartbeats stop.
    async fn send_on_connection(
        &self,
        node: i32,
        open: Option<Connection>,
        session: (&str, bool),
        commands: &[&[Bytes]],
        time_limit: Duration,
    ) -> (Option<Connection>, ForwardOutcome) {
        let mut outcome = ForwardOutcome::default();
        let silent = async {
            while self.node.is_known_alive(node) {
                sleep(HEARTBEAT_POLL).await;
            }
        };
        let work = async {
            // Writing to a closed or stalled connection would leave the commands in doubt.
            let connection = match open.filter(|it| it.is_alive() && !self.has_stalled(node, it)) {
                Some(connection) => connection,
                None => Connection {
                    stream: self.cluster.reach(node).await.ok()?,
                    opened: Instant::now(),
                    buffer: BytesMut::new(),
                    sent_session: None,
                },
            };
            connection.round_trip(session, commands, &mut outcome).await
        };
        let open = tokio::select! {
            biased;
            () = silent => None,
            open = timeout(time_limit, work) => open.ok().flatten(),
        };
        (open, outcome)
    }
}

impl Connection {
    pub(super) async fn next_reply(&mut self) -> io::Result<Bytes> {
        read_reply(&mut self.stream, &mut self.buffer, |_| true).await
    }

    /// Whether the socket has neither unsolicited data nor EOF pending.
    fn is_alive(&self) -> bool {
        matches!(self.stream.socket().try_read(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Sends `commands` and reads their replies into `outcome`. Returns the connection if every command got a reply.
    async fn round_trip(
        mut self,
        session: (&str, bool),
        commands: &[&[Bytes]],
        outcome: &mut ForwardOutcome,
    ) -> Option<Self> {
        let (database, is_3) = session;
        let mut sent = BytesMut::new();
        let is_current = self
            .sent_session
            .as_ref()
            .is_some_and(|(known, of)| (known.as_str(), *of) == session);
        if !is_current {
            let version = if is_3 { "3" } else { "2" };
            let args = [SET_SESSION_COMMAND, database.as_bytes(), version.as_bytes()].map(Bytes::copy_from_slice);
            encode_command(&args, &mut sent);
        }
        // This can be far more than the client has sent, because each `EVALSHA` has become its script.
        let Ok(_sent) = Charge::of(commands.iter().copied().flatten().map(Bytes::len).sum()) else {
            outcome.fail_out_of_memory(commands);
            return Some(self);
        };
        commands.iter().for_each(|args| encode_command(args, &mut sent));
        outcome.is_in_doubt = true;
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        // Writes and reads concurrently, because the peer stops reading while its replies are unread. Write errors are
        // ignored: the replies show what was executed.
        let writing = async {
            _ = writer.write_all(&sent).await;
            _ = writer.flush().await;
            pending().await
        };
        let reading = async {
            if !is_current {
                read_reply(&mut reader, &mut self.buffer, |_| true).await.ok()?;
                self.sent_session = Some((database.to_owned(), is_3));
            }
            let mut bytes = 0;
            for _ in commands {
                // Charged twice, because the replies are copied into the client's buffer.
                let try_reserve = |buffered: usize| outcome.charge.resize(2 * (bytes + buffered)).is_ok();
                let reply = read_reply(&mut reader, &mut self.buffer, try_reserve).await;
                if reply
                    .as_ref()
                    .is_err_and(|error| error.kind() == io::ErrorKind::OutOfMemory)
                {
                    outcome.fail_out_of_memory(commands);
                }
                let reply = reply.ok()?;
                bytes += reply.len();
                if is_wrong_node_error(&reply) {
                    outcome.is_in_doubt = false;
                    return None;
                }
                outcome.replies.push(reply);
            }
            if bytes > SMALL {
                // An idle connection must not keep the large buffer.
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            outcome.is_in_doubt = false;
            Some(())
        };
        let completed = tokio::select! { biased; never = writing => never, completed = reading => completed };
        completed.map(|()| self)
    }
}

/// Reads the next complete reply. `buffer` may already hold part of it.
async fn read_reply(
    reader: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    try_reserve: impl Fn(usize) -> bool,
) -> io::Result<Bytes> {
    loop {
        if let Some(end) = first_reply_len(buffer) {
            return Ok(buffer.split_to(end).freeze());
        }
        if !try_reserve(buffer.len()) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        buffer.reserve(READ_BYTES);
        if reader.read_buf(buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Whether a command is safe to send again if its outcome is unknown.
pub(super) fn is_read_only(args: &&[Bytes]) -> bool {
    Command::of(args).is_ok_and(|command| command.flags.contains(&"readonly"))
}

pub(super) fn is_wrong_node_error(reply: &[u8]) -> bool {
    (reply.strip_prefix(b"-")).is_some_and(|error| error.starts_with(WRONG_NODE_ERROR.as_bytes()))
}

fn encode_command(args: &[Bytes], out: &mut BytesMut) {
    out.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        out.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        out.extend_from_slice(arg);
        out.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn detects_connection_closed_by_peer() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = Stream::Plain(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (there, _) = listener.accept().await.unwrap();
        let connection = Connection {
            stream,
            opened: Instant::now(),
            buffer: BytesMut::new(),
            sent_session: None,
        };
        assert!(connection.is_alive());
        drop(there);
        connection.stream.socket().readable().await.unwrap();
        assert!(!connection.is_alive());
    }

    #[tokio::test]
    async fn reads_replies_while_still_sending_commands() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection {
            stream: Stream::Plain(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap()),
            opened: Instant::now(),
            buffer: BytesMut::new(),
            sent_session: Some(("0".to_owned(), false)),
        };
        // The peer echoes the commands, which together exceed the socket buffers.
        let (mut reader, mut writer) = listener.accept().await.unwrap().0.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        let (args, mut outcome) = ([Bytes::from(vec![b'x'; 1 << 20])], ForwardOutcome::default());
        let commands = [&args[..]; 100];
        let requests = connection.round_trip(("0", false), &commands, &mut outcome);
        assert!(timeout(Duration::from_secs(60), requests).await.unwrap().is_some());
        assert_eq!(outcome.replies.len(), commands.len());
    }
}
