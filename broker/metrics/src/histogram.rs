//! A latency histogram with fixed buckets.
//!
//! The exporter's histogram buffers every sample until the next scrape. This one costs two relaxed additions per sample
//! and no memory.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Upper bounds of the buckets, microseconds; a last bucket takes the rest.
pub(super) const BOUNDS_MICROS: [u64; 16] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000,
    30_000_000,
];

#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_micros: AtomicU64,
}

impl Histogram {
    /// Counts one duration.
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        self.buckets[bucket].fetch_add(1, Relaxed);
        self.sum_micros.fetch_add(micros, Relaxed);
    }

    /// Adds all durations of another histogram.
    pub(super) fn add(&self, other: &Histogram) {
        for (bucket, added) in self.buckets.iter().zip(&other.buckets) {
            bucket.fetch_add(added.load(Relaxed), Relaxed);
        }
        self.sum_micros.fetch_add(other.sum_micros.load(Relaxed), Relaxed);
    }

    /// Returns the non-cumulative bucket counts, with `+Inf` last, and the sum in microseconds.
    pub(super) fn snapshot(&self) -> ([u64; BOUNDS_MICROS.len() + 1], u64) {
        (
            std::array::from_fn(|i| self.buckets[i].load(Relaxed)),
            self.sum_micros.load(Relaxed),
        )
    }

    /// The number of samples.
    pub fn count(&self) -> u64 {
        self.snapshot().0.iter().sum()
    }
}
