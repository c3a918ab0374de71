//! Kafka's requests from one broker to another, on connections for [clients](super::client_forwarding) that are kept.
//!
//! A connection has one request at a time, for answers come in the order of the requests, and one may wait for what the next brings.
//! One that is given up is reset: its request must not arrive minutes later, when the same producer has another transaction.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use security::client::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Semaphore;

use super::Cluster;

/// So many requests of a lane are under way to one node; others wait.
const MAX_CONNECTIONS: usize = 64;
/// The longest answer. None is much longer than its request.
const MAX_ANSWER_BYTES: u32 = 64 << 20;

/// Requests that do not take each other's connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// To a transaction's coordinator, which may wait for markers.
    Coordinator,
    /// Markers.
    Markers,
    /// To a share coordinator.
    Shares,
    /// What a client would ask of a partition.
    Partitions,
}

/// The connections to all other nodes.
#[derive(Debug, Default)]
pub(super) struct Brokers(Mutex<BTreeMap<(i32, Lane), Arc<Pool>>>);

#[derive(Debug)]
struct Pool {
    places: Semaphore,
    idle: Mutex<Vec<BufReader<Stream>>>,
}

impl Cluster {
    /// Sends a request and reads its answer, both without their size. It may arrive twice.
    pub async fn ask_broker(self: &Arc<Self>, node_id: i32, lane: Lane, request: &[u8]) -> io::Result<Bytes> {
        let new_pool = || {
            Arc::new(Pool {
                places: Semaphore::new(MAX_CONNECTIONS),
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
        let _place = pool.places.acquire().await.map_err(io::Error::other)?;
        let frame = [&(request.len() as u32).to_be_bytes()[..], request].concat();
        let kept = pool.idle.lock().pop();
        if let Some(stream) = kept {
            match pool.exchange(stream, &frame).await {
                Ok(answer) => return Ok(answer),
                // The other node has closed it, and so those that were idle for longer.
                Err(_) => pool.idle.lock().clear(),
            }
        }
        let stream = self.reach(node_id).await?;
        stream.socket().set_zero_linger()?;
        pool.exchange(BufReader::new(stream), &frame).await
    }
}

impl Brokers {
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
        if size > MAX_ANSWER_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "response too large"));
        }
        let mut answer = vec![0; size as usize];
        stream.read_exact(&mut answer).await?;
        self.idle.lock().push(stream);
        Ok(answer.into())
    }
}
