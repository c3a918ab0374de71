//! Forwards commands to other nodes of the cluster, over the Redis protocol.
//!
//! Six commands are internal. `WEIR.PART` runs a command on some partitions, and `WEIR.BLOCK` queues a blocked client.
//! `WEIR.PUBLISH` delivers a message. `WEIR.FOR` sets the database and protocol version of the forwarded
//! commands that follow. `WEIR.OFFSET` returns the state of a key that a client is about to watch, and `WEIR.AT` passes on the watched
//! state. A node that cannot serve a command replies with [`ELSEWHERE`] without executing it and closes the connection, so no later
//! command is executed either.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::join_all;
use node::Node;
use redis_commands::memory::{Charge, OUT_OF_MEMORY, SMALL};
use security::client::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use weir_network::peers::Cluster;

use super::commands::Command;
use super::rows::Halt;

/// Says whose commands follow.
pub(super) const FOR: &[u8] = b"WEIR.FOR";
/// Asks which [state](super::watched::KeyState) a key has.
pub(super) const OFFSET: &[u8] = b"WEIR.OFFSET";
/// Says which state of a key was watched.
pub(super) const AT: &[u8] = b"WEIR.AT";
/// Runs `SCAN`, `KEYS` or `DBSIZE` on a set of partitions. Needs level 2 of `weir.version`.
pub(super) const PART: &[u8] = b"WEIR.PART";
/// Runs a blocking command with a timeout in milliseconds, and waits if necessary. Needs level 2 of `weir.version`.
pub(super) const BLOCK: &[u8] = b"WEIR.BLOCK";
/// Has a message sent to those that listen on that node.
pub(super) const PUBLISH: &[u8] = b"WEIR.PUBLISH";
/// Begins the answer of a node that another one is to be asked in place of.
pub(super) const ELSEWHERE: &str = "ELSEWHERE";
/// Room for one read.
const READ_BYTES: usize = 64 << 10;
/// Between two checks whether a node that has not answered yet still sends heartbeats.
const HEARTBEAT_POLL: Duration = Duration::from_millis(100);

/// A client's connections to the other nodes.
pub(super) struct Forwarder {
    cluster: Arc<Cluster>,
    node: Arc<Node>,
    open: BTreeMap<i32, Connection>,
}

pub(super) struct Connection {
    stream: Stream,
    read: BytesMut,
    /// The database and the version that were said last.
    said: Option<(String, bool)>,
}

/// The outcome of forwarded commands.
#[derive(Debug, Default)]
pub(super) struct ForwardOutcome {
    /// The answers to the first ones, each whole.
    pub(super) answers: Vec<Bytes>,
    /// The others may have been done. Else none of them was.
    pub(super) is_in_doubt: bool,
    /// The memory of the answers.
    charge: Charge,
}

impl ForwardOutcome {
    /// Gives up the commands whose answers do not fit into memory. Reads are forwarded again after the client has the earlier answers.
    fn out_of_memory(&mut self, commands: &[&[Bytes]]) {
        let only_reads = |words: &&[Bytes]| Command::of(words).is_ok_and(|command| command.flags.contains(&"readonly"));
        let (count, doubt) = match commands[self.answers.len()..].iter().all(only_reads) {
            true => (self.answers.len().max(1), ""),
            false if self.is_in_doubt => (
                commands.len(),
                "; the data may have been written, so check before retrying",
            ),
            false => (commands.len(), ""),
        };
        self.answers
            .resize(count, format!("-{OUT_OF_MEMORY}{doubt}\r\n").into());
        self.is_in_doubt = false;
    }
}

impl Forwarder {
    pub(super) fn new(cluster: Arc<Cluster>, node: Arc<Node>) -> Self {
        Forwarder {
            cluster,
            node,
            open: BTreeMap::new(),
        }
    }

    /// Has another node do some commands, one after the other, each as it is sent.
    pub(super) async fn ask(
        &mut self,
        node: i32,
        whose: (&str, bool),
        commands: &[&[Bytes]],
        within: Duration,
    ) -> ForwardOutcome {
        let open = self.open.remove(&node);
        let (open, asked) = self.ask_over(node, open, whose, commands, within).await;
        self.open.extend(open.map(|connection| (node, connection)));
        asked
    }

    /// Takes the connection to a node, on which a further reply is expected.
    pub(super) fn take(&mut self, node: i32) -> Option<Connection> {
        self.open.remove(&node)
    }

    pub(super) fn put_back(&mut self, node: i32, connection: Connection) {
        self.open.insert(node, connection);
    }

    /// Sends commands to all other nodes at the same time, so that a slow one delays no other.
    pub(super) async fn broadcast(&mut self, database: &str, commands: &[&[Bytes]], within: Duration) {
        let mut nodes = self.node.peers().connected();
        nodes.retain(|node| *node != self.node.meta().node_id);
        let open: Vec<_> = nodes.iter().map(|node| (*node, self.open.remove(node))).collect();
        let mut asking = Vec::new();
        for (node, open) in open {
            asking.push(self.ask_over(node, open, (database, false), commands, within));
        }
        for (node, (open, _)) in nodes.into_iter().zip(join_all(asking).await) {
            self.open.extend(open.map(|connection| (node, connection)));
        }
    }

    /// Returns the connection if it can be used again. A frozen node keeps its connections open: once its heartbeats stop, nothing is
    /// sent to it and no answer is awaited.
    async fn ask_over(
        &self,
        node: i32,
        open: Option<Connection>,
        whose: (&str, bool),
        commands: &[&[Bytes]],
        within: Duration,
    ) -> (Option<Connection>, ForwardOutcome) {
        let mut asked = ForwardOutcome::default();
        let silent = async {
            while self.node.is_known_to_run(node) {
                sleep(HEARTBEAT_POLL).await;
            }
        };
        let work = async {
            // One that the other node has closed would leave it open whether the commands were done.
            let connection = match open.filter(Connection::is_alive) {
                Some(connection) => connection,
                None => Connection {
                    stream: self.cluster.reach(node).await.ok()?,
                    read: BytesMut::new(),
                    said: None,
                },
            };
            connection.ask(whose, commands, &mut asked).await
        };
        let open = tokio::select! {
            biased;
            () = silent => None,
            open = timeout(within, work) => open.ok().flatten(),
        };
        (open, asked)
    }
}

impl Connection {
    pub(super) async fn next_reply(&mut self) -> io::Result<Bytes> {
        next(&mut self.stream, &mut self.read, |_| true).await
    }

    /// Whether nothing has arrived that nobody has asked for, such as its end.
    fn is_alive(&self) -> bool {
        matches!(self.stream.socket().try_read(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
    }

    /// The connection stays where all was answered.
    async fn ask(mut self, whose: (&str, bool), commands: &[&[Bytes]], asked: &mut ForwardOutcome) -> Option<Self> {
        let (database, is_3) = whose;
        let mut sent = BytesMut::new();
        let is_said = self
            .said
            .as_ref()
            .is_some_and(|(known, of)| (known.as_str(), *of) == whose);
        if !is_said {
            let version = if is_3 { "3" } else { "2" };
            let words = [FOR, database.as_bytes(), version.as_bytes()].map(Bytes::copy_from_slice);
            write(&words, &mut sent);
        }
        // This can be far more than the client has sent, because each `EVALSHA` has become its script.
        let Ok(_sent) = Charge::of(commands.iter().copied().flatten().map(Bytes::len).sum()) else {
            asked.out_of_memory(commands);
            return Some(self);
        };
        commands.iter().for_each(|words| write(words, &mut sent));
        asked.is_in_doubt = true;
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        // At the same time: the other node reads no more while its answers are not taken. Where it has gone, they say what was done.
        let writing = async {
            _ = writer.write_all(&sent).await;
            _ = writer.flush().await;
            pending().await
        };
        let reading = async {
            if !is_said {
                next(&mut reader, &mut self.read, |_| true).await.ok()?;
                self.said = Some((database.to_owned(), is_3));
            }
            let mut bytes = 0;
            for _ in commands {
                // The answers are copied once more for the client.
                let has_room = |buffered: usize| asked.charge.resize(2 * (bytes + buffered)).is_ok();
                let answer = next(&mut reader, &mut self.read, has_room).await;
                if answer
                    .as_ref()
                    .is_err_and(|error| error.kind() == io::ErrorKind::OutOfMemory)
                {
                    asked.out_of_memory(commands);
                }
                let answer = answer.ok()?;
                bytes += answer.len();
                if is_elsewhere(&answer) {
                    asked.is_in_doubt = false;
                    return None;
                }
                asked.answers.push(answer);
            }
            if bytes > SMALL {
                // An idle connection must not keep the large buffer.
                self.read = BytesMut::from(&self.read[..]);
            }
            asked.is_in_doubt = false;
            Some(())
        };
        let answered = tokio::select! { biased; never = writing => never, answered = reading => answered };
        answered.map(|()| self)
    }
}

/// The next answer, of which `read` may have a part.
async fn next(
    reader: &mut (impl AsyncRead + Unpin),
    read: &mut BytesMut,
    has_room: impl Fn(usize) -> bool,
) -> io::Result<Bytes> {
    loop {
        if let Some(end) = end_of_first(read) {
            return Ok(read.split_to(end).freeze());
        }
        if !has_room(read.len()) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        read.reserve(READ_BYTES);
        if reader.read_buf(read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

pub(super) fn is_elsewhere(answer: &[u8]) -> bool {
    (answer.strip_prefix(b"-")).is_some_and(|error| error.starts_with(ELSEWHERE.as_bytes()))
}

/// The error that an answer is, if it is one.
pub(super) fn error_in(answer: &[u8]) -> Option<Halt> {
    let error = answer.strip_prefix(b"-")?.trim_ascii_end();
    Some(Halt::Error(String::from_utf8_lossy(error).into_owned().into()))
}

/// The elements of an answer that is an array of so many.
pub(super) fn elements(answer: &[u8], count: usize) -> Option<Vec<&[u8]>> {
    let mut rest = answer.strip_prefix(format!("*{count}\r\n").as_bytes())?;
    (0..count).map(|_| rest.split_off(..end_of_first(rest)?)).collect()
}

fn write(words: &[Bytes], out: &mut BytesMut) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// Where the first answer ends, once it is whole.
fn end_of_first(mut bytes: &[u8]) -> Option<usize> {
    let all = bytes.len();
    let mut missing = 1_u64;
    while missing > 0 {
        let line = bytes.windows(2).position(|end| end == b"\r\n")?;
        let (kind, number) = (*bytes.first()?, str::from_utf8(bytes.get(1..line)?).ok());
        let count = || {
            number
                .and_then(|number| number.parse::<i64>().ok())
                .unwrap_or(0)
                .max(-1)
        };
        bytes.advance(line + 2);
        missing -= 1;
        match kind {
            b'$' | b'=' | b'!' if count() >= 0 => {
                let length = usize::try_from(count()).ok()?.checked_add(2)?;
                bytes = bytes.get(length..)?;
            }
            b'*' | b'~' | b'>' => missing += count().max(0) as u64,
            b'%' => missing += 2 * count().max(0) as u64,
            _ => {}
        }
    }
    Some(all - bytes.len())
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_connection_is_not_used_again_once_the_other_side_has_closed_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = Stream::Plain(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (there, _) = listener.accept().await.unwrap();
        let connection = Connection {
            stream,
            read: BytesMut::new(),
            said: None,
        };
        assert!(connection.is_alive());
        drop(there);
        connection.stream.socket().readable().await.unwrap();
        assert!(!connection.is_alive());
    }

    #[tokio::test]
    async fn answers_are_taken_while_commands_are_still_being_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection {
            stream: Stream::Plain(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap()),
            read: BytesMut::new(),
            said: Some(("0".to_owned(), false)),
        };
        // Each command is its own answer, and together they are more than sockets hold.
        let (mut reader, mut writer) = listener.accept().await.unwrap().0.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        let (words, mut asked) = ([Bytes::from(vec![b'x'; 1 << 20])], ForwardOutcome::default());
        let commands = [&words[..]; 100];
        let asking = connection.ask(("0", false), &commands, &mut asked);
        assert!(timeout(Duration::from_secs(60), asking).await.unwrap().is_some());
        assert_eq!(asked.answers.len(), commands.len());
    }

    #[test]
    fn an_answer_ends_where_its_last_part_does() {
        let answers = [
            &b"+OK\r\n"[..],
            b"-ERR no\r\n",
            b":41\r\n",
            b"_\r\n",
            b"$-1\r\n",
            b"$0\r\n\r\n",
            b"$5\r\na\r\nbc\r\n",
            b"*-1\r\n",
            b"*0\r\n",
            b"*3\r\n$1\r\na\r\n*2\r\n:1\r\n$-1\r\n+x\r\n",
            b"%1\r\n+server\r\n$5\r\nredis\r\n",
        ];
        for answer in answers {
            let with_next = [answer, b"+next\r\n"].concat();
            assert_eq!(
                end_of_first(&with_next),
                Some(answer.len()),
                "{}",
                answer.escape_ascii()
            );
            for cut in 0..answer.len() {
                assert_eq!(end_of_first(&answer[..cut]), None, "{}", answer[..cut].escape_ascii());
            }
        }
    }
}
