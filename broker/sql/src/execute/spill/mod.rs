//! Runs a query that ran out of memory again, with operators that spill to disk.
//!
//! [`plan`] replaces hash tables with sorts, which DataFusion spills to the query's [`file`].

mod file;
pub(super) mod plan;

use std::fmt;
use std::sync::Arc;

use datafusion::error::{DataFusionError, Result as Planned};
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::prelude::SessionConfig;

pub use file::SpillSpace;

/// A merge holds batches of this size from up to [`MAX_MERGED_RUNS`] sorted runs in memory.
const BATCH_ROWS: usize = 512;
const MAX_MERGED_RUNS: usize = 8;

/// Returns the settings and the environment for one query that spills.
pub(super) fn configure(
    config: SessionConfig,
    shared: &RuntimeEnv,
    space: &Arc<SpillSpace>,
) -> (SessionConfig, Arc<RuntimeEnv>) {
    let MemoryLimit::Finite(limit) = shared.memory_pool.memory_limit() else {
        unreachable!("query memory is limited")
    };
    let pool = SpillingPool {
        shared: shared.memory_pool.clone(),
        limit,
    };
    let config = config
        .with_batch_size(BATCH_ROWS)
        .with_sort_spill_reservation_bytes(pool.min_share());
    let disk = DiskManagerBuilder::default()
        .with_temp_file_factory(Arc::new(file::RunFactory::new(space.clone())))
        .with_max_spill_merge_fan_in(MAX_MERGED_RUNS);
    let environment = RuntimeEnvBuilder::new()
        .with_disk_manager_builder(disk)
        .with_memory_pool(Arc::new(pool));
    (config, environment.build_arc().expect("building it does no I/O"))
}

/// Makes operators spill before the shared pool is full, because scans, results and other queries cannot.
#[derive(Debug)]
struct SpillingPool {
    shared: Arc<dyn MemoryPool>,
    limit: usize,
}

impl SpillingPool {
    /// An operator that holds less is not asked to spill.
    fn min_share(&self) -> usize {
        self.limit / 64
    }
}

impl MemoryPool for SpillingPool {
    fn name(&self) -> &str {
        "spilling"
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.shared.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.shared.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Planned<()> {
        let free = self.limit.saturating_sub(self.reserved());
        let share = match reservation.consumer() {
            consumer if consumer.can_spill() => free / 4,
            // A merge opens as many runs as fit, and would leave nothing for the other side of a join.
            consumer if consumer.name().starts_with("ExternalSorterMerge") => free / 2,
            _ => usize::MAX,
        };
        match reservation.size() > share.max(self.min_share()) {
            true => Err(DataFusionError::ResourcesExhausted(
                "the operator must spill".to_owned(),
            )),
            false => self.shared.try_grow(reservation, additional),
        }
    }

    fn reserved(&self) -> usize {
        self.shared.reserved()
    }
}

impl fmt::Display for SpillingPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
