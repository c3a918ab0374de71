//! A data directory: whose it is, when it was written, how long a sync takes in it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use node::dirs::roster::{Listed, Roster, first_of};
use storage::disk::RealDisk;

use crate::doctor::facts::Syncs;

/// Syncs that are timed; no further one begins after so long.
const SYNCS: usize = 32;
const SYNCS_FOR: Duration = Duration::from_secs(2);

/// The ids of the cluster and the node that `weir.meta` names, whatever the format of the data.
pub(super) fn owner(dir: &Path) -> Option<(String, i32)> {
    let meta = fs::read_to_string(dir.join("weir.meta")).ok()?;
    let value = |name: &str| meta.lines().find_map(|line| line.strip_prefix(name));
    Some((value("cluster.id=")?.to_owned(), value("node.id=")?.parse().ok()?))
}

/// The other directories of the node whose first this is, as far as they are there.
pub(super) fn further(first: &Path, unseen: &mut Vec<String>) -> Vec<PathBuf> {
    let disk = RealDisk::to_read(1);
    let Ok(Some(roster)) = Roster::read(&disk, first) else {
        return Vec::new();
    };
    let is_there = |listed: &&Listed| {
        let why = roster.why_absent(&disk, listed);
        unseen.extend(
            why.iter()
                .map(|why| format!("{}, one of log.dirs: {why}", listed.path.display())),
        );
        why.is_none()
    };
    let there = roster.listed.iter().filter(is_there);
    there.filter_map(|listed| listed.path.canonicalize().ok()).collect()
}

/// Whether it is one of a node's directories beyond the first.
pub(super) fn is_further(dir: &Path) -> bool {
    first_of(&RealDisk::to_read(1), dir).is_some()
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
