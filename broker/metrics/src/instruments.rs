//! Counters and gauges whose names and labels are known beforehand.
//!
//! Who counts has a handle of the crate `metrics` to a number of its own. At a scrape `metrics-exporter-prometheus` is given
//! the numbers and writes them. It has no part in the counting: the first recorder of a process measures the clock, which takes
//! long on a busy machine, and no start waits for that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use metrics::{Counter, CounterFn, Gauge, Key, KeyName, Level, Metadata, Recorder};
use metrics_exporter_prometheus::PrometheusBuilder;

use super::sharded::Sharded;

/// Recorders ask for it; the exporter's looks at nothing in it.
const METADATA: Metadata<'static> = Metadata::new(module_path!(), Level::INFO, None);

/// The label of a series, where its family has several.
pub(super) type Label = (&'static str, &'static str);

/// The instruments of one part of a broker.
#[derive(Debug, Default)]
pub(super) struct Instruments(Vec<Series>);

#[derive(Debug)]
struct Series {
    name: &'static str,
    help: &'static str,
    label: Option<Label>,
    number: Number,
}

/// What stands behind a handle.
#[derive(Debug)]
enum Number {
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
    /// A counter at 0. Its name ends in `_total`.
    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, label: Option<Label>) -> Counter {
        let number = Arc::new(AtomicU64::new(0));
        self.add(name, help, label, Number::Counter(number.clone()));
        Counter::from_arc(number)
    }

    /// A counter that every request adds to.
    pub(super) fn sharded_counter(&mut self, name: &'static str, help: &'static str) -> Counter {
        let number = Arc::<ShardedCounter>::default();
        self.add(name, help, None, Number::Sharded(number.clone()));
        Counter::from_arc(number)
    }

    /// A gauge at 0.
    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str) -> Gauge {
        let number = Arc::new(AtomicU64::new(0f64.to_bits()));
        self.add(name, help, None, Number::Gauge(number.clone()));
        Gauge::from_arc(number)
    }

    fn add(&mut self, name: &'static str, help: &'static str, label: Option<Label>, number: Number) {
        self.0.push(Series {
            name,
            help,
            label,
            number,
        });
    }

    /// The value of a counter.
    pub(super) fn count(&self, name: &str, label: Option<Label>) -> u64 {
        let is_meant = |series: &&Series| series.name == name && series.label == label;
        match self.0.iter().find(is_meant).map(|series| &series.number) {
            Some(Number::Counter(number)) => number.load(Relaxed),
            Some(Number::Sharded(number)) => number.sum(),
            other => panic!("{name} {label:?} is {other:?}"),
        }
    }
}

impl Series {
    /// Tells a recorder the value of this moment.
    fn tell(&self, recorder: &impl Recorder) {
        let (name, help) = (KeyName::from(self.name), self.help.into());
        let key = Key::from_parts(self.name, self.label.as_slice());
        match &self.number {
            Number::Counter(number) => {
                recorder.describe_counter(name, None, help);
                recorder
                    .register_counter(&key, &METADATA)
                    .absolute(number.load(Relaxed));
            }
            Number::Sharded(number) => {
                recorder.describe_counter(name, None, help);
                recorder.register_counter(&key, &METADATA).absolute(number.sum());
            }
            Number::Gauge(number) => {
                recorder.describe_gauge(name, None, help);
                let value = f64::from_bits(number.load(Relaxed));
                recorder.register_gauge(&key, &METADATA).set(value);
            }
        }
    }
}

/// All of them as Prometheus text, ordered by name and label: the exporter's order is another one at each scrape, and two
/// scrapes are to be laid side by side.
pub(super) fn render(parts: &[&Instruments]) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    let series = parts.iter().flat_map(|part| &part.0);
    series.for_each(|series| series.tell(&recorder));
    let text = recorder.handle().render();
    // It ends each family with an empty line. "# HELP" and "# TYPE" are sorted before the samples.
    let mut families: Vec<Vec<&str>> = text.split_terminator("\n\n").map(|it| it.lines().collect()).collect();
    families.iter_mut().for_each(|lines| lines.sort_unstable());
    families.sort_unstable();
    families.iter().flatten().flat_map(|line| [line, "\n"]).collect()
}
