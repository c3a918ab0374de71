//! The summary of the partitions and offsets that were written.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::output::{self, Cell, Page, Table, plural};
use client::produce::Written;

const MAX_PARTITIONS_SHOWN: usize = 5;

/// The records produced to each partition.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Report(Vec<Partition>);

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    records: u64,
    /// `None` if the broker returned no offsets, as with --acks 0.
    first_offset: Option<i64>,
    last_offset: Option<i64>,
}

impl Report {
    pub(super) fn new(topic: &str, written: &BTreeMap<i32, Written>) -> Self {
        let partition = |(partition, written): (&i32, &Written)| Partition {
            topic: topic.to_owned(),
            partition: *partition,
            records: written.records,
            first_offset: written.offsets.map(|(first, _)| first),
            last_offset: written.offsets.map(|(_, last)| last),
        };
        Report(written.iter().map(partition).collect())
    }

    /// A one-line summary: `3 records: t-0 at offset 7, t-1 at offsets 0 to 1`.
    pub(super) fn summary_line(&self) -> String {
        let count = plural(self.0.iter().map(|it| it.records).sum(), "record");
        if self.0.is_empty() {
            return count;
        }
        let mut parts: Vec<String> = self
            .0
            .iter()
            .take(MAX_PARTITIONS_SHOWN)
            .map(Partition::describe)
            .collect();
        if self.0.len() > MAX_PARTITIONS_SHOWN {
            parts.push(format!("{} more partitions", self.0.len() - MAX_PARTITIONS_SHOWN));
        }
        format!("{count}: {}", parts.join(", "))
    }
}

impl Partition {
    fn describe(&self) -> String {
        let Partition { topic, partition, .. } = self;
        match (self.first_offset, self.last_offset) {
            (Some(first), Some(last)) if first == last => format!("{topic}-{partition} at offset {first}"),
            (Some(first), Some(last)) => format!("{topic}-{partition} at offsets {first} to {last}"),
            _ => format!("{topic}-{partition}"),
        }
    }
}

impl output::Report for Report {
    fn draw(&self, page: &mut Page) {
        Table::of(&self.0)
            .column("topic", |it| Cell::strong(&it.topic))
            .column(">partition", |it| Cell::plain(it.partition))
            .column(">records", |it| Cell::plain(it.records))
            .column(">first", |it| Cell::or_dash(it.first_offset))
            .column(">last", |it| Cell::or_dash(it.last_offset))
            .draw(page);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_lists_partitions_and_offsets() {
        let written = |records, offsets| Written { records, offsets };
        let line = |all: &[(i32, Written)]| Report::new("t", &all.iter().copied().collect()).summary_line();
        assert_eq!(line(&[]), "0 records");
        assert_eq!(line(&[(0, written(1, Some((7, 7))))]), "1 record: t-0 at offset 7");
        let two = [(0, written(2, Some((7, 9)))), (3, written(1, None))];
        assert_eq!(line(&two), "3 records: t-0 at offsets 7 to 9, t-3");
        let many: Vec<_> = (0..7).map(|it| (it, written(1, None))).collect();
        assert!(line(&many).ends_with("t-4, 2 more partitions"));
    }
}
