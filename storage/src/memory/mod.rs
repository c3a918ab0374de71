//! Divides one total among all memory budgets of a process. Internal to Weir.
//!
//! Invariant: from 1 GiB on, the budgets add up to at most 15/16 of the total. The rest is for connections, partitions and stacks.
//! The budgets for [client state](Budget::is_client_state) are not part of that sum: together they fit into the tables' half.
//!
//! Only a broker sets the total. If it is unset, as in simulations, only the tables' budget depends on the machine.

mod limit;
mod prefetch;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

pub use limit::process_limit;
pub use prefetch::prefetch;

const MIB: usize = 1 << 20;
/// Below this total in MiB only the tables' budget shrinks further: the others must hold a single request or batch.
const MIN_SCALING_TOTAL_MIB: usize = 512;
/// From this total in MiB on, every budget has its maximum.
const MAX_SCALING_TOTAL_MIB: usize = 15 << 10;

/// The process's total memory budget in bytes, or 0 if unset.
static TOTAL_BUDGET_BYTES: AtomicUsize = AtomicUsize::new(0);
/// By position in [`Budget::ALL`].
static EXHAUSTIONS: [AtomicU64; Budget::ALL.len()] = [const { AtomicU64::new(0) }; Budget::ALL.len()];

/// Sets the total of this process. To be called before anything that has a budget is created.
pub fn set_total(bytes: usize) {
    TOTAL_BUDGET_BYTES.store(bytes, Relaxed);
}

/// The total of this process, if it was set.
pub fn total() -> Option<usize> {
    Some(TOTAL_BUDGET_BYTES.load(Relaxed)).filter(|bytes| *bytes > 0)
}

macro_rules! budgets {
    ($(#[$doc:meta] $name:ident: $share:literal, $max:expr, $setting:expr;)*) => {
        /// One subsystem's share of the total memory.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Budget {
            $(#[$doc] $name,)*
        }

        impl Budget {
            /// Every budget.
            pub const ALL: &[Budget] = &[$(Budget::$name,)*];

            fn definition(self) -> (usize, usize, Option<&'static str>) {
                match self {
                    $(Budget::$name => ($share, $max, $setting),)*
                }
            }
        }
    };
}

// MiB per GiB of the total, the maximum in MiB, and the setting that overrides both.
budgets! {
    /// Keys, indexes and caches of tables, and the state of views.
    Tables: 512, usize::MAX, Some("weir.tables.memory.bytes");
    /// Requests of all connections.
    Requests: 24, 64, Some("queued.max.request.bytes");
    /// Responses that are not sent yet.
    Responses: 24, 64, Some("weir.max.response.bytes");
    /// Produced batches while they are decompressed and checked.
    Validation: 32, 128, None;
    /// The newest batches of all partitions, until they are written to their segments.
    Tails: 32, 128, None;
    /// Batches from leaders that are not written yet.
    PeerInbox: 24, 256, None;
    /// Batches that wait for a follower. Followers that keep up share the same buffers.
    PeerOutbox: 24, 64, None;
    /// The key map of local compaction.
    Cleaner: 8, 128, Some("log.cleaner.dedupe.buffer.size");
    /// The key map of remote compaction.
    RemoteCleaner: 8, 128, Some("log.cleaner.dedupe.buffer.size");
    /// Remote reads.
    RemoteCache: 32, 256, Some("weir.remote.cache.bytes");
    /// Segments that are being uploaded.
    RemoteUploads: 32, 320, None;
    /// Chunks of watches and row streams that clients have not read yet.
    Streams: 96, 1024, None;
    /// The state of idempotent producers.
    Producers: 160, 1920, None;
    /// The partitions of fetch and share sessions.
    Sessions: 16, 192, None;
    /// Members of groups.
    Groups: 32, 384, Some("weir.max.group.memory.bytes");
    /// Committed offsets.
    Offsets: 64, 768, Some("weir.max.offsets.bytes");
    /// Transactional ids.
    Transactions: 48, 640, Some("weir.max.transaction.memory.bytes");
    /// The state of share groups.
    ShareGroups: 24, 256, Some("weir.max.share.state.bytes");
    /// Dynamic configuration.
    Configs: 8, 64, Some("weir.max.config.bytes");
    /// Table queries and large multi-gets.
    Queries: 32, 128, None;
    /// SQL queries.
    Sql: 48, 512, Some("weir.sql.memory.bytes");
    /// Working sets and replies of Redis commands.
    Redis: 64, 2048, None;
    /// Cached Lua scripts.
    RedisScripts: 4, 32, None;
    /// Source records that views share.
    ViewCache: 8, 64, None;
    /// Parsed schemas.
    SchemaCache: 16, 256, None;
    /// Request bodies of the schema registry.
    RegistryRequests: 8, 64, None;
    /// Responses of the console.
    Console: 16, 128, None;
}

impl Budget {
    /// The default size of this budget in this process, ignoring its [setting](Budget::setting).
    pub fn bytes(self) -> usize {
        self.of(total())
    }

    /// The size of this budget in bytes for a given total.
    pub fn of(self, total: Option<usize>) -> usize {
        let (share, max, _) = self.definition();
        match total.map(|bytes| bytes / MIB) {
            _ if self == Budget::Tables => total.unwrap_or_else(process_limit) / 1024 * share,
            Some(mib @ ..MAX_SCALING_TOTAL_MIB) => (mib.max(MIN_SCALING_TOTAL_MIB) * share / 1024).min(max) * MIB,
            _ => max * MIB,
        }
    }

    /// The setting that overrides this budget, in bytes.
    pub fn setting(self) -> Option<&'static str> {
        self.definition().2
    }

    /// Whether this budget holds what clients leave on the broker. These budgets are large because clients fail at their limits,
    /// and are rarely in use all at once.
    pub fn is_client_state(self) -> bool {
        use Budget::{Groups, Offsets, Producers, Sessions, ShareGroups, Streams, Transactions};
        matches!(
            self,
            Streams | Producers | Sessions | Groups | Offsets | Transactions | ShareGroups
        )
    }

    /// Records that something was rejected or delayed for lack of this budget, in code that has no access to metrics.
    pub fn record_exhaustion(self) {
        EXHAUSTIONS[self as usize].fetch_add(1, Relaxed);
    }

    /// The number of calls of [`Budget::record_exhaustion`] in this process.
    pub fn exhaustions(self) -> u64 {
        EXHAUSTIONS[self as usize].load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budgets_fit_into_the_total() {
        for total in (1 << 10..64 << 10).step_by(64).map(|mib| mib * MIB) {
            for (is_client_state, max) in [(false, total - total / 16), (true, total / 2)] {
                let budgets = Budget::ALL.iter().filter(|it| it.is_client_state() == is_client_state);
                let sum: usize = budgets.map(|budget| budget.of(Some(total))).sum();
                assert!(sum <= max, "{sum} of {total}");
            }
            assert_eq!(Budget::Tables.of(Some(total)), total / 2);
        }
        assert!(Budget::ALL.iter().all(|budget| budget.of(Some(64 * MIB)) >= 2 * MIB));
    }
}
