//! Minimal disk and network probes, run alongside the broker benchmarks to show the machine's limits at that time.
//! Their files are unlinked, so nothing is left behind.

mod disk;
mod loopback;

use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process;
use std::time::Duration;

use crate::print;

/// Options of `probe`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// What to measure
    #[arg(value_enum)]
    what: ProbeKind,
    /// A directory on the disk under test
    #[arg(long)]
    dir: PathBuf,
    /// Duration in seconds
    #[arg(long, default_value_t = 1.0)]
    seconds: f64,
}

/// What can be measured.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum ProbeKind {
    /// Throughput of sendfile over one loopback TCP connection
    Loopback,
    /// Page cache throughput with 1 MB writes
    Write,
    /// Disk throughput with a sync after every 4 MB
    Sync,
    /// Latency of a 16 KB append and its sync
    Fsync,
    /// Latency of one direct, synced 16 KB overwrite
    Dsync,
}

/// Runs a probe and prints the result as a line of JSON.
pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let time = Duration::try_from_secs_f64(options.seconds).map_err(|_| "--seconds is not a valid duration")?;
    let file = unlinked_file(&options.dir)
        .map_err(|error| format!("cannot create a file in {}: {error}", options.dir.display()))?;
    match options.what {
        ProbeKind::Loopback => print(&loopback::loopback(&file, time)?),
        ProbeKind::Write => print(&disk::measure_cached_writes(&file, time)?),
        ProbeKind::Sync => print(&disk::measure_synced_writes(&file, time)?),
        ProbeKind::Dsync => print(&disk::measure_dsync_latency(&options.dir, time)?),
        ProbeKind::Fsync => print(&disk::measure_fsync_latency(&file, time)?),
    }
}

/// Creates a file in `directory` and unlinks it.
fn unlinked_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("weir-bench-probe-{}", process::id()));
    let file = File::options().read(true).write(true).create_new(true).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
