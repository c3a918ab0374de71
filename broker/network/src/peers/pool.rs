//! Inter-broker Kafka requests and view RPCs, over pooled [client connections](super::client_forwarding).
//!
//! Requests are not pipelined: responses come in order, and one request may depend on the next. An abandoned Kafka
//! connection is reset, so that its request cannot arrive minutes later during the producer's next transaction.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use security::client::Stream;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::sync::Semaphore;

use super::rpc::{MAX_FRAME_BYTES, encode_frame, read_frame};
use super::{Cluster, view_rpc};

/// Per pool. Further Kafka requests wait; further view RPCs use connections that are not kept.
const MAX_CONNECTIONS: usize = 64;
/// No response is much larger than its request.
const MAX_KAFKA_RESPONSE_BYTES: u32 = 64 << 20;

/// A class of requests with its own connection pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Requests to a transaction coordinator, which may wait for markers.
    Coordinator,
    /// Transaction markers.
    Markers,
    /// Requests to a share coordinator.
    Shares,
    /// Ordinary client requests to a partition.
    Partitions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Protocol {
    Kafka(Lane),
    Views,
}

/// The connection pools for all other nodes.
#[derive(Debug, Default)]
pub(super) struct Pools(Mutex<BTreeMap<(i32, Protocol), Arc<Pool>>>);

#[derive(Debug)]
struct Pool {
    permits: Semaphore,
    idle: Mutex<Vec<Connection>>,
}

#[derive(Debug)]
struct Connection {
    stream: BufReader<Stream>,
    opened: Instant,
}

impl Cluster {
    /// Sends a request and returns the response, both without size prefix. The request may be delivered twice.
    pub async fn call_broker(self: &Arc<Self>, node_id: i32, lane: Lane, request: &[u8]) -> io::Result<Bytes> {
        self.call_pooled(node_id, Protocol::Kafka(lane), request).await
    }

    /// Sends a request to another node's view handler. It may arrive twice. The caller sets the timeout.
    pub async fn call_views(self: &Arc<Self>, node: i32, request: &[u8]) -> io::Result<Bytes> {
        self.call_pooled(node, Protocol::Views, request).await
    }

    async fn call_pooled(self: &Arc<Self>, node_id: i32, protocol: Protocol, request: &[u8]) -> io::Result<Bytes> {
        let pool = Arc::clone(self.pools.0.lock().entry((node_id, protocol)).or_insert_with(Pool::new));
        let (_permit, max_bytes) = match protocol {
            Protocol::Kafka(_) => (pool.permits.acquire().await.ok(), MAX_KAFKA_RESPONSE_BYTES),
            Protocol::Views => (None, MAX_FRAME_BYTES),
        };
        let frame = encode_frame(request)?;
        let pooled = pool.idle.lock().pop();
        if let Some(connection) = pooled.filter(|it| !self.has_stalled_since(node_id, it.opened)) {
            match pool.exchange(connection, &frame, max_bytes).await {
                Ok(response) => return Ok(response),
                // If the peer closed this connection, it also closed those that were idle for longer.
                Err(_) => pool.idle.lock().clear(),
            }
        }
        let mut stream = self.reach(node_id).await?;
        let opened = Instant::now();
        match protocol {
            Protocol::Kafka(_) => stream.socket().set_zero_linger()?,
            Protocol::Views => stream.write_u8(view_rpc::MAGIC).await?,
        }
        let stream = BufReader::new(stream);
        pool.exchange(Connection { stream, opened }, &frame, max_bytes).await
    }
}

impl Pools {
    pub(super) fn close_idle(&self, node_id: i32) {
        for (_, pool) in self.0.lock().iter().filter(|((id, _), _)| *id == node_id) {
            pool.idle.lock().clear();
        }
    }
}

impl Pool {
    fn new() -> Arc<Self> {
        Arc::new(Pool {
            permits: Semaphore::new(MAX_CONNECTIONS),
            idle: Mutex::default(),
        })
    }

    async fn exchange(&self, mut connection: Connection, frame: &[u8], max_bytes: u32) -> io::Result<Bytes> {
        connection.stream.write_all(frame).await?;
        connection.stream.flush().await?;
        let response = read_frame(&mut connection.stream, max_bytes).await?;
        let mut idle = self.idle.lock();
        if idle.len() < MAX_CONNECTIONS {
            idle.push(connection);
        }
        Ok(response)
    }
}
