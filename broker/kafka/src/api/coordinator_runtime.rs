//! Runs [`weir_coordinator::service`] on tokio and on the connections between brokers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::AppendError;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use node::metadata::image::ResourceType;
use node::{Node, Partition, RowCheck};
use weir_coordinator::coordinator::Coordinators;
use weir_coordinator::service::share::SharePartitionManager;
use weir_coordinator::service::{Broker, PeerRequest, share, transaction};
use weir_coordinator::share::Rules;
use weir_network::connection::ConnectionInfo;
use weir_network::peers::{Lane, RequestOrigin};

use super::{Api, Context, init_producer_id};

impl Context {
    /// Writes the markers of decided transactions, for as long as it is polled. Only the first call has an effect.
    pub fn carry_out_orders(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        transaction::run_orders(self)
    }

    /// Initializes and deletes the states of share groups, for as long as it is polled. Only the first call has an effect.
    pub fn carry_out_share_orders(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        share::run_orders(self)
    }
}

impl Broker for Context {
    type Connection = ConnectionInfo;

    fn node(&self) -> &Node {
        &self.node
    }

    fn coordinators(&self) -> &Coordinators {
        &self.coordinators
    }

    fn share_partitions(&self) -> &SharePartitionManager<Self> {
        &self.share_partitions
    }

    fn share_rules(&self, group: &str) -> Rules {
        let image = self.node.image();
        let overrides = image.overrides(ResourceType::Group, group);
        self.config.load().shares.rules.with(overrides)
    }

    async fn prepare_dead_letter_topic(self: &Arc<Self>, topic: &str) -> Result<(), weir_coordinator::share::Refused> {
        super::dead_letter_topic::ensure_topic(self, topic).await
    }

    fn verifies_partitions(&self) -> bool {
        self.config.load().transactions.verifies_partitions
    }

    fn max_decompressed_batch_bytes(&self) -> usize {
        self.config.load().node.log.max_decompressed_batch_bytes
    }

    /// Makes a table skip the offsets that it would otherwise reuse. The marker may be the first batch of a table that
    /// was recreated or recovered while its transaction was open.
    fn prepare_for_marker(&self, partition: &Arc<Partition>) -> Result<(), AppendError> {
        match partition.settings().row_check {
            RowCheck::None => Ok(()),
            _ => tables::skip_reused_offsets(&self.node, partition),
        }
    }

    async fn new_producer_id(&self) -> Result<i64, ResponseError> {
        init_producer_id::allocate_id_for_coordinator(self).await
    }

    async fn call(&self, node_id: i32, request: &PeerRequest) -> Option<Bytes> {
        let lane = match request.key {
            ApiKey::AddPartitionsToTxn => Lane::Coordinator,
            ApiKey::WriteTxnMarkers => Lane::Markers,
            ApiKey::Produce | ApiKey::ListOffsets => Lane::Partitions,
            _ => Lane::Shares,
        };
        let response = self.cluster.as_ref()?.call_broker(node_id, lane, &request.frame).await;
        let log = |error: &_| tracing::debug!(node_id, %error, "request to another broker failed");
        response.inspect_err(log).ok()
    }

    async fn call_self(self: &Arc<Self>, request: &PeerRequest) -> Option<Bytes> {
        let api = Api::new(self.clone());
        let response = api
            .handle_forwarded(&RequestOrigin::default(), request.frame.clone())
            .await;
        Some(response.ok()?.slice(size_of::<i32>()..))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static + use<> {
        async move { tokio::time::sleep(duration).await }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        weir_network::server::Workers::spawn_here(task);
    }

    async fn run_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
        let result = tokio::task::spawn_blocking(work).await;
        result.map_err(|error| error.to_string())
    }
}
