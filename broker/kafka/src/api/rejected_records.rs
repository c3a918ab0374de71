//! Produced records that tables reject: counted by topic and reason, and logged at a limited rate.
//!
//! Many clients show only the error code, so the broker's log is where an operator finds the cause. It never has keys or values.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node::metadata::image::Image;
use parking_lot::Mutex;
use weir_metrics::{Collector, Kind, TextWriter};

/// The minimum interval between warnings for one topic and reason.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Beyond this many series, the one that was logged longest ago is dropped.
const MAX_SERIES: usize = 1000;

/// Counts by topic and reason.
#[derive(Debug, Default)]
pub struct RejectedRecords(Mutex<BTreeMap<(Arc<str>, &'static str), RejectionCounter>>);

#[derive(Debug, Default)]
struct RejectionCounter {
    records: u64,
    logged: Option<Instant>,
}

impl RejectedRecords {
    /// Drops the series of topics that no longer exist.
    pub fn forget_deleted_topics(&self, image: &Image) {
        self.0.lock().retain(|(topic, _), _| image.topic(topic).is_some());
    }

    /// Counts one rejected record. `fix` builds the advice for the warning, and is called only if a warning is due.
    pub(super) fn record_rejection(&self, topic: &Arc<str>, reason: &'static str, fix: impl FnOnce() -> String) {
        let key = (topic.clone(), reason);
        let mut all = self.0.lock();
        if all.len() >= MAX_SERIES
            && !all.contains_key(&key)
            && let Some((oldest, _)) = all.iter().min_by_key(|(_, series)| series.logged)
        {
            let oldest = oldest.clone();
            all.remove(&oldest);
        }
        let series = all.entry(key).or_default();
        series.records += 1;
        if series.logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            series.logged = Some(Instant::now());
            let total = series.records;
            drop(all);
            tracing::warn!(%topic, reason, total, "table rejects produced records: {}", fix());
        }
    }
}

impl Collector for RejectedRecords {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Produced records that a table rejected as invalid rows; the whole batch is rejected";
        out.family("weir_tables_rejected_records_total", Kind::Counter, help);
        for ((topic, reason), series) in self.0.lock().iter() {
            out.sample(&[("topic", topic), ("reason", reason)], series.records);
        }
    }
}
