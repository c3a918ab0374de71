//! Process-wide resources: threads, memory, file descriptors, and the shutdown deadline.

use std::time::Duration;

use storage::host::usable_descriptors;
use storage::memory::{self, Budget};
use weir_network::server::Workers;
use weir_settings::Settings;

use super::ServeError;

/// With fewer threads, one blocked append or a few busy connections delay too many others, which raises tail latency.
const MIN_WORKERS: usize = 4;
const RELEASE_MEMORY_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the connection threads. Set `survives_hung_disk` if the broker can still serve other directories or redirect
/// clients while a disk hangs; a blocked thread is then replaced.
pub(super) fn start_workers(survives_hung_disk: bool) -> Result<Workers, ServeError> {
    let count = std::thread::available_parallelism().map_or(MIN_WORKERS, usize::from);
    let start = if survives_hung_disk {
        Workers::start_replaceable
    } else {
        Workers::start
    };
    start(count.max(MIN_WORKERS)).map_err(ServeError::Threads)
}

/// The allocator returns a thread's unused memory only when that thread allocates a large block, which a worker whose clients have
/// left would never do.
pub(super) fn release_memory_periodically(workers: &Workers) {
    workers.spawn_on_each(|| async {
        loop {
            tokio::time::sleep(RELEASE_MEMORY_INTERVAL).await;
            std::hint::black_box(Vec::<u8>::with_capacity(16 << 10));
        }
    });
}

/// Fixes the total from which the memory budgets are derived, and warns if explicit settings exceed it.
pub(super) fn init_memory_budgets(settings: &Settings) {
    let total = settings.total_memory().unwrap_or_else(memory::process_limit);
    memory::set_total(total);
    let budgets = Vec::from_iter(Budget::ALL.iter().map(|budget| (budget, settings.memory(*budget))));
    tracing::debug!(total, ?budgets, "memory budgets in bytes");
    // The defaults for client state overlap with the tables' budget.
    let reserved = |&(budget, bytes): &(&Budget, usize)| match budget.is_client_state() {
        true => bytes.saturating_sub(budget.bytes()),
        false => bytes,
    };
    let sum = budgets.iter().map(reserved).fold(0, usize::saturating_add);
    if sum > total && budgets.iter().any(|(budget, bytes)| *bytes > budget.bytes()) {
        tracing::warn!(
            sum,
            total,
            "the configured memory limits add up to more than the broker has (weir.memory.bytes)"
        );
    }
}

/// Returns the thread count for everything but connections: accepting, timers, housekeeping, the admin listener, and
/// transaction markers, which take about a sixth of a small transaction's CPU time.
pub(super) fn background_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 4).clamp(2, 16)
}

/// Forces the process to exit after `limit`.
pub(super) fn force_exit_after(limit: Duration) {
    let end = move || {
        std::thread::sleep(limit);
        tracing::warn!(
            seconds = limit.as_secs_f64(),
            "shutdown timed out and is aborted: the next start runs crash recovery"
        );
        std::process::exit(1);
    };
    let thread = std::thread::Builder::new().name("weir-stop".to_owned());
    if let Err(error) = thread.spawn(end) {
        tracing::warn!(%error, "cannot enforce the shutdown timeout");
    }
}

/// The allocator requests huge pages, where touching one byte commits 2 MiB. A connection buffer reserved for a frame
/// that never arrives would then take far more memory than it uses.
pub(super) fn disable_huge_pages() {
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot change the transparent huge page setting");
    }
}

/// Raises the soft open-file limit to the hard limit. The soft limit is often 1,024, or 256 on macOS.
pub(super) fn raise_descriptor_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` is unlimited. A soft limit that is already higher stays.
    let current = current
        .zip(usable_descriptors(maximum))
        .map(|(soft, usable)| soft.max(usable));
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current, maximum }) {
        tracing::debug!(%error, "cannot raise the open file limit");
    }
}

pub(super) fn descriptor_limit() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    usable_descriptors(limit.current).map_or(1 << 20, |limit| limit as usize)
}
