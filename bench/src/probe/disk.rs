//! Write throughput and sync latency of the page cache and the disk.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::floor::ring::{Ring, alloc_aligned};

/// Write size in the bandwidth probes.
const CHUNK: usize = 1_000_000;
/// File size of the page cache probe, small enough not to trigger immediate writeback.
const CACHED_BYTES: u64 = 256 * CHUNK as u64;
/// Bytes between two syncs.
const BYTES_PER_SYNC: u64 = 4 * CHUNK as u64;
/// The synced file is truncated at this size, so that it cannot fill the disk.
const MAX_FILE_BYTES: u64 = 4_000 * CHUNK as u64;
/// Write size in the latency probes.
const APPEND_BYTES: usize = 16 * 1024;
/// File size of the direct write probe.
const RING_BYTES: usize = 64 << 20;

/// Longer latencies are clamped to this.
const MAX_LATENCY_NS: u64 = 60_000_000_000;

#[derive(Debug, Serialize)]
pub(super) struct Bandwidth {
    gb_per_s: f64,
}

#[derive(Debug, Serialize)]
pub(super) struct Latency {
    p50_ms: f64,
    p90_ms: f64,
    p99_ms: f64,
    max_ms: f64,
}

/// Repeatedly overwrites the same cached pages. The first pass is not timed, because a VM may have to fault in that
/// memory.
pub(super) fn measure_cached_writes(file: &File, time: Duration) -> io::Result<Bandwidth> {
    let chunk = vec![0x5a; CHUNK];
    let fill = || {
        (0..CACHED_BYTES)
            .step_by(CHUNK)
            .try_for_each(|position| file.write_all_at(&chunk, position))
    };
    fill()?;
    let (mut bytes, begun) = (0, Instant::now());
    while begun.elapsed() < time {
        fill()?;
        bytes += CACHED_BYTES;
    }
    Ok(bandwidth(bytes, begun.elapsed()))
}

/// Writes a growing file, synced every [`BYTES_PER_SYNC`] bytes.
pub(super) fn measure_synced_writes(file: &File, time: Duration) -> io::Result<Bandwidth> {
    let chunk = vec![0x5a; CHUNK];
    let (mut bytes, begun) = (0, Instant::now());
    while begun.elapsed() < time {
        if bytes % MAX_FILE_BYTES == 0 {
            file.set_len(0)?;
        }
        for _ in (0..BYTES_PER_SYNC).step_by(CHUNK) {
            file.write_all_at(&chunk, bytes % MAX_FILE_BYTES)?;
            bytes += CHUNK as u64;
        }
        file.sync_data()?;
    }
    Ok(bandwidth(bytes, begun.elapsed()))
}

/// Measures the latency of an append followed by fdatasync.
pub(super) fn measure_fsync_latency(file: &File, time: Duration) -> io::Result<Latency> {
    let append = [0x5a; APPEND_BYTES];
    let mut position = 0;
    measure_latency(time, || {
        file.write_all_at(&append, position)?;
        position += APPEND_BYTES as u64;
        file.sync_data()
    })
}

/// Measures the latency of an `O_DIRECT | O_DSYNC` overwrite.
pub(super) fn measure_dsync_latency(directory: &Path, time: Duration) -> io::Result<Latency> {
    let mut ring = Ring::create(directory, RING_BYTES)?;
    let (mut memory, start) = alloc_aligned(APPEND_BYTES);
    memory.fill(0x5a);
    measure_latency(time, || ring.write(&memory[start..]))
}

fn measure_latency(time: Duration, mut write: impl FnMut() -> io::Result<()>) -> io::Result<Latency> {
    let mut times = Histogram::<u64>::new_with_max(MAX_LATENCY_NS, 3).map_err(io::Error::other)?;
    let begun = Instant::now();
    while begun.elapsed() < time {
        let started = Instant::now();
        write()?;
        times.saturating_record(u64::try_from(started.elapsed().as_nanos()).unwrap_or(u64::MAX));
    }
    let at = |quantile| times.value_at_quantile(quantile) as f64 / 1e6;
    Ok(Latency {
        p50_ms: at(0.5),
        p90_ms: at(0.9),
        p99_ms: at(0.99),
        max_ms: at(1.0),
    })
}

fn bandwidth(bytes: u64, time: Duration) -> Bandwidth {
    Bandwidth {
        gb_per_s: bytes as f64 / 1e9 / time.as_secs_f64(),
    }
}
