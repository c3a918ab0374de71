//! The asynchronous side of transactions and share groups: requests between brokers, timeouts, retries and background tasks.
//!
//! Invariant: time, tasks, threads and other nodes are reached only through [`Broker`], and no decision depends on hash order or on an
//! unbiased `select!`. The server implements the trait with tokio and sockets; the simulation runs the same code from a seed.

mod end_offsets;
mod peer_request;
pub mod planted;
pub mod share;
mod sync;
pub mod transaction;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::AppendError;
use kafka_protocol::ResponseError;
use node::{Node, Partition};

pub use end_offsets::measure_lag;
pub use peer_request::PeerRequest;

use crate::coordinator::Coordinators;
use crate::share::{Refused, Rules};

/// The process that this code runs in: its state, settings, clock, executor and network.
pub trait Broker: Send + Sync + Sized + 'static {
    /// A client's connection. A share session ends when its connection is dropped.
    type Connection: Send + Sync;

    /// The partitions and the metadata.
    fn node(&self) -> &Node;

    /// The coordinators of this node.
    fn coordinators(&self) -> &Coordinators;

    /// The share sessions and share-partitions of this node.
    fn share_partitions(&self) -> &share::SharePartitionManager<Self>;

    /// The current settings of a share group.
    fn share_rules(&self, group: &str) -> Rules;

    /// Checks that a topic may receive dead letters, and creates it if the settings say so. By default every topic may.
    fn prepare_dead_letter_topic(self: &Arc<Self>, _topic: &str) -> impl Future<Output = Result<(), Refused>> + Send {
        std::future::ready(Ok(()))
    }

    /// `transaction.partition.verification.enable`.
    fn verifies_partitions(&self) -> bool;

    /// `weir.max.decompressed.batch.bytes`.
    fn max_decompressed_batch_bytes(&self) -> usize;

    /// Appends whatever has to precede a transaction marker in this partition.
    fn prepare_for_marker(&self, partition: &Arc<Partition>) -> Result<(), AppendError>;

    /// Gets an unused producer id from the controller.
    fn new_producer_id(&self) -> impl Future<Output = Result<i64, ResponseError>> + Send;

    /// Sends a request to another node, and returns the response frame without its size, or `None` if the connection fails.
    /// The request may arrive twice, and the future may never complete.
    fn call(&self, node_id: i32, request: &PeerRequest) -> impl Future<Output = Option<Bytes>> + Send;

    /// Like [`Broker::call`], for this node.
    fn call_self(self: &Arc<Self>, request: &PeerRequest) -> impl Future<Output = Option<Bytes>> + Send;

    /// The time on the clock of [`Broker::sleep`].
    fn now(&self) -> Instant;

    /// Completes this long after it is first polled.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static + use<Self>;

    /// Runs a task in the background. The task is not polled within this call.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Runs work that may wait for the disk. Fails, with the reason, if the work panics or the process is stopping.
    fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, String>> + Send;
}

/// The result of `work`, or `None` if `expiry` completes first.
async fn timeout<T>(expiry: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = work => Some(result),
        () = expiry => None,
    }
}
