//! Writes the Prometheus text format, version 0.0.4, for collectors.
//!
//! The exporter crate is not used here: its counters are integers only, and it merges labels that differ only by a
//! backslash, so two clients could share a series.

use std::fmt::{Display, Write};

use super::histogram::{BOUNDS_MICROS, Histogram};

/// A Prometheus metric type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Writes families: first [`TextWriter::family`], then its samples.
#[derive(Debug, Default)]
pub struct TextWriter {
    text: String,
    name: &'static str,
}

impl TextWriter {
    /// Starts a metric family. Each name may be used only once.
    pub fn family(&mut self, name: &'static str, kind: Kind, help: &str) {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        self.name = name;
        self.write_line(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}"));
    }

    /// One value of the current family.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.text.push_str(self.name);
        self.write_labels(labels, None);
        self.write_line(format_args!(" {value}"));
    }

    /// A family of one value without labels.
    pub fn single(&mut self, name: &'static str, kind: Kind, help: &str, value: impl Display) {
        self.family(name, kind, help);
        self.sample(&[], value);
    }

    /// A counter without labels.
    pub fn counter(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.single(name, Kind::Counter, help, value);
    }

    /// A gauge without labels.
    pub fn gauge(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.single(name, Kind::Gauge, help, value);
    }

    /// Appends already formatted families.
    pub(super) fn append_families(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// One histogram of the current family, its bounds and sum in seconds.
    pub fn histogram(&mut self, labels: &[(&str, &str)], histogram: &Histogram) {
        let (buckets, sum_micros) = histogram.snapshot();
        let mut cumulative = 0;
        for (i, count) in buckets.into_iter().enumerate() {
            cumulative += count;
            let bound = BOUNDS_MICROS
                .get(i)
                .map_or("+Inf".to_owned(), |micros| (*micros as f64 / 1e6).to_string());
            self.text.push_str(self.name);
            self.text.push_str("_bucket");
            self.write_labels(labels, Some(&bound));
            self.write_line(format_args!(" {cumulative}"));
        }
        for (suffix, value) in [("_sum", sum_micros as f64 / 1e6), ("_count", cumulative as f64)] {
            self.text.push_str(self.name);
            self.text.push_str(suffix);
            self.write_labels(labels, None);
            self.write_line(format_args!(" {value}"));
        }
    }

    pub fn finish(self) -> String {
        self.text
    }

    fn write_labels(&mut self, labels: &[(&str, &str)], bound: Option<&str>) {
        let labels = labels.iter().copied().chain(bound.map(|bound| ("le", bound)));
        let mut separator = '{';
        for (name, value) in labels {
            self.text.push(separator);
            separator = ',';
            self.text.push_str(name);
            self.text.push_str("=\"");
            for c in value.chars() {
                match c {
                    '\\' => self.text.push_str("\\\\"),
                    '"' => self.text.push_str("\\\""),
                    '\n' => self.text.push_str("\\n"),
                    c => self.text.push(c),
                }
            }
            self.text.push('"');
        }
        if separator == ',' {
            self.text.push('}');
        }
    }

    pub(super) fn write_line(&mut self, rest: std::fmt::Arguments<'_>) {
        writeln!(self.text, "{rest}").expect("writing to a String cannot fail");
    }
}
