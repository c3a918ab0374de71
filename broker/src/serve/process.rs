//! What the process asks of the system: threads, descriptors, pages, and its own end.

use std::time::Duration;

use node::config::Settings;
use storage::host::usable_descriptors;
use storage::memory::{self, Budget};
use weir_network::server::Workers;

use super::ServeError;

/// At least this many threads for connections, so that one append that the kernel throttles does not stall them all. More threads than
/// cores make batches smaller and switch more often.
const MIN_WORKERS: usize = 2;

/// `outlasts_hung_disk`: the broker has something left to serve if a disk hangs, such as other directories or the way to new leaders.
pub(super) fn start_workers(outlasts_hung_disk: bool) -> Result<Workers, ServeError> {
    let count = std::thread::available_parallelism().map_or(MIN_WORKERS, usize::from);
    let start = if outlasts_hung_disk {
        Workers::start_replaceable
    } else {
        Workers::start
    };
    start(count.max(MIN_WORKERS)).map_err(ServeError::Threads)
}

/// Fixes the total from which the memory budgets are derived, and warns if explicit settings exceed it.
pub(super) fn divide_memory(settings: &Settings) {
    let total = settings.total_memory().unwrap_or_else(memory::process_limit);
    memory::set_total(total);
    let budgets = Vec::from_iter(Budget::ALL.iter().map(|budget| (budget, settings.memory(*budget))));
    tracing::debug!(total, ?budgets, "memory budgets in bytes");
    let sum = budgets.iter().map(|(_, bytes)| *bytes).fold(0, usize::saturating_add);
    if sum > total && budgets.iter().any(|(budget, bytes)| *bytes > budget.bytes()) {
        tracing::warn!(
            sum,
            total,
            "the configured memory limits add up to more than the broker has (weir.memory.bytes)"
        );
    }
}

/// The number of threads for all that is not a connection: accepting, timers, housekeeping, the admin listener, and the markers of
/// transactions, which take about a sixth of a small transaction's CPU time.
pub(super) fn background_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 4).clamp(2, 16)
}

/// Ends the process after this time, whatever it is doing then.
pub(super) fn end_within(limit: Duration) {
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

/// The allocator asks for huge pages, of which the first byte takes 2 MiB: a buffer for each connection, reserved for a
/// frame that does not arrive, would take a hundred times its use.
pub(super) fn refuse_huge_pages() {
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot change the transparent huge page setting");
    }
}

/// The soft limit of open files, raised to the hard one: many users have 1,024, and 256 on macOS.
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
