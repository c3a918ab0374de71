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
use crate::table::{Catalog, Cluster, Network, Opening, Participant, not_running};

impl Tables {
    /// Has them work with the tables of other nodes. To be called once: when the node has the metadata of a moment after its start, and
    /// before they are told of topics.
    pub fn join(self: &Arc<Self>, network: Arc<dyn Network>) {
        let cluster = Arc::new(Cluster {
            node: self.node.clone(),
            tables: Arc::<Tables>::downgrade(self),
            network,
            participants: Mutex::default(),
            active: Mutex::default(),
            is_in_use: AtomicBool::new(false),
        });
        assert!(self.cluster.set(cluster.clone()).is_ok(), "tables join once");
        cluster.start_maintenance();
    }

    /// Answers what another node has asked by [`Network::ask`]. It has to be polled to its end.
    pub async fn answer(&self, request: Bytes) -> Bytes {
        let answer = async { self.cluster()?.clone().answer(Request::decode(&request)?).await };
        Response::encode(answer.await)
    }

    pub(crate) fn cluster(&self) -> Result<&Arc<Cluster>> {
        self.cluster.get().ok_or_else(not_running)
    }

    /// Whether the cluster has had a transaction over several partitions.
    pub fn have_spread(&self) -> bool {
        self.cluster.get().is_some_and(|cluster| cluster.is_in_use())
    }

    /// The post of a table's partition, in a cluster. It is to be asked for before the partition gets any other gate.
    pub(crate) fn participant_of(&self, partition: &Arc<Partition>) -> Option<Arc<Participant>> {
        let is_of_rows = !node::metadata::topic_name::is_internal_topic(&partition.topic);
        let cluster = self.cluster.get().filter(|_| is_of_rows)?;
        Some(cluster.participant_of(partition))
    }
}

impl Catalog for Tables {
    fn begin_open(&self, partition: &Arc<Partition>) -> Result<Opening> {
        self.check_sure()?;
        self.open(partition, &self.node.image().clone())
    }

    fn create_decision_log(self: Arc<Self>) -> Task<Result<bool>> {
        let made = Definition::Define(TableSpec::of(Values::Bytes));
        Box::pin(async move { self.change(TABLE_COMMITS_TOPIC, &made).await })
    }

    fn end_commits_alone(&self) -> Result<()> {
        self.check_sure()?;
        match self.commits.try_lock() {
            Ok(mut commits) if self.open_commits.lock().is_empty() => {
                *commits = None;
                Ok(())
            }
            _ => Err(Error::Elsewhere(
                "a node is still finishing transactions from before it joined the cluster".to_owned(),
            )),
        }
    }
}
