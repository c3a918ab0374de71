//! Runs the table engine on a topic with `kv.enable`, and checks the leader's rows against the model.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use node::metadata::image::Image;
use node::{Node, Partition, TopicObserver};
use tables::{Network, RpcError, Tables, Task};
use tiered_storage::simulated::SimulatedRuntime;
use tiered_storage::{Lane, Runtime};
use uuid::Uuid;
use weir_settings::{NodeConfig, Settings};

use crate::cluster::world::World;
use crate::simulation::Broken;

const ROWS: &str = "a table returns each key's latest committed value, or an error";

/// Runs the engine's tasks. A single-partition table sends no RPCs.
struct Tasks(Arc<SimulatedRuntime>);

struct Observer(Weak<Tables>);

pub(super) fn start(node: &Arc<Node>, runtime: &Arc<SimulatedRuntime>) -> Arc<Tables> {
    let config = NodeConfig::new(Settings::default()).expect("the defaults are valid");
    let tables = Arc::new(Tables::new(node.clone(), &config));
    tables.join(Arc::new(Tasks(runtime.clone())));
    node.set_observer(Arc::new(Observer(Arc::downgrade(&tables))));
    tables
}

impl World {
    /// Reads every key from the leader, unless a write is in flight. Returns whether all reads succeeded.
    pub(super) fn check_rows(&mut self) -> Result<bool, Broken> {
        let Some((id, partition)) = self.main_leader() else {
            return Ok(false);
        };
        let Some(tables) = self.member(id).tiering.as_ref().and_then(|it| it.tables.clone()) else {
            return Ok(true);
        };
        let loading = std::pin::pin!(tables.load_partition(&partition));
        let Poll::Ready(Ok(table)) = loading.poll(&mut Context::from_waker(Waker::noop())) else {
            return Ok(false);
        };
        let (model, reader) = (
            &self.tiering().log_of(partition.id, &partition.topic).model,
            partition.reader(),
        );
        if [model.stable(), reader.committed(), reader.end_offset()] != [model.end(); 3] {
            return Ok(false);
        }
        for record in model.latest() {
            let Ok(row) = table.get(record.key.as_deref().unwrap_or_default()) else {
                return Ok(false);
            };
            if row.as_ref().map(|it| &it.value) != record.value.as_ref() {
                return Err(Broken::new(ROWS, format!("node {id} returns {row:?} for {record:?}")));
            }
        }
        self.report.outcome("tables read");
        Ok(true)
    }
}

impl Network for Tasks {
    fn request(&self, _: i32, _: Bytes) -> Task<Result<Bytes, RpcError>> {
        Box::pin(async { Err(RpcError::NotAnswered) })
    }

    fn pause(&self, ms: u64) -> Task {
        self.0.sleep(ms)
    }

    fn spawn(&self, work: Task) {
        self.0.spawn(Lane::Background, work);
    }

    fn spawn_long(&self, work: Task) -> std::io::Result<()> {
        self.spawn(work);
        Ok(())
    }
}

impl TopicObserver for Observer {
    fn opened(&self, partition: &Arc<Partition>) {
        self.0.upgrade().inspect(|tables| tables.opened(partition));
    }

    fn reassigned(&self, partition: &Partition) {
        self.0.upgrade().inspect(|tables| tables.reassigned(partition));
    }

    fn removed(&self, topic: &str, id: Uuid) {
        self.0.upgrade().inspect(|tables| tables.removed(topic, id));
    }

    fn configured(&self, image: &Image) {
        self.0.upgrade().inspect(|tables| tables.configured(image));
    }
}
