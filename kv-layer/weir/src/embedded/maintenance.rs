//! The background threads of an embedded node: housekeeping, row expiry, retries, scrubbing and log compaction.

use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use node::config::NodeConfig;
use node::{CleanerSettings, Node};
use parking_lot::{Condvar, Mutex};
use tables::Tables;

/// Between two looks at what is due.
const HOUSEKEEPING: Duration = Duration::from_millis(20);
/// Until rows go that have ended.
const ENDING: Duration = Duration::from_secs(1);
/// Until what the disk has refused is tried again, and the scrub goes on.
const RETRY: Duration = Duration::from_secs(2);
/// The longest that the cleaner leaves a log that is due.
const CLEANING: Duration = Duration::from_secs(15);
/// Bytes that the cleaner handles before it looks whether it is to end.
const STEP_BYTES: u64 = 16 << 20;

/// The threads. Dropping this stops them.
pub(crate) struct Maintenance {
    ending: Arc<StopSignal>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct StopSignal {
    has_come: Mutex<bool>,
    woken: Condvar,
}

impl StopSignal {
    /// Waits so long, or until the end; whether that has come.
    fn wait(&self, time: Duration) -> bool {
        let mut has_come = self.has_come.lock();
        if !*has_come {
            self.woken.wait_for(&mut has_come, time);
        }
        *has_come
    }

    fn has_come(&self) -> bool {
        *self.has_come.lock()
    }
}

impl Maintenance {
    pub(crate) fn start(node: &Arc<Node>, tables: &Arc<Tables>, config: &NodeConfig) -> io::Result<Self> {
        let mut maintenance = Maintenance {
            ending: Arc::default(),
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
        maintenance.every(HOUSEKEEPING, "weir-housekeep", node, |node, _| node.housekeep())?;
        let tables = tables.clone();
        maintenance.every(ENDING, "weir-ending", node, move |_, _| tables.housekeep())?;
        maintenance.every(RETRY, "weir-retry", node, move |node, _| {
            node.retry_refused();
            if rate > 0 {
                node.scrubber().run(rate * RETRY.as_secs(), interval_ms);
            }
        })?;
        maintenance.every(CLEANING, "weir-clean", node, move |node, ending| {
            clean(node, &cleaner, ending)
        })?;
        Ok(maintenance)
    }

    fn every(
        &mut self,
        time: Duration,
        name: &str,
        node: &Arc<Node>,
        work: impl Fn(&Node, &StopSignal) + Send + 'static,
    ) -> io::Result<()> {
        let (node, ending) = (node.clone(), self.ending.clone());
        let run = move || {
            while !ending.wait(time) {
                work(&node, &ending);
            }
        };
        self.threads.push(Builder::new().name(name.to_owned()).spawn(run)?);
        Ok(())
    }
}

/// They end, each within a step.
impl Drop for Maintenance {
    fn drop(&mut self) {
        *self.ending.has_come.lock() = true;
        self.ending.woken.notify_all();
        for thread in self.threads.drain(..) {
            // A thread that has panicked has said so.
            let _ = thread.join();
        }
    }
}

/// Cleans all logs that are due.
fn clean(node: &Node, settings: &CleanerSettings, ending: &StopSignal) {
    while let Some(mut round) = node.cleaner().begin(settings) {
        loop {
            if ending.has_come() {
                node.cleaner().abandon(round);
                return;
            }
            match node.cleaner().step(round, STEP_BYTES).0 {
                Some(more) => round = more,
                None => break,
            }
        }
    }
}
