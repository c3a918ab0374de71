//! Unique values in a table of several partitions. Each partition knows its own rows, and nothing is stored for the others.
//!
//! A writer says in his partition that he wants a value, then asks all others at once whether a row has it or a writer wants it
//! ([`look`]), and then writes ([`intent`]); for a producer that is done while his batch waits ([`produced`]). Of two who want the same,
//! one at least sees the other, and the later one gives way. A transaction over several partitions is checked in all partitions of the
//! table, so it can move a value ([`span`]). Rows that share one from before are found by the [`survey`].
//!
//! Invariants:
//! - an intent is there before the first question, and goes only when the record has its claim, or is not written. It counts for one
//!   epoch, as the append does: a later leader has the record, or nobody ever will;
//! - a partition calls a value free once all that it has appended is committed and synced, and it is known that it led still;
//! - who has an intent waits only for later ones.

mod intent;
mod look;
mod produced;
mod span;
mod survey;

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use model::{Error, Result};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use storage::journal::GroupId;

use crate::Table;
use crate::spread::Blob;
use crate::tables::{Opened, Opening, when_open};
use crate::worker::Worker;
use produced::Batches;

pub(crate) use intent::Cleared;
pub(super) use intent::Intents;
pub(crate) use span::Spans;
pub(super) use survey::Survey;

/// Values that rows are to have, for each index that is named.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Sought(Vec<(String, Vec<Blob>)>);

/// One of them: the place of its index, and its place there.
pub(crate) type At = (usize, usize);

/// Who comes first: when a writer has begun, and his partition. Any order would do that all agree on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Rank(i64, i32);

/// What a partition says of some values.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Seen {
    /// Rows have these, and the others are free.
    Taken(Vec<At>),
    /// A writer wants one, or a transaction, which has no rank and comes before all.
    Wanted(Option<Rank>),
}

/// What a table has of its node, to reach the other partitions.
pub(crate) struct Kin {
    own: Weak<Table>,
    opened: Weak<RwLock<HashMap<GroupId, Opened>>>,
    worker: Arc<Worker>,
    batches: Batches,
}

impl Table {
    /// Tells it where the other tables of its node are.
    pub(crate) fn meet(self: &Arc<Self>, opened: Weak<RwLock<HashMap<GroupId, Opened>>>, worker: Arc<Worker>) {
        self.siblings.get_or_init(|| Kin {
            own: Arc::downgrade(self),
            opened,
            worker,
            batches: Batches::default(),
        });
    }

    /// Whether its topic has other partitions.
    pub(crate) fn is_wide(&self) -> bool {
        self.layout.partitions > 1
    }

    /// All partitions of its topic.
    fn partition_ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        let topic_id = self.partition.id.topic_id;
        (0..self.layout.partitions).map(move |partition| GroupId { topic_id, partition })
    }

    /// The table of one of them at this node. Not under the gate.
    async fn sibling(&self, id: GroupId) -> Result<Arc<Table>> {
        let (opening, partition) = self.opening(id).ok_or_else(|| {
            Error::Unavailable(format!(
                "{}-{} is not open at this node, and unique values are compared with its rows: try again",
                self.partition.topic, id.partition
            ))
        })?;
        when_open(opening, &partition).await
    }

    /// Those that are open here by now. Not under the gate.
    fn open_siblings(&self) -> Vec<Arc<Table>> {
        let tables = self.partition_ids().filter_map(|id| self.opening(id));
        tables.filter_map(|(table, _)| table.borrow().clone()?.ok()).collect()
    }

    fn opening(&self, id: GroupId) -> Option<(Opening, Arc<node::Partition>)> {
        let opened = self.siblings.get()?.opened.upgrade()?;
        let opened = opened.read();
        let known = opened.get(&id)?;
        Some((known.table.clone(), known.partition.clone()))
    }

    /// Nothing was done, and another try may do better. In a cluster there is one.
    fn not_yet(&self, reason: String) -> Error {
        match self.post {
            Some(_) => Error::Elsewhere(reason),
            None => Error::Unavailable(reason),
        }
    }
}
