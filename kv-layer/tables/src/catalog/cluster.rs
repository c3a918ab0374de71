//! Connects the catalog to the tables of other nodes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use model::{Error, Result, Values};
use node::Partition;
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;
use parking_lot::Mutex;

use super::{Definition, TableSpec, Tables};
use crate::rpc::{Request, Response};
use crate::runtime::Task;
use crate::table::{Catalog, Cluster, Network, OpeningTable, Participant, not_running_error};

impl Tables {
    /// Connects to the tables of other nodes. Call it once: after the node has caught up with the metadata since its
    /// start, and before the catalog is notified of topics.
    pub fn join(self: &Arc<Self>, network: Arc<dyn Network>) {
        let cluster = Arc::new(Cluster {
            node: self.node.clone(),
            tables: Arc::<Tables>::downgrade(self),
            network,
            participants: Mutex::default(),
            active: Mutex::default(),
            is_in_use: AtomicBool::new(false),
        });
        assert!(
            self.cluster.set(cluster.clone()).is_ok(),
            "the catalog joined a cluster twice"
        );
        cluster.start_maintenance();
    }

    /// Handles a request that another node sent with [`Network::request`]. The future must be polled to completion.
    pub async fn answer(&self, request: Bytes) -> Bytes {
        let answer = async { self.cluster()?.clone().handle(Request::decode(&request)?).await };
        Response::encode(answer.await)
    }

    pub(crate) fn cluster(&self) -> Result<&Arc<Cluster>> {
        self.cluster.get().ok_or_else(not_running_error)
    }

    /// Whether the cluster has had a transaction over several partitions.
    pub fn have_spread(&self) -> bool {
        self.cluster.get().is_some_and(|cluster| cluster.is_two_phase_enabled())
    }

    /// The partition's two-phase commit participant, in a cluster. Call it before installing any other gate.
    pub(crate) fn participant_of(&self, partition: &Arc<Partition>) -> Option<Arc<Participant>> {
        let is_user_topic = !node::metadata::topic_name::is_internal_topic(&partition.topic);
        let cluster = self.cluster.get().filter(|_| is_user_topic)?;
        Some(cluster.participant_of(partition))
    }
}

impl Catalog for Tables {
    fn begin_open(&self, partition: &Arc<Partition>) -> Result<OpeningTable> {
        self.check_recovered()?;
        self.open(partition, &self.node.image().clone())
    }

    fn create_decision_log(self: Arc<Self>) -> Task<Result<bool>> {
        let definition = Definition::Define(TableSpec::of(Values::Bytes));
        Box::pin(async move { self.change_definition(TABLE_COMMITS_TOPIC, &definition).await })
    }

    fn stop_local_coordinator(&self) -> Result<()> {
        self.check_recovered()?;
        match self.coordinator.try_lock() {
            Ok(mut commits) if self.in_flight.lock().is_empty() => {
                *commits = None;
                Ok(())
            }
            _ => Err(Error::Elsewhere(
                "a node is still finishing transactions from before it joined the cluster".to_owned(),
            )),
        }
    }
}
