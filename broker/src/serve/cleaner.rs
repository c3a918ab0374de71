//! Log cleaner threads. They follow `log.cleaner.threads` and share `log.cleaner.io.max.bytes.per.second`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node::{CleanRound, CleanerSettings, Node};
use parking_lot::{Condvar, Mutex};
use uuid::Uuid;
use weir_config::{BrokerConfig, CleanerConfig};
use weir_network::rate_limit::{LOOK, RateLimiter};

/// Lower bound for `log.cleaner.backoff.ms`, because searching for a log to clean has a cost.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// How often to check whether the controller has confirmed the settings of a cleaning round.
const CONFIG_CONFIRMATION_POLL: Duration = Duration::from_millis(10);
/// Maximum size of one thread's offset map, as in Kafka.
const MAX_OFFSET_MAP_BYTES: usize = i32::MAX as usize;

pub(super) struct CleanerThreads {
    shared: Arc<CleanerState>,
    manager: JoinHandle<()>,
}

struct CleanerState {
    node: Arc<Node>,
    config: Arc<ArcSwap<BrokerConfig>>,
    hash_key: (u64, u64),
    is_stopping: Mutex<bool>,
    stop_signal: Condvar,
    rate_limiter: Mutex<RateLimiter>,
}

impl CleanerThreads {
    pub(super) fn start(node: Arc<Node>, config: Arc<ArcSwap<BrokerConfig>>) -> std::io::Result<Self> {
        let shared = Arc::new(CleanerState {
            node,
            config,
            hash_key: Uuid::new_v4().as_u64_pair(),
            is_stopping: Mutex::new(false),
            stop_signal: Condvar::new(),
            rate_limiter: Mutex::new(RateLimiter::new(Instant::now())),
        });
        let managing = shared.clone();
        let manager = std::thread::Builder::new()
            .name("weir-cleaner".to_string())
            .spawn(move || managing.supervise_threads())?;
        Ok(CleanerThreads { shared, manager })
    }

    /// Stops and joins the threads. Each finishes its current step first.
    pub(super) fn stop(self) {
        *self.shared.is_stopping.lock() = true;
        self.shared.stop_signal.notify_all();
        let _ = self.manager.join();
    }
}

impl CleanerState {
    /// Keeps the configured number of threads running.
    fn supervise_threads(self: Arc<Self>) {
        let mut threads: Vec<Option<JoinHandle<()>>> = Vec::new();
        loop {
            let wanted = self.configured_threads();
            threads.resize_with(threads.len().max(wanted), || None);
            for (number, thread) in threads.iter_mut().enumerate().take(wanted) {
                if thread.as_ref().is_none_or(JoinHandle::is_finished) {
                    *thread = self.clone().spawn_worker(number);
                }
            }
            if self.sleep_or_stop(LOOK) {
                break;
            }
        }
        for thread in threads.into_iter().flatten() {
            let _ = thread.join();
        }
    }

    fn spawn_worker(self: Arc<Self>, number: usize) -> Option<JoinHandle<()>> {
        let work = move || {
            // After a panic the thread is replaced. The partition it was cleaning is skipped until the broker restarts.
            if catch_unwind(AssertUnwindSafe(|| self.worker_loop(number))).is_err() {
                tracing::error!(number, "a log cleaner thread failed");
            }
        };
        let thread = std::thread::Builder::new().name(format!("weir-cleaner-{number}"));
        match thread.spawn(work) {
            Ok(thread) => Some(thread),
            Err(error) => {
                tracing::error!(number, %error, "cannot start a log cleaner thread");
                None
            }
        }
    }

    fn configured_threads(&self) -> usize {
        let cleaner = &self.config.load().node.cleaner;
        if cleaner.enable { cleaner.threads } else { 0 }
    }

    fn worker_loop(&self, number: usize) {
        while number < self.configured_threads() && !*self.is_stopping.lock() {
            let cleaner = self.config.load().node.cleaner.clone();
            match self.node.cleaner().begin(&self.settings(&cleaner)) {
                Some(round) => self.run_round(round, number),
                None => self.back_off(number),
            }
        }
    }

    /// Waits for `log.cleaner.backoff.ms`, which may change meanwhile, as may the number of threads.
    fn back_off(&self, number: usize) {
        let began = Instant::now();
        loop {
            let time = Duration::from_millis(self.config.load().node.cleaner.backoff_ms).max(MIN_BACKOFF);
            let left = time.saturating_sub(began.elapsed());
            if left.is_zero() || number >= self.configured_threads() || self.sleep_or_stop(left.min(LOOK)) {
                return;
            }
        }
    }

    fn run_round(&self, round: CleanRound, number: usize) {
        let mut round = Some(round);
        while let Some(current) = round.take() {
            let Some(step) = self.throttle(number) else {
                self.node.cleaner().abandon(current);
                return;
            };
            let (next, bytes) = self.node.cleaner().step(current, step);
            self.rate_limiter.lock().add(bytes);
            if next.as_ref().is_some_and(CleanRound::awaits_confirmation) {
                self.sleep_or_stop(CONFIG_CONFIRMATION_POLL);
            }
            round = next;
        }
    }

    fn settings(&self, cleaner: &CleanerConfig) -> CleanerSettings {
        let threads = cleaner.threads.max(1);
        CleanerSettings {
            map_bytes: (cleaner.dedupe_buffer_size / threads).min(MAX_OFFSET_MAP_BYTES),
            load_factor: cleaner.io_buffer_load_factor,
            // One buffer to read, one to write.
            io_bytes: cleaner.io_buffer_size / threads / 2,
            max_decompressed: self.config.load().node.log.max_decompressed_batch_bytes,
            secret: self.hash_key,
        }
    }

    /// Waits for the rate limiter. Returns the byte budget of the next step, or `None` if the thread must stop.
    fn throttle(&self, number: usize) -> Option<u64> {
        loop {
            let rate = self.config.load().node.cleaner.io_max_bytes_per_second;
            let delay = self.rate_limiter.lock().wait(Instant::now(), rate);
            if number >= self.configured_threads() || self.sleep_or_stop(delay.unwrap_or_default()) {
                return None;
            }
            if delay.is_none() {
                return Some(RateLimiter::step(rate));
            }
        }
    }

    /// Sleeps for `time` or until shutdown. Returns `true` on shutdown.
    fn sleep_or_stop(&self, time: Duration) -> bool {
        let mut is_stopping = self.is_stopping.lock();
        if !*is_stopping && !time.is_zero() {
            self.stop_signal.wait_for(&mut is_stopping, time);
        }
        *is_stopping
    }
}
