//! The interface between the tables and the broker's view runtime.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::Result;
use node::Partition;
use node::metadata::decide::is_table_config;
use node::metadata::image::ResourceType;

use super::Tables;
use crate::runtime::Task;
use crate::store::Reservation;
use crate::table::{Table, await_open};

/// What a reader requires of a view.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Freshness {
    /// Source partitions, each with an offset that the view must include.
    pub min_offsets: Vec<(i32, i64)>,
    /// The view must include everything that is committed in the source now.
    pub fresh: bool,
    /// Allows reading a view that is building, paused or stopped.
    pub stale: bool,
    /// Allows reading a view that is building. For watches, which get the remaining rows later.
    pub allows_building: bool,
    /// Allows reading a view that is paused. For reads of the view's history.
    pub allows_paused: bool,
    /// How long to wait for the view to catch up.
    pub timeout: Duration,
}

impl Freshness {
    /// No requirements, with this timeout.
    pub fn within(timeout: Duration) -> Self {
        Freshness {
            timeout,
            ..Freshness::default()
        }
    }
}

/// A view partition that this node leads and that makes no progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewProblem {
    pub view: String,
    /// True if the partition needs an operator to continue, false if it retries by itself.
    pub is_stopped: bool,
    pub reason: String,
}

/// Maintains the views. Its methods work on any broker, with or without a replica of the view.
pub trait ViewService: Send + Sync {
    /// Waits until a linearizable read of these keys, or of the whole view, meets `freshness`.
    fn await_readable(
        self: Arc<Self>,
        view: String,
        keys: Option<Vec<Bytes>>,
        freshness: Freshness,
    ) -> Task<Result<()>>;

    /// The state of a view, as JSON.
    fn describe(self: Arc<Self>, view: String) -> Task<Result<Bytes>>;

    /// The problems on this node, for health checks.
    fn problems(&self) -> Vec<ViewProblem>;
}

/// Memory of a view's own state, charged to `weir.tables.memory.bytes` until this is dropped.
#[derive(Debug)]
pub struct ViewMemory(Reservation);

impl ViewMemory {
    /// Sets the bytes in use.
    pub fn set(&self, bytes: usize) {
        self.0.set_unevictable_bytes(bytes);
    }
}

impl Tables {
    /// Connects the view runtime, without keeping it alive.
    pub fn set_views(&self, views: &Arc<dyn ViewService>) {
        let _ = self.views.set(Arc::downgrade(views));
    }

    /// The view runtime. An embedded database has none.
    pub fn views(&self) -> Option<Arc<dyn ViewService>> {
        self.views.get()?.upgrade()
    }

    /// Keeps the cleaner from dropping a view's tombstones, and so its checkpoint, until the view runtime allows it.
    pub(super) fn hold_tombstones_if_view(&self, partition: &Partition) {
        if crate::store::is_view(&self.node.image(), &partition.topic) {
            partition.hold_tombstone_clock(0);
        }
    }

    /// Creates an empty memory reservation for a view's state.
    pub fn view_memory(&self) -> ViewMemory {
        ViewMemory(Reservation::new(&self.memory))
    }

    /// The likely leader of a partition of any topic.
    pub fn leader_of(&self, topic: &node::metadata::image::Topic, partition: i32) -> Option<i32> {
        crate::table::leader_of(&self.node, topic, partition)
    }

    /// Starts loading a view's source if it is a table, because only a loaded table writes the tombstones of rows with
    /// their own expiry time.
    pub fn open_for_expiry(&self, partition: &Arc<Partition>) {
        let image = self.node.image();
        if is_table_config(image.overrides(ResourceType::Topic, &partition.topic))
            && !self.is_in_reopen_backoff(partition)
        {
            // The next pull retries after a failure.
            let _ = self.open(partition, &image);
        }
    }

    /// Loads the table of one local replica, unless it is loaded.
    pub async fn load_partition(&self, partition: &Arc<Partition>) -> Result<Arc<Table>> {
        let opening = self.open(partition, &self.node.image())?;
        await_open(opening, partition).await
    }
}
