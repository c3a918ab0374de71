//! A handle to a table that is loading or has loaded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use model::unavailable::RAISE_LIMIT;
use model::{Error, Index, Result};
use node::Partition;
use node::metadata::image::Overrides;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::Table;
use crate::store::Layout;

/// The delay before a table that did not fit into memory is loaded again.
const RELOAD_BACKOFF: Duration = Duration::from_secs(60);

/// A table that is loading on its own thread, or has finished loading.
pub(crate) struct TableHandle {
    pub(crate) partition: Arc<Partition>,
    /// The topic's settings.
    pub(crate) settings: Overrides,
    pub(crate) layout: Layout,
    /// The topic's indexes. After a change, update the open table before releasing this lock.
    pub(crate) indexes: Arc<Mutex<Vec<Index>>>,
    pub(crate) started: Instant,
    /// The log start offset before the load.
    pub(crate) start_offset: i64,
    /// Tells the loading task to retire its table. Set under the lock of `indexes`.
    pub(crate) is_retired: Arc<AtomicBool>,
    /// Tells the loading task not to wait for a leader.
    pub(crate) needs_no_leader: Arc<Notify>,
    pub(crate) table: OpeningTable,
}

pub(crate) type OpeningTable = watch::Receiver<Option<Result<Arc<Table>>>>;

impl TableHandle {
    /// Whether the handle is still usable. A table that failed or is out of service must be reopened, but one that ran
    /// out of memory only after [`RELOAD_BACKOFF`].
    pub(crate) fn is_usable(&self) -> bool {
        match &*self.table.borrow() {
            Some(Err(Error::Full(_))) => self.started.elapsed() < RELOAD_BACKOFF,
            Some(table) => table.as_ref().is_ok_and(|table| table.serves()),
            None => self.table.has_changed().is_ok(),
        }
    }

    /// The table, if it has loaded.
    pub(crate) fn loaded(&self) -> Option<Arc<Table>> {
        self.table.borrow().clone()?.ok()
    }

    /// Retires the table if `keep` is false, so that remaining references cannot write to it. Returns `keep`.
    pub(crate) fn keep_or_retire(&self, keep: bool) -> bool {
        if !keep {
            let _indexes = self.indexes.lock();
            self.is_retired.store(true, Ordering::Release);
            if let Some(table) = self.loaded() {
                table.retire();
            }
        }
        keep
    }
}

pub(crate) async fn await_open(mut opening: OpeningTable, partition: &Partition) -> Result<Arc<Table>> {
    let table = opening.wait_for(Option::is_some).await;
    let table = table.map_or(None, |table| table.clone());
    let table = table.unwrap_or_else(|| Err(Error::Unavailable(format!("cannot load {partition}"))));
    table.map_err(|error| load_error(error, partition))
}

/// Converts a load failure into the error that clients see.
pub(crate) fn load_error(error: Error, partition: &Partition) -> Error {
    match error {
        Error::Full(reason) => Error::Unavailable(format!(
            "cannot load {partition}: {reason}. {RAISE_LIMIT}, or delete rows or indexes of other tables; Kafka clients can still use the topic"
        )),
        other => other,
    }
}
