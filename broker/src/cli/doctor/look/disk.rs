//! A data directory: whose it is, when it was written, how long a sync takes in it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use jiff::Timestamp;

use crate::cli::doctor::facts::Syncs;

/// Syncs that are timed; no further one begins after so long.
const SYNCS: usize = 32;
const SYNCS_FOR: Duration = Duration::from_secs(2);

/// The ids of the cluster and the node that `weir.meta` names, whatever the format of the data.
pub(super) fn owner(dir: &Path) -> Option<(String, i32)> {
    let meta = fs::read_to_string(dir.join("weir.meta")).ok()?;
    let value = |name: &str| meta.lines().find_map(|line| line.strip_prefix(name));
    Some((value("cluster.id=")?.to_owned(), value("node.id=")?.parse().ok()?))
}

/// In milliseconds since 1970.
pub(super) fn journal_written(dir: &Path) -> Option<i64> {
    let files = fs::read_dir(dir.join("journal")).ok()?;
    let newest = files
        .filter_map(|file| file.ok()?.metadata().ok()?.modified().ok())
        .max()?;
    Some(Timestamp::try_from(newest).ok()?.as_millisecond())
}

/// Appends and syncs as a produce does, in a file that loses its name before anything is written.
pub(super) fn time_syncs(dir: &Path) -> io::Result<Syncs> {
    let path = dir.join(format!(".doctor-{:016x}", rand::random::<u64>()));
    let mut file = File::create_new(&path)?;
    fs::remove_file(&path)?;
    // Not zeroes, which some filesystems do not write.
    let page: [u8; 4096] = std::array::from_fn(|_| rand::random());
    let (begin, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || (times.len() < SYNCS && begin.elapsed() < SYNCS_FOR) {
        let begin = Instant::now();
        file.write_all(&page)?;
        file.sync_data()?;
        times.push(begin.elapsed().as_secs_f64() * 1000.0);
    }
    times.sort_by(f64::total_cmp);
    Ok(Syncs {
        median_ms: times[times.len() / 2],
        slowest_ms: times[times.len() - 1],
    })
}
