//! RPC between the tables of two nodes: concurrent requests on one connection, with responses in any order.
//!
//! It uses a [client connection](super::client_forwarding) that starts with [`MAGIC`], which no client protocol does.
//! Frames in both directions:
//!
//! ```text
//! request id u64 | length u32 | payload
//! ```
//!
//! Table RPC runs on a dedicated thread, which may block on the disk.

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
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::rpc::{MAX_FRAME_BYTES, accept, check_length, read_frame};
use super::{Cluster, Session};

/// The first byte of a table RPC connection.
pub(super) const MAGIC: u8 = 0xF1;
/// Limits outgoing requests per peer, and incoming requests in total.
const MAX_IN_FLIGHT: u32 = 1 << 16;
/// How long shutdown waits for incoming requests to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(200);

type Frame = (u64, Bytes);
type PendingRequest = (Bytes, oneshot::Sender<Result<Bytes, RpcError>>);

/// This node's end of the table RPC connections.
pub(super) struct TableRpc {
    cluster: Arc<Cluster>,
    runtime: Handle,
    /// Outgoing requests by node id.
    queues: Mutex<BTreeMap<i32, mpsc::Sender<PendingRequest>>>,
    permits: Arc<Semaphore>,
}

impl Cluster {
    /// Connects `tables` to those of the other nodes. Call it after this node has registered.
    pub fn join_tables(self: &Arc<Self>, tables: &Arc<Tables>) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
            .build()?;
        let rpc = Arc::new(TableRpc {
            cluster: self.clone(),
            runtime: runtime.handle().clone(),
            queues: Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize)),
        });
        let cluster = self.clone();
        Builder::new().name("weir-tables".to_owned()).spawn(move || {
            runtime.block_on(async {
                while !cluster.is_stopping() {
                    sleep(STOP_POLL_INTERVAL).await;
                }
            });
        })?;
        tables.join(rpc.clone());
        _ = self.services.table_rpc.set(rpc);
        Ok(())
    }

    /// Total time that the thread for table RPCs and commits has spent working or waiting for the disk.
    pub fn table_thread_busy(&self) -> Duration {
        let busy = |rpc: &Arc<TableRpc>| rpc.runtime.metrics().worker_total_busy_duration(0);
        self.services.table_rpc.get().map(busy).unwrap_or_default()
    }

    /// Waits for incoming table RPCs to finish, so that their clients learn the outcome of their transactions.
    pub async fn drain_tables(&self) {
        if let Some(rpc) = self.services.table_rpc.get() {
            _ = timeout(DRAIN_TIMEOUT, rpc.permits.acquire_many(MAX_IN_FLIGHT)).await;
        }
    }
}

impl TableRpc {
    /// Serves a connection whose [`MAGIC`] byte is still unread.
    pub(super) fn serve(&self, socket: std::net::TcpStream, session: Option<Session>, tables: Arc<Tables>) {
        let permits = self.permits.clone();
        self.runtime.spawn(async move {
            let served = async { serve_requests(accept(socket, session).await?, tables, permits).await };
            if let Err(error) = served.await {
                tracing::debug!(%error, "table RPC connection closed");
            }
        });
    }
}

impl Network for TableRpc {
    fn request(&self, node: i32, request: Bytes) -> Task<Result<Bytes, RpcError>> {
        let mut queues = self.queues.lock();
        let queue = queues.entry(node).or_insert_with(|| {
            let (queue, queued) = mpsc::channel(MAX_IN_FLIGHT as usize);
            self.runtime.spawn(run_client(self.cluster.clone(), node, queued));
            queue
        });
        let (reply, response) = oneshot::channel();
        let queued = queue.try_send((request, reply)).map_err(|_| RpcError::NotDelivered);
        Box::pin(async move {
            queued?;
            response.await.unwrap_or(Err(RpcError::NotAnswered))
        })
    }

    fn pause(&self, ms: u64) -> Task {
        // Sleep in a spawned task, because a timer must not be polled after its runtime has shut down.
        let timer = self
            .runtime
            .spawn(async move { sleep(Duration::from_millis(ms)).await });
        Box::pin(async move {
            if timer.await.is_err() {
                pending().await
            }
        })
    }

    fn spawn(&self, work: Task) {
        self.runtime.spawn(work);
    }
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite,
    tables: Arc<Tables>,
    permits: Arc<Semaphore>,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let (mut reader, mut writer) = (BufReader::new(reader), BufWriter::new(writer));
    // A response holds its permit until it is written.
    let (sender, mut responses) = mpsc::unbounded_channel();
    let reading = async {
        loop {
            let (id, request) = read(&mut reader).await?;
            let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
            let (tables, sender) = (tables.clone(), sender.clone());
            tokio::spawn(async move { _ = sender.send(((id, tables.answer(request).await), permit)) });
        }
    };
    let writing = async {
        while let Some((response, _permit)) = responses.recv().await {
            write(&mut writer, response).await?;
            if responses.is_empty() {
                writer.flush().await?;
            }
        }
        Ok(())
    };
    tokio::select! { ended = reading => ended, ended = writing => ended }
}

/// Sends the requests queued for a node, connecting on demand.
async fn run_client(cluster: Arc<Cluster>, node: i32, mut queued: mpsc::Receiver<PendingRequest>) {
    while let Some(first) = queued.recv().await {
        let ended = match cluster.reach(node).await {
            Ok(stream) => tokio::select! {
                ended = send_requests(stream, first, &mut queued) => ended,
                error = cluster.wait_for_stall(node) => Err(error),
            },
            Err(error) => {
                let waiting = std::iter::from_fn(|| queued.try_recv().ok()).chain([first]);
                waiting.for_each(|(_, reply)| _ = reply.send(Err(RpcError::NotDelivered)));
                Err(error)
            }
        };
        if let Err(error) = ended {
            tracing::debug!(node, %error, "cannot send a table RPC to another node");
        }
    }
}

async fn send_requests(
    stream: Stream,
    first: PendingRequest,
    queued: &mut mpsc::Receiver<PendingRequest>,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let (mut reader, mut writer) = (BufReader::new(reader), BufWriter::new(writer));
    let in_flight = Mutex::new(HashMap::new());
    let writing = async {
        writer.write_u8(MAGIC).await?;
        let (mut next, mut id) = (Some(first), 0);
        while let Some((request, reply)) = next {
            if reply.is_closed() || in_flight.lock().len() >= MAX_IN_FLIGHT as usize {
                _ = reply.send(Err(RpcError::NotDelivered));
            } else {
                id += 1;
                in_flight.lock().insert(id, reply);
                write(&mut writer, (id, request)).await?;
            }
            if queued.is_empty() {
                writer.flush().await?;
            }
            next = queued.recv().await;
        }
        Ok(())
    };
    let reading = async {
        loop {
            let (id, response) = read(&mut reader).await?;
            if let Some(reply) = in_flight.lock().remove(&id) {
                _ = reply.send(Ok(response));
            }
        }
    };
    // Poll the reader first, so that nothing is sent on a connection known to be closed.
    tokio::select! { biased; ended = reading => ended, ended = writing => ended }
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), (id, bytes): Frame) -> io::Result<()> {
    let length = check_length(bytes.len(), MAX_FRAME_BYTES)?;
    writer.write_u64(id).await?;
    writer.write_u32(length).await?;
    writer.write_all(&bytes).await
}

async fn read(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
    Ok((reader.read_u64().await?, read_frame(reader, MAX_FRAME_BYTES).await?))
}
