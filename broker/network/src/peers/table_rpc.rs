//! RPC between the tables of two nodes: concurrent requests on one connection, with responses in any order.
//!
//! It is a connection for [clients](super::client_forwarding) that begins with [`GREETING`], as none of theirs does. Then, both ways:
//!
//! ```text
//! number of the question u64 | length u32 | bytes
//! ```
//!
//! All of it runs on a thread of its own, which may wait for the disk.

use std::collections::{BTreeMap, HashMap};
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::thread::Builder;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use security::client::Stream;
use tables::{Network, RpcError, Tables, Task};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::{Cluster, Session};

const LOG_TARGET: &str = "broker::peers::between_tables";

/// The first byte of such a connection.
pub(super) const GREETING: u8 = 0xF1;
/// The most bytes of a question or an answer.
const MAX_BYTES: usize = 1 << 30;
/// So many questions wait for one node's answers at most, and so many of all nodes are answered at once.
const MAX_OPEN: u32 = 1 << 16;
/// So long a node that stops goes on with what it was asked.
const DRAINED_WITHIN: Duration = Duration::from_secs(2);
/// So often the thread looks whether the node has stopped.
const ENDING_EACH: Duration = Duration::from_millis(200);

type Frame = (u64, Bytes);
type PendingRequest = (Bytes, oneshot::Sender<Result<Bytes, RpcError>>);

/// This node's end of the table RPC connections.
pub(super) struct TableRpc {
    cluster: Arc<Cluster>,
    runtime: Handle,
    /// What is to be asked of each node.
    queues: Mutex<BTreeMap<i32, mpsc::Sender<PendingRequest>>>,
    answering: Arc<Semaphore>,
}

impl Cluster {
    /// Has these tables work with those of the other nodes. To be called once this node is registered.
    pub fn join_tables(self: &Arc<Self>, tables: &Arc<Tables>) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let between = Arc::new(TableRpc {
            cluster: self.clone(),
            runtime: runtime.handle().clone(),
            queues: Mutex::default(),
            answering: Arc::new(Semaphore::new(MAX_OPEN as usize)),
        });
        let cluster = self.clone();
        Builder::new().name("weir-tables".to_owned()).spawn(move || {
            runtime.block_on(async {
                while !cluster.is_ending() {
                    sleep(ENDING_EACH).await;
                }
            });
        })?;
        tables.join(between.clone());
        _ = self.served.between.set(between);
        Ok(())
    }

    /// How long the thread for table RPCs and commits has been working or waiting for the disk, since the start.
    pub fn table_thread_busy(&self) -> Duration {
        let busy = |rpc: &Arc<TableRpc>| rpc.runtime.metrics().worker_total_busy_duration(0);
        self.served.between.get().map(busy).unwrap_or_default()
    }

    /// Answers what the tables of other nodes have asked: their clients would not learn what has become of their transactions.
    pub async fn drain_tables(&self) {
        if let Some(between) = self.served.between.get() {
            _ = timeout(DRAINED_WITHIN, between.answering.acquire_many(MAX_OPEN)).await;
        }
    }
}

impl TableRpc {
    /// Answers all that comes on a connection, whose greeting is still to be read.
    pub(super) fn serve(&self, socket: std::net::TcpStream, session: Option<Session>, tables: Arc<Tables>) {
        let answering = self.answering.clone();
        self.runtime.spawn(async move {
            let answered = async {
                socket.set_nonblocking(true)?;
                let socket = TcpStream::from_std(socket)?;
                match session {
                    Some(session) => answer_all(session.over(Stream::below(socket)).await?, tables, answering).await,
                    None => answer_all(socket, tables, answering).await,
                }
            };
            if let Err(error) = answered.await {
                tracing::debug!(target: LOG_TARGET, %error, "table RPC connection closed");
            }
        });
    }
}

impl Network for TableRpc {
    fn ask(&self, node: i32, question: Bytes) -> Task<Result<Bytes, RpcError>> {
        let mut queues = self.queues.lock();
        let queue = queues.entry(node).or_insert_with(|| {
            let (queue, asked) = mpsc::channel(MAX_OPEN as usize);
            self.runtime.spawn(keep_asking(self.cluster.clone(), node, asked));
            queue
        });
        let (tell, told) = oneshot::channel();
        let queued = queue.try_send((question, tell)).map_err(|_| RpcError::NotAsked);
        Box::pin(async move {
            queued?;
            told.await.unwrap_or(Err(RpcError::NotAnswered))
        })
    }

    fn pause(&self, ms: u64) -> Task {
        // As a task: a timer must not be polled once its runtime is gone.
        let over = self
            .runtime
            .spawn(async move { sleep(Duration::from_millis(ms)).await });
        Box::pin(async move {
            if over.await.is_err() {
                pending().await
            }
        })
    }

    fn spawn(&self, work: Task) {
        self.runtime.spawn(work);
    }
}

async fn answer_all(
    stream: impl AsyncRead + AsyncWrite,
    tables: Arc<Tables>,
    answering: Arc<Semaphore>,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let (mut reader, mut writer) = (BufReader::new(reader), BufWriter::new(writer));
    reader.read_u8().await?;
    // Each answer keeps its place among those that are given at once until it is sent.
    let (answered, mut answers) = mpsc::unbounded_channel();
    let reading = async {
        loop {
            let (number, question) = read(&mut reader).await?;
            let place = answering.clone().acquire_owned().await.map_err(io::Error::other)?;
            let (tables, answered) = (tables.clone(), answered.clone());
            tokio::spawn(async move { _ = answered.send(((number, tables.answer(question).await), place)) });
        }
    };
    let writing = async {
        while let Some((answer, _place)) = answers.recv().await {
            write(&mut writer, answer).await?;
            if answers.is_empty() {
                writer.flush().await?;
            }
        }
        Ok(())
    };
    tokio::select! { ended = reading => ended, ended = writing => ended }
}

/// Connects to a node whenever there is a question for it and no connection.
async fn keep_asking(cluster: Arc<Cluster>, node: i32, mut asked: mpsc::Receiver<PendingRequest>) {
    while let Some(first) = asked.recv().await {
        let ended = match cluster.reach(node).await {
            Ok(stream) => tokio::select! {
                ended = ask_all(stream, first, &mut asked) => ended,
                error = cluster.stalled(node) => Err(error),
            },
            Err(error) => {
                let waiting = std::iter::from_fn(|| asked.try_recv().ok()).chain([first]);
                waiting.for_each(|(_, tell)| _ = tell.send(Err(RpcError::NotAsked)));
                Err(error)
            }
        };
        if let Err(error) = ended {
            tracing::debug!(target: LOG_TARGET, node, %error, "cannot send a table RPC to another node");
        }
    }
}

async fn ask_all(stream: Stream, first: PendingRequest, asked: &mut mpsc::Receiver<PendingRequest>) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let (mut reader, mut writer) = (BufReader::new(reader), BufWriter::new(writer));
    let open = Mutex::new(HashMap::new());
    let writing = async {
        writer.write_u8(GREETING).await?;
        let (mut next, mut number) = (Some(first), 0);
        while let Some((question, tell)) = next {
            if tell.is_closed() || open.lock().len() >= MAX_OPEN as usize {
                _ = tell.send(Err(RpcError::NotAsked));
            } else {
                number += 1;
                open.lock().insert(number, tell);
                write(&mut writer, (number, question)).await?;
            }
            if asked.is_empty() {
                writer.flush().await?;
            }
            next = asked.recv().await;
        }
        Ok(())
    };
    let reading = async {
        loop {
            let (number, answer) = read(&mut reader).await?;
            if let Some(tell) = open.lock().remove(&number) {
                _ = tell.send(Ok(answer));
            }
        }
    };
    // Nothing is sent on a connection that is known to have ended.
    tokio::select! { biased; ended = reading => ended, ended = writing => ended }
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), (number, bytes): Frame) -> io::Result<()> {
    check_length(bytes.len())?;
    writer.write_u64(number).await?;
    writer.write_u32(bytes.len() as u32).await?;
    writer.write_all(&bytes).await
}

async fn read(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
    let (number, length) = (reader.read_u64().await?, reader.read_u32().await?);
    check_length(length as usize)?;
    // It grows with what arrives, not with what is claimed.
    let mut bytes = Vec::new();
    match reader.take(length.into()).read_to_end(&mut bytes).await? == length as usize {
        true => Ok((number, bytes.into())),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn check_length(length: usize) -> io::Result<()> {
    match length <= MAX_BYTES {
        true => Ok(()),
        false => Err(io::Error::new(io::ErrorKind::InvalidData, "frame too large")),
    }
}
