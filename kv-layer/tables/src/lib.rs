//! Tables over compacted topics: the latest record of each key is a row, and a tombstone deletes it.
//!
//! The log is the source of truth, whoever wrote its records. A [`Table`] keeps the location of each key's latest record in memory,
//! and validates each [`Write`] against the newest version of its row. It waits only on the node's threads, so any executor can poll
//! its futures.
//!
//! # Layers
//!
//! A module imports only from those listed before it. Higher layers add `impl` blocks to the types of lower ones.
//!
//! | module | contents |
//! |---|---|
//! | `planted`, `runtime` | bugs that tests plant; threads and yielding |
//! | `store` | data structures and formats that do not know `Table`: keydir, pending records, locks, unique constraints, settings |
//! | `table` | [`Table`], the state of one partition: applying the log, reads, indexes, expiry, leadership |
//! | `rpc` | requests to the tables of other nodes |
//! | `write` | validating and appending writes to one partition, including those of Kafka producers |
//! | `transaction` | atomic commit over several partitions, on one node or by two-phase commit |
//! | `catalog` | [`Tables`], all tables of a node: creating, opening, routing, maintenance |
//! | `topic` | [`Topic`], all partitions of one table: the API for reads, writes and watches |
//! | `query` | planning and running queries on a [`Topic`] |
//!
//! Three method calls go up, all into `transaction::two_phase` and only in a cluster: a new leader starts its fence, `rpc` hands a
//! request for this node to its handler, and the scan for duplicate unique values uses the read barrier. Those handlers open tables
//! through the trait `Catalog`.

#![forbid(unsafe_code)]

mod catalog;
mod planted;
mod query;
mod rpc;
mod runtime;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod topic;
mod transaction;
mod write;

pub use catalog::{
    ClosedTable, Controller, Cover, Definition, IndexCheck, PartitionSet, Preference, Route, Setup, TableSpec, Tables,
    register_standalone,
};
pub use catalog::{Freshness, ViewMemory, ViewProblem, ViewService};
pub use model::{
    AsStored, Change, Commit, End, Entry, Find, From, KvRow, Matcher, Page, Precondition, RowWrite, Shape, Values,
    WatchPlace, sum,
};
pub use query::PointReader;
pub use query::{Keys, Matches, merge_pages};
pub use runtime::{Task, block_on, yield_now};
pub use store::{ACCEPT_LOSS, LossCheck, take_accept_loss};
pub use store::{
    Decided, EarlierAttempt, Layout, MAX_BYTES_TOGETHER, MAX_KEY_BYTES, Memory, OnlyIf, Outcome, ReadSet, Row,
    SECRET_LEN, SchemaError, Schemas, UniqueState, UniqueValues, ValueCheck, Write, WriteId, check_change,
    check_settings, has_valid_expiry,
};
pub use store::{RowBlock, VIEW_CHECKPOINT_KEY, VIEW_SETTING, check_view_change, is_view, view_is_read_only};
pub use store::{VIEW_OWNER_SETTINGS, redact_view_reason};
pub use store::{columns_of, enforced_columns};
pub use table::TOO_FEW_REPLICAS;
pub use table::{Network, RpcError, Scan, Search, Table, Walk};
pub use topic::{
    BatchMark, BatchPause, Blocks, CommandBatch, DeclaredIndexes, GatheredPlace, LedPartitions, Rows, Settling,
    Snapshot, Stats, Topic, Watch, check_together, commit_all,
};
pub use transaction::{COMMIT_HEADER, Decision, DecisionPart};
pub use write::skip_reused_offsets;
