//! The transaction coordinator (KIP-98, KIP-360, KIP-890).
//!
//! One [`Shard`] coordinates every transactional id that hashes to one partition of `__transaction_state`. It is a pure
//! [`Machine`](crate::machine::Machine); markers and new producer ids are its [`Order`]s.
//!
//! ```text
//! Empty, Complete… ── a partition is added ──► Ongoing ── ended, fenced, timed out ──► Prepare… ── all markers committed ──► Complete…
//! ```
//!
//! Invariants:
//! - A transaction is decided when its Prepare record is committed. No marker or response is sent before that.
//! - A partition is in the committed record before it accepts a batch of the transaction, so the deciding coordinator
//!   knows it.
//! - An id has one change in flight. Later requests are queued in order, where Kafka would make the client retry.
//! - No request waits for a Complete record: the id's next record follows it in the log, and if it is lost the markers
//!   are written again. The sync that opens the next transaction covers it, so those repeated markers cannot end a
//!   later transaction.
//! - Every token gets exactly one reply.
//!
//! `state` defines a transactional id's state, and `record` its stored format. `decide` computes state transitions, and
//! `shard` executes them, with one `entry` per id. `machine` loads and unloads a shard.

mod decide;
mod entry;
mod machine;
pub(crate) mod record;
mod shard;
mod state;

#[cfg(test)]
mod tests;

pub use decide::{TransactionRequest, TransactionResponse};
pub use shard::{Order, Reply, Shard, check_request};
pub use state::{Partitions, Producer, Status, Transaction, by_topic};
pub use weir_settings::coordinators::TransactionConfig;
