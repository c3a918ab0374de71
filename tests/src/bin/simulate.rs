//! Runs the cluster simulation for many seeds in parallel, or traces a single seed.

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Parser;
use weir_tests::cluster::{Options, run};
use weir_tests::seeds::{cores, print_events, run_all};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Tracing filter for the event that is emitted when a log is restored from a write-ahead ring.
const RESTORED_EVENTS: &str = "storage::log::recovery::from_ring=info";
static RESTORED_LOGS: AtomicU64 = AtomicU64::new(0);

/// Deterministic cluster simulation with fault injection. Each seed runs on one thread.
#[derive(Debug, Parser)]
#[command(name = "simulate")]
struct Args {
    /// Number of seeds to run
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// First seed; seeds of 10000000000 and above combine all features
    #[arg(long, value_name = "N", default_value_t = 0)]
    from: u64,
    /// Run only this seed
    #[arg(long, value_name = "N", conflicts_with_all = ["seeds", "from", "threads"])]
    one: Option<u64>,
    /// Print the event trace and the node logs
    #[arg(long, requires = "one")]
    trace: bool,
    /// Number of seeds to run in parallel [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1024))]
    threads: Option<u64>,
}

fn main() -> io::Result<ExitCode> {
    let args = Args::parse();
    if args.trace {
        print_events();
    } else {
        count_restored_logs();
    }
    let (first, count) = match args.one {
        Some(seed) => (seed, 1),
        None => (args.from, args.seeds),
    };
    let violations = AtomicU64::new(0);
    let report = run_all(first, count, args.threads.unwrap_or_else(cores), |seed| {
        let options = Options {
            is_verbose: args.trace,
            ..Options::of(seed)
        };
        let result = run(seed, options).map_err(|violation| {
            violations.fetch_add(1, Ordering::Relaxed);
            // Stdout may be closed. The exit code also reports the failure.
            _ = writeln!(io::stdout(), "{violation}\n");
        });
        result.ok()
    });
    write!(io::stdout(), "{report}")?;
    if !args.trace {
        let restored = RESTORED_LOGS.load(Ordering::Relaxed);
        writeln!(io::stdout(), "{restored} logs were restored from write-ahead rings")?;
    }
    match violations.into_inner() {
        0 => Ok(ExitCode::SUCCESS),
        violations => {
            writeln!(io::stdout(), "{violations} of {count} seeds failed")?;
            Ok(ExitCode::FAILURE)
        }
    }
}

/// Counts events by counting writers: the tracing subscriber requests one writer per event.
fn count_restored_logs() {
    let count = || {
        RESTORED_LOGS.fetch_add(1, Ordering::Relaxed);
        io::sink()
    };
    let subscriber = tracing_subscriber::fmt().with_env_filter(RESTORED_EVENTS);
    subscriber.with_writer(count).init();
}
