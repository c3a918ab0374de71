//! Quantiles of recent durations, for Kafka's request times.
//!
//! Kafka samples durations with a weight that decays exponentially. Here requests count in fine buckets, and each scrape moves those
//! counts into weights that decay at the same rate. As in Kafka, the quantiles keep their values while no request arrives.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::sharded::Sharded;

/// Each power of two has 16 buckets, so a bucket's middle is within about 3% of its durations.
const PRECISION_BITS: u32 = 4;
/// Covers `u32::MAX` microseconds, which is over an hour.
const BUCKETS: usize = bucket_of(u32::MAX) + 1;
/// After five minutes, a duration has 1% of its weight.
const DECAY_PER_SECOND: f64 = 0.015;

#[derive(Debug, Default)]
pub(super) struct RecentDurations {
    /// Counts since the last scrape. Allocated on first use, because most APIs are never called.
    counts: OnceLock<Sharded<[AtomicU64; BUCKETS]>>,
    /// The weight of each bucket, and when it last changed.
    weights: Mutex<Option<(Vec<f64>, Instant)>>,
}

impl RecentDurations {
    pub(super) fn observe(&self, duration: Duration) {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        let new = || Sharded::per_thread(|| [const { AtomicU64::new(0) }; BUCKETS]);
        self.counts.get_or_init(new).local()[bucket_of(micros)].fetch_add(1, Relaxed);
    }

    /// The quantiles in milliseconds; `None` before the first duration.
    pub(super) fn quantiles_ms<const N: usize>(&self, quantiles: [f64; N], now: Instant) -> Option<[f64; N]> {
        let (shards, mut state) = (self.counts.get()?, self.weights.lock());
        let take = |bucket: usize| shards.iter().map(|it| it[bucket].swap(0, Relaxed)).sum::<u64>();
        let mut new: Vec<f64> = (0..BUCKETS).map(|bucket| take(bucket) as f64).collect();
        if new.iter().any(|count| *count > 0.0) {
            if let Some((old, changed)) = &*state {
                let kept = (-DECAY_PER_SECOND * now.duration_since(*changed).as_secs_f64()).exp();
                new.iter_mut().zip(old).for_each(|(new, old)| *new += old * kept);
            }
            *state = Some((new, now));
        }
        let (weights, _) = state.as_ref()?;
        let total: f64 = weights.iter().sum();
        Some(quantiles.map(|quantile| {
            let mut sum = 0.0;
            let below = weights.iter().take_while(|weight| {
                sum += **weight;
                sum < quantile * total
            });
            middle_micros(below.count()) as f64 / 1e3
        }))
    }
}

const fn bucket_of(micros: u32) -> usize {
    let shift = (micros | (1 << PRECISION_BITS)).ilog2() - PRECISION_BITS;
    ((shift << PRECISION_BITS) + (micros >> shift)) as usize
}

fn middle_micros(bucket: usize) -> u64 {
    let shift = (bucket as u64 >> PRECISION_BITS).saturating_sub(1);
    ((bucket as u64 - (shift << PRECISION_BITS)) << shift) + (1 << shift) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_precise() {
        for micros in (0..5_000).chain((0..=u32::MAX).step_by(65_537)) {
            let error = middle_micros(bucket_of(micros)).abs_diff(micros.into());
            assert!(error <= u64::from(micros) / 32, "{micros}");
        }
    }

    #[test]
    fn only_newer_durations_displace_old_ones() {
        let (recent, start) = (RecentDurations::default(), Instant::now());
        let after = |count, ms, seconds| {
            (0..count).for_each(|_| recent.observe(Duration::from_millis(ms)));
            let quantiles = recent.quantiles_ms([0.5, 0.99], start + Duration::from_secs(seconds));
            quantiles.map(|it| it.map(f64::round))
        };
        assert_eq!(after(0, 0, 0), None);
        assert_eq!(after(10, 500, 0), Some([500.0, 500.0]));
        assert_eq!(after(90, 2, 1), Some([2.0, 500.0]));
        assert_eq!(after(90, 2, 300), Some([2.0, 2.0]));
        assert_eq!(after(0, 0, 1_000_000), Some([2.0, 2.0]));
    }
}
