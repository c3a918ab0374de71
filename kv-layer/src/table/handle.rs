//! A handle to a table that is loading or has loaded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{Error, Index, Result};
use node::Partition;
use node::metadata::image::Overrides;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::Table;
use crate::store::Layout;

/// So long a table stays closed that finds no room in memory, before its log is read again.
const CLOSED: Duration = Duration::from_secs(60);

/// A table that is loading on its own thread, or has finished loading.
pub(crate) struct TableHandle {
    pub(crate) partition: Arc<Partition>,
    /// Those of its topic.
    pub(crate) settings: Overrides,
    pub(crate) layout: Layout,
    /// Those that the topic has. Who changes them tells the table, if it is open, before he lets go of them.
    pub(crate) indexes: Arc<Mutex<Vec<Index>>>,
    pub(crate) begun: Instant,
    /// Tells who opens it not to wait for one.
    pub(crate) needs_no_leader: Arc<Notify>,
    pub(crate) table: Opening,
}

pub(crate) type Opening = watch::Receiver<Option<Result<Arc<Table>>>>;

impl TableHandle {
    /// Whether it is of any use: one that failed, or whose partition has gone out of service, is opened anew; one that found no room
    /// in memory not before there may be some.
    pub(crate) fn serves(&self) -> bool {
        match &*self.table.borrow() {
            Some(Err(Error::Full(_))) => self.begun.elapsed() < CLOSED,
            Some(table) => table.as_ref().is_ok_and(|table| table.serves()),
            None => self.table.has_changed().is_ok(),
        }
    }

    /// Whether it stays. One that does not may still be in somebody's hands, and writes nothing any more.
    pub(crate) fn stays(&self, stays: bool) -> bool {
        if !stays && let Some(Ok(table)) = &*self.table.borrow() {
            table.retire();
        }
        stays
    }
}

pub(crate) async fn when_open(mut opening: Opening, partition: &Partition) -> Result<Arc<Table>> {
    let table = opening.wait_for(Option::is_some).await;
    let table = table.map_or(None, |table| table.clone());
    let table = table.unwrap_or_else(|| Err(Error::Unavailable(format!("cannot load {partition}"))));
    table.map_err(|error| explained(error, partition))
}

/// Why a table cannot be opened, as a client is told.
pub(crate) fn explained(error: Error, partition: &Partition) -> Error {
    match error {
        Error::Full(reason) => Error::Unavailable(format!(
            "cannot load {partition}: {reason}. Raise the limit, or delete rows or indexes of other tables; Kafka clients can still use the topic"
        )),
        other => other,
    }
}
