//! Memory ballast: holds the machine's free memory, and releases it as other processes need it.
//!
//! A hypervisor reclaims a VM's free memory within seconds, and touching it again costs about two CPU seconds per GB.
//! The ballast keeps that memory resident, so a server under test gets recently used pages. Freed memory returns to the
//! ballast.

use std::error::Error;
use std::fs;
use std::thread;
use std::time::Duration;

use rustix::system::sysinfo;
use serde::Serialize;

use crate::print;

/// The unit of allocation, large enough that the allocator returns it to the OS.
const CHUNK: usize = 64 << 20;
/// Chunks are released if free memory falls below this. The kernel starts reclaiming at a sixth of it.
const MIN_FREE: u64 = 640 << 20;
/// Chunks are allocated if free memory exceeds this.
const MAX_FREE: u64 = MIN_FREE + 2 * CHUNK as u64;
/// How often free memory is checked. A load that writes 2 GB/s uses 4 MB in this time.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Printed when the ballast first holds all free memory.
#[derive(Debug, Serialize)]
struct BallastFilledReport {
    /// Bytes held by the ballast.
    held: usize,
    /// Maximum bytes left free while the ballast is full.
    most_free: u64,
}

/// Runs until killed. Prints a line of JSON when the ballast is first full.
pub(crate) fn run() -> Result<(), Box<dyn Error>> {
    // Make this process the OOM killer's first choice.
    fs::write("/proc/self/oom_score_adj", "1000").map_err(|error| format!("/proc/self/oom_score_adj: {error}"))?;
    let mut held: Vec<Vec<u8>> = Vec::new();
    let mut was_full = false;
    loop {
        let free = free_bytes();
        if free > MAX_FREE {
            held.extend(allocate_chunks(((free - MAX_FREE) / CHUNK as u64) as usize + 1));
            continue;
        }
        if !was_full {
            was_full = true;
            print(&BallastFilledReport {
                held: held.len() * CHUNK,
                most_free: MAX_FREE,
            })?;
        }
        for _ in 0..MIN_FREE.saturating_sub(free).div_ceil(CHUNK as u64) {
            held.pop();
        }
        thread::sleep(MEMORY_POLL_INTERVAL);
    }
}

/// Allocates up to `max` chunks in parallel, one per core.
fn allocate_chunks(max: usize) -> Vec<Vec<u8>> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        // Write every byte, so that the pages are really allocated.
        let threads: Vec<_> = (0..cores.min(max)).map(|_| scope.spawn(|| vec![1; CHUNK])).collect();
        threads.into_iter().filter_map(|handle| handle.join().ok()).collect()
    })
}

fn free_bytes() -> u64 {
    let info = sysinfo();
    info.freeram * u64::from(info.mem_unit)
}
