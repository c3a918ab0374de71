//! The background threads of an embedded node: housekeeping, row expiry, retries, scrubbing and log compaction.

use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use node::{CleanerSettings, Node};
use parking_lot::{Condvar, Mutex};
use tables::Tables;
use weir_settings::NodeConfig;

const HOUSEKEEPING_INTERVAL: Duration = Duration::from_millis(20);
/// How often expired rows are deleted.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often failed disk operations are retried and the scrubber runs.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How often the cleaner checks for logs to compact.
const CLEANER_INTERVAL: Duration = Duration::from_secs(15);
/// Bytes that the cleaner processes between checks for shutdown.
const CLEANER_STEP_BYTES: u64 = 16 << 20;

/// The maintenance threads. Dropping this stops them.
pub(crate) struct Maintenance {
    stop: Arc<StopSignal>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct StopSignal {
    is_set: Mutex<bool>,
    condvar: Condvar,
}

impl StopSignal {
    /// Waits for the signal or the timeout. Returns whether the signal is set.
    fn wait(&self, timeout: Duration) -> bool {
        let mut is_set = self.is_set.lock();
        if !*is_set {
            self.condvar.wait_for(&mut is_set, timeout);
        }
        *is_set
    }

    fn is_set(&self) -> bool {
        *self.is_set.lock()
    }
}

impl Maintenance {
    pub(crate) fn start(node: &Arc<Node>, tables: &Arc<Tables>, config: &NodeConfig) -> io::Result<Self> {
        let mut maintenance = Maintenance {
            stop: Arc::default(),
            threads: Vec::new(),
        };
        let secret = rand::random();
        let cleaner = CleanerSettings {
            map_bytes: config.cleaner.dedupe_buffer_size,
            load_factor: config.cleaner.io_buffer_load_factor,
            // One buffer to read, one to write.
            io_bytes: config.cleaner.io_buffer_size / 2,
            max_decompressed: config.log.max_decompressed_batch_bytes,
            secret,
        };
        let (rate, interval_ms) = (config.log.scrub_bytes_per_second, config.log.scrub_interval_ms);
        maintenance.spawn_periodic(HOUSEKEEPING_INTERVAL, "weir-housekeep", node, |node, _| {
            node.housekeep()
        })?;
        let tables = tables.clone();
        maintenance.spawn_periodic(EXPIRY_INTERVAL, "weir-ending", node, move |_, _| tables.housekeep())?;
        maintenance.spawn_periodic(RETRY_INTERVAL, "weir-retry", node, move |node, _| {
            node.retry_refused();
            if rate > 0 {
                node.scrubber().run(rate * RETRY_INTERVAL.as_secs(), interval_ms);
            }
        })?;
        if config.cleaner.enable {
            maintenance.spawn_periodic(CLEANER_INTERVAL, "weir-clean", node, move |node, stop| {
                compact_due_logs(node, &cleaner, stop)
            })?;
        }
        Ok(maintenance)
    }

    fn spawn_periodic(
        &mut self,
        interval: Duration,
        name: &str,
        node: &Arc<Node>,
        work: impl Fn(&Node, &StopSignal) + Send + 'static,
    ) -> io::Result<()> {
        let (node, stop) = (node.clone(), self.stop.clone());
        let run = move || {
            while !stop.wait(interval) {
                work(&node, &stop);
            }
        };
        self.threads.push(Builder::new().name(name.to_owned()).spawn(run)?);
        Ok(())
    }
}

/// Each thread exits after its current step.
impl Drop for Maintenance {
    fn drop(&mut self) {
        *self.stop.is_set.lock() = true;
        self.stop.condvar.notify_all();
        for thread in self.threads.drain(..) {
            // A panic has already been printed.
            let _ = thread.join();
        }
    }
}

/// Compacts all logs that are due.
fn compact_due_logs(node: &Node, settings: &CleanerSettings, stop: &StopSignal) {
    while let Some(mut round) = node.cleaner().begin(settings) {
        loop {
            if stop.is_set() {
                node.cleaner().abandon(round);
                return;
            }
            match node.cleaner().step(round, CLEANER_STEP_BYTES).0 {
                Some(more) => round = more,
                None => break,
            }
        }
    }
}
