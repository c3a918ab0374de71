//! Inter-broker Kafka requests, over pooled [client connections](super::client_forwarding).
//!
//! Requests are not pipelined: responses come in order, and one request may depend on the next. An abandoned connection
//! is reset, so that its request cannot arrive minutes later during the producer's next transaction.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use security::client::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Semaphore;

use super::Cluster;

/// Per node and [`Lane`]; further requests wait.
const MAX_CONNECTIONS: usize = 64;
/// No response is much larger than its request.
const MAX_RESPONSE_BYTES: u32 = 64 << 20;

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

/// The connection pools for all other nodes.
#[derive(Debug, Default)]
pub(super) struct BrokerPools(Mutex<BTreeMap<(i32, Lane), Arc<Pool>>>);

#[derive(Debug)]
struct Pool {
    permits: Semaphore,
    idle: Mutex<Vec<BufReader<Stream>>>,
}

impl Cluster {
    /// Sends a request and returns the response, both without size prefix. The request may be delivered twice.
    pub async fn ask_broker(self: &Arc<Self>, node_id: i32, lane: Lane, request: &[u8]) -> io::Result<Bytes> {
        let new_pool = || {
            Arc::new(Pool {
                permits: Semaphore::new(MAX_CONNECTIONS),
                idle: Mutex::default(),
            })
        };
        let pool = self
            .brokers
            .0
            .lock()
            .entry((node_id, lane))
            .or_insert_with(new_pool)
            .clone();
        let _permit = pool.permits.acquire().await.map_err(io::Error::other)?;
        let frame = [&(request.len() as u32).to_be_bytes()[..], request].concat();
        let pooled = pool.idle.lock().pop();
        if let Some(stream) = pooled {
            match pool.exchange(stream, &frame).await {
                Ok(response) => return Ok(response),
                // If the peer closed this connection, it also closed those that were idle for longer.
                Err(_) => pool.idle.lock().clear(),
            }
        }
        let stream = self.reach(node_id).await?;
        stream.socket().set_zero_linger()?;
        pool.exchange(BufReader::new(stream), &frame).await
    }
}

impl BrokerPools {
    pub(super) fn close_idle(&self, node_id: i32) {
        for (_, pool) in self.0.lock().iter().filter(|((id, _), _)| *id == node_id) {
            pool.idle.lock().clear();
        }
    }
}

impl Pool {
    async fn exchange(&self, mut stream: BufReader<Stream>, frame: &[u8]) -> io::Result<Bytes> {
        stream.write_all(frame).await?;
        stream.flush().await?;
        let size = stream.read_u32().await?;
        if size > MAX_RESPONSE_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "response too large"));
        }
        let mut response = vec![0; size as usize];
        stream.read_exact(&mut response).await?;
        self.idle.lock().push(stream);
        Ok(response.into())
    }
}
