//! Counters and gauges whose names and labels are known beforehand.
//!
//! Each `metrics` handle points directly to an atomic. `metrics-exporter-prometheus` only formats the values at scrape
//! time: a process's first recorder calibrates the clock, which is slow on a busy machine and must not delay startup.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use metrics::{Counter, CounterFn, Gauge, Key, KeyName, Level, Metadata, Recorder};
use metrics_exporter_prometheus::PrometheusBuilder;

use super::sharded::Sharded;

/// Required by `Recorder`, but ignored by the exporter.
const METADATA: Metadata<'static> = Metadata::new(module_path!(), Level::INFO, None);

/// The label name and value that distinguish a series within its family.
pub(super) type Label = (&'static str, &'static str);

/// The counters and gauges of one component.
#[derive(Debug, Default)]
pub(super) struct Instruments(Vec<Series>);

#[derive(Debug)]
struct Series {
    name: &'static str,
    help: &'static str,
    label: Option<Label>,
    number: MetricValue,
}

/// The storage behind a metric handle.
#[derive(Debug)]
enum MetricValue {
    Counter(Arc<AtomicU64>),
    Sharded(Arc<ShardedCounter>),
    /// The bits of an `f64`.
    Gauge(Arc<AtomicU64>),
}

#[derive(Debug, Default)]
struct ShardedCounter(Sharded<AtomicU64>);

impl ShardedCounter {
    fn sum(&self) -> u64 {
        self.0.iter().map(|shard| shard.load(Relaxed)).sum()
    }
}

impl CounterFn for ShardedCounter {
    fn increment(&self, value: u64) {
        self.0.local().fetch_add(value, Relaxed);
    }

    fn absolute(&self, value: u64) {
        self.increment(value.saturating_sub(self.sum()));
    }
}

impl Instruments {
    /// Registers a counter. Its name must end in `_total`.
    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, label: Option<Label>) -> Counter {
        let number = Arc::new(AtomicU64::new(0));
        self.add(name, help, label, MetricValue::Counter(number.clone()));
        Counter::from_arc(number)
    }

    /// Registers a per-thread counter, for values that every request updates.
    pub(super) fn sharded_counter(&mut self, name: &'static str, help: &'static str) -> Counter {
        let number = Arc::<ShardedCounter>::default();
        self.add(name, help, None, MetricValue::Sharded(number.clone()));
        Counter::from_arc(number)
    }

    /// Registers a gauge.
    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str) -> Gauge {
        let number = Arc::new(AtomicU64::new(0f64.to_bits()));
        self.add(name, help, None, MetricValue::Gauge(number.clone()));
        Gauge::from_arc(number)
    }

    fn add(&mut self, name: &'static str, help: &'static str, label: Option<Label>, number: MetricValue) {
        self.0.push(Series {
            name,
            help,
            label,
            number,
        });
    }

    /// The value of a counter.
    pub(super) fn counter_value(&self, name: &str, label: Option<Label>) -> u64 {
        let is_match = |series: &&Series| series.name == name && series.label == label;
        match self.0.iter().find(is_match).map(|series| &series.number) {
            Some(MetricValue::Counter(number)) => number.load(Relaxed),
            Some(MetricValue::Sharded(number)) => number.sum(),
            other => panic!("{name} {label:?} is {other:?}"),
        }
    }
}

impl Series {
    /// Copies the current value into `recorder`.
    fn export(&self, recorder: &impl Recorder) {
        let (name, help) = (KeyName::from(self.name), self.help.into());
        let key = Key::from_parts(self.name, self.label.as_slice());
        match &self.number {
            MetricValue::Counter(number) => {
                recorder.describe_counter(name, None, help);
                recorder
                    .register_counter(&key, &METADATA)
                    .absolute(number.load(Relaxed));
            }
            MetricValue::Sharded(number) => {
                recorder.describe_counter(name, None, help);
                recorder.register_counter(&key, &METADATA).absolute(number.sum());
            }
            MetricValue::Gauge(number) => {
                recorder.describe_gauge(name, None, help);
                let value = f64::from_bits(number.load(Relaxed));
                recorder.register_gauge(&key, &METADATA).set(value);
            }
        }
    }
}

/// Renders the series sorted by name and label, so that scrapes can be compared. The exporter's own order varies.
pub(super) fn render(parts: &[&Instruments]) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    let series = parts.iter().flat_map(|part| &part.0);
    series.for_each(|series| series.export(&recorder));
    let text = recorder.handle().render();
    // The exporter ends each family with an empty line. "# HELP" and "# TYPE" sort before the samples.
    let mut families: Vec<Vec<&str>> = text.split_terminator("\n\n").map(|it| it.lines().collect()).collect();
    families.iter_mut().for_each(|lines| lines.sort_unstable());
    families.sort_unstable();
    families.iter().flatten().flat_map(|line| [line, "\n"]).collect()
}
