//! The settings of the transaction coordinator.

/// Node-wide transaction settings; fixed at startup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: u64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: the minimum time left to an open transaction
    /// after a load, capped by its timeout, because its producer had no coordinator until then.
    pub grace_ms: u64,
    /// `weir.max.transaction.memory.bytes`.
    pub max_memory_bytes: usize,
}

impl Default for TransactionConfig {
    /// The defaults in `definitions.tsv`.
    fn default() -> Self {
        TransactionConfig {
            max_timeout_ms: 900_000,
            id_expiration_ms: 604_800_000,
            grace_ms: 10_000,
            max_memory_bytes: 256 << 20,
        }
    }
}
