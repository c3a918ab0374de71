//! Runs a simulation's seeds from tests. `PREFIX_SEEDS` sets the number of seeds, `PREFIX_FIRST` the first seed, and
//! `PREFIX_SEED` replays one seed with a trace.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use storage::planted::{Bug, plant};
use weir_coordinator::service::planted::{PLANTED, ServiceBug};

use crate::simulation::{Report, Violation};

const UNPOISONED: &str = "the lock is not poisoned";

/// Parses an environment variable as a number.
pub fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs the seeds and sums their reports. Panics if any violates an invariant. `run` takes a seed and whether to print the trace.
pub fn check_seeds(
    prefix: &str,
    default_count: u64,
    run: impl Fn(u64, bool) -> Result<Report, Violation> + Sync,
) -> Report {
    if let Some(seed) = replay_seed(prefix) {
        let report = run(seed, true).unwrap_or_else(|violation| panic!("{violation}"));
        eprintln!("{report}");
        return report;
    }
    let first = env_number(&format!("{prefix}_FIRST")).unwrap_or(0);
    let count = env_number(&format!("{prefix}_SEEDS")).unwrap_or(default_count);
    let violations = Mutex::new(Vec::new());
    let total = run_all(first, count, cores(), |seed| {
        let result = run(seed, false).map_err(|violation| violations.lock().expect(UNPOISONED).push(violation));
        result.ok()
    });
    let violations = violations.into_inner().expect(UNPOISONED);
    eprintln!("{total}");
    for violation in &violations {
        eprintln!("{violation}");
    }
    assert!(violations.is_empty(), "{} seeds failed", violations.len());
    total
}

/// How many threads can run at once.
pub fn cores() -> u64 {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64)
}

/// Runs `count` seeds in parallel, starting at `first`, and sums their reports.
pub fn run_all(first: u64, count: u64, threads: u64, run: impl Fn(u64) -> Option<Report> + Sync) -> Report {
    let (next, total) = (AtomicU64::new(0), Mutex::new(Report::default()));
    let seeds = || {
        let index = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|index| *index < count);
        first.checked_add(index?)
    };
    std::thread::scope(|scope| {
        for _ in 0..threads.min(count) {
            scope.spawn(|| {
                for report in std::iter::from_fn(seeds).filter_map(&run) {
                    total.lock().expect(UNPOISONED).add(&report);
                }
            });
        }
    });
    total.into_inner().expect(UNPOISONED)
}

/// A bug that a test can plant in its own thread.
pub trait Plantable: Copy + std::fmt::Debug {
    /// Enables the bug; `None` disables it.
    fn plant(bug: Option<Self>);
}

impl Plantable for Bug {
    fn plant(bug: Option<Self>) {
        plant(bug);
    }
}

impl Plantable for ServiceBug {
    fn plant(bug: Option<Self>) {
        PLANTED.set(bug);
    }
}

/// Plants a bug and asserts that at least one of the seeds detects it.
pub fn assert_caught<B: Plantable>(
    bug: B,
    seeds: impl Iterator<Item = u64>,
    prefix: &str,
    run: impl Fn(u64, bool) -> Result<Report, Violation>,
) {
    B::plant(Some(bug));
    if let Some(seed) = replay_seed(prefix) {
        run(seed, true).expect_err("the planted bug is detected");
        return;
    }
    for seed in seeds {
        if let Err(violation) = run(seed, false) {
            B::plant(None);
            if let Err(violation) = run(seed, false) {
                panic!("the seed also fails without {bug:?}: {violation}");
            }
            eprintln!("{bug:?} is caught by seed {seed}: {violation}");
            return;
        }
    }
    panic!("{bug:?} is not caught by its seeds; if they are stale, `./test reseed` prints new ones");
}

/// Returns the seed in `PREFIX_SEED`, if set, and enables log output.
fn replay_seed(prefix: &str) -> Option<u64> {
    let seed = env_number(&format!("{prefix}_SEED"))?;
    print_events();
    Some(seed)
}

/// Prints the nodes' log events to stderr, filtered by `RUST_LOG`.
pub fn print_events() {
    let filter = EnvFilter::builder()
        .with_default_directive(LevelFilter::INFO.into())
        .from_env_lossy();
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .without_time()
        .init();
}
