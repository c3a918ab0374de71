//! Inspects a data directory: its node, its last write, and its fsync latency.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use node::dirs::roster::{Listed, Roster, first_of};
use storage::disk::RealDisk;

use crate::doctor::facts::SyncLatency;

/// Measuring stops after this many fsyncs or this much time.
const MAX_SYNC_SAMPLES: usize = 32;
const MAX_SAMPLING_TIME: Duration = Duration::from_secs(2);

/// Reads the cluster id and node id from `weir.meta`, regardless of the data format version.
pub(super) fn read_cluster_and_node_id(dir: &Path) -> Option<(String, i32)> {
    let meta = fs::read_to_string(dir.join("weir.meta")).ok()?;
    let value = |name: &str| meta.lines().find_map(|line| line.strip_prefix(name));
    Some((value("cluster.id=")?.to_owned(), value("node.id=")?.parse().ok()?))
}

/// Returns the node's other available log directories, given its first.
pub(super) fn other_log_dirs(first: &Path, skipped: &mut Vec<String>) -> Vec<PathBuf> {
    let disk = RealDisk::to_read(1);
    let Ok(Some(roster)) = Roster::read(&disk, first) else {
        return Vec::new();
    };
    let is_present = |listed: &&Listed| {
        let why = roster.absence_reason(&disk, listed);
        skipped.extend(
            why.iter()
                .map(|why| format!("{}, one of log.dirs: {why}", listed.path.display())),
        );
        why.is_none()
    };
    let present = roster.listed.iter().filter(is_present);
    present.filter_map(|listed| listed.path.canonicalize().ok()).collect()
}

/// Whether `dir` is one of a node's log directories other than the first.
pub(super) fn is_secondary_log_dir(dir: &Path) -> bool {
    first_of(&RealDisk::to_read(1), dir).is_some()
}

pub(super) fn journal_mtime_ms(dir: &Path) -> Option<i64> {
    let files = fs::read_dir(dir.join("journal")).ok()?;
    let newest = files
        .filter_map(|file| file.ok()?.metadata().ok()?.modified().ok())
        .max()?;
    Some(Timestamp::try_from(newest).ok()?.as_millisecond())
}

/// Times appends with fsync, as a produce does them. The file is unlinked before the first write.
pub(super) fn measure_fsync_latency(dir: &Path) -> io::Result<SyncLatency> {
    let path = dir.join(format!(".doctor-{:016x}", rand::random::<u64>()));
    let mut file = File::create_new(&path)?;
    fs::remove_file(&path)?;
    // Random data, because some filesystems skip writing zeroes.
    let page: [u8; 4096] = std::array::from_fn(|_| rand::random());
    let (begin, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || (times.len() < MAX_SYNC_SAMPLES && begin.elapsed() < MAX_SAMPLING_TIME) {
        let begin = Instant::now();
        file.write_all(&page)?;
        file.sync_data()?;
        times.push(begin.elapsed().as_secs_f64() * 1000.0);
    }
    times.sort_by(f64::total_cmp);
    Ok(SyncLatency {
        median_ms: times[times.len() / 2],
        slowest_ms: times[times.len() - 1],
    })
}
