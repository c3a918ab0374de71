//! Breaks up the CPU work on a large download.
//!
//! The kernel does not preempt a thread within its time slice, so on a machine with few cores a Produce would wait for milliseconds.
//! A lower thread priority helps less, and the idle scheduling class would starve uploads.

/// Yields the CPU after every `interval_bytes` of processed data.
#[derive(Debug)]
pub struct CpuYield {
    interval_bytes: usize,
    done_bytes: usize,
}

impl CpuYield {
    /// The interval should take a few hundred microseconds: on a busy core each yield forfeits the rest of a time slice.
    pub fn every(interval_bytes: usize) -> Self {
        CpuYield {
            interval_bytes,
            done_bytes: 0,
        }
    }

    /// Counts processed bytes.
    pub fn advance(&mut self, bytes: usize) {
        self.done_bytes += bytes;
        if self.done_bytes >= self.interval_bytes {
            self.done_bytes = 0;
            std::thread::yield_now();
        }
    }
}
