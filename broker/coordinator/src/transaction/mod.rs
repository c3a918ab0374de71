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
//! - A transaction is decided when its Prepare record is committed. No marker is ordered before, and no client told.
//! - A partition is in the committed record before it takes a batch of the transaction: so whoever decides knows it.
//! - An id has one change under way. What is asked meanwhile waits for it, in its order, where Kafka has the client ask again.
//! - Nobody waits for a Complete record: the next record of the id lies behind it, and if it is lost the markers are written again.
//!   The sync that opens the next transaction covers it, so those repeated markers cannot end a later transaction.
//! - Every token gets exactly one reply.
//!
//! `state` is what is known of an id, and `record` how it is stored. `decide` says what a request makes of it; `shard` carries that
//! out, one `entry` for each id. `load` brings a shard up.

mod decide;
mod entry;
mod load;
pub(crate) mod record;
mod shard;
mod state;

#[cfg(test)]
mod tests;

pub use decide::{TransactionRequest, TransactionResponse};
pub use shard::{Order, Reply, Shard};
pub use state::{Partitions, Producer, Status, Transaction, by_topic};

/// What all shards of a node obey; fixed while it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: u64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: the least time that an open transaction has left when it is
    /// loaded, unless its whole time-out is shorter. Its producer could reach nobody before.
    pub grace_ms: u64,
    /// `weir.max.transaction.memory.bytes`.
    pub max_memory_bytes: usize,
}

impl Default for TransactionConfig {
    /// As the table of properties has it.
    fn default() -> Self {
        TransactionConfig {
            max_timeout_ms: 900_000,
            id_expiration_ms: 604_800_000,
            grace_ms: 10_000,
            max_memory_bytes: 256 << 20,
        }
    }
}

// Released names.
pub use {TransactionRequest as Ask, TransactionResponse as Granted};
