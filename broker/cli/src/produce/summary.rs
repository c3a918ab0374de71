//! The summary of the partitions and offsets that were written.

use std::collections::BTreeMap;
use std::io::Write;

use serde::Serialize;

use crate::output::{self, Cell, Page, counted};
use client::produce::Written;

/// Partitions that a line names.
const MAX_NAMED: usize = 5;

/// What a command has written, by partition.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Report(Vec<Partition>);

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    records: u64,
    /// The offset of the first; absent where the broker did not tell, as with --acks 0.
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

    /// In a line: `3 records: t-0 at offset 7, t-1 at offsets 0 to 1`.
    pub(super) fn line(&self) -> String {
        let count = counted(self.0.iter().map(|it| it.records).sum(), "record");
        if self.0.is_empty() {
            return count;
        }
        let mut places: Vec<String> = self.0.iter().take(MAX_NAMED).map(Partition::place).collect();
        if self.0.len() > MAX_NAMED {
            places.push(format!("{} more partitions", self.0.len() - MAX_NAMED));
        }
        format!("{count}: {}", places.join(", "))
    }

    /// Says it on standard error; nobody may be reading.
    pub(super) fn tell(&self) {
        let _ = writeln!(std::io::stderr(), "{}", self.line());
    }
}

impl Partition {
    fn place(&self) -> String {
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
        let row = |it: &Partition| {
            vec![
                Cell::strong(&it.topic),
                Cell::plain(it.partition),
                Cell::plain(it.records),
                Cell::some(it.first_offset),
                Cell::some(it.last_offset),
            ]
        };
        let columns = ["topic", ">partition", ">records", ">first", ">last"];
        page.table(&columns, self.0.iter().map(row).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_where() {
        let written = |records, offsets| Written { records, offsets };
        let line = |all: &[(i32, Written)]| Report::new("t", &all.iter().copied().collect()).line();
        assert_eq!(line(&[]), "0 records");
        assert_eq!(line(&[(0, written(1, Some((7, 7))))]), "1 record: t-0 at offset 7");
        let two = [(0, written(2, Some((7, 9)))), (3, written(1, None))];
        assert_eq!(line(&two), "3 records: t-0 at offsets 7 to 9, t-3");
        let many: Vec<_> = (0..7).map(|it| (it, written(1, None))).collect();
        assert!(line(&many).ends_with("t-4, 2 more partitions"));
    }
}
