//! Checks that a history of operations on several tables is strictly serializable.
//!
//! Each value is written once, and the log gives the order of a row's versions. That yields a dependency graph of the
//! operations, which must have no cycle.

use std::collections::{BTreeMap, HashMap};

/// A row: its table and its key.
pub(crate) type RowId = (usize, u8);

/// The version of a row that a client has observed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Observed {
    /// A value, or 0 for no row.
    Value(u64),
    /// The record at this offset, or no row.
    At(Option<i64>),
}

/// An operation that took effect atomically between its start and end times.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    /// The kind of operation, for failure messages.
    #[expect(dead_code, reason = "used only in Debug output")]
    pub(crate) kind: &'static str,
    pub(crate) started: u64,
    /// `None` if the client got no response.
    pub(crate) ended: Option<u64>,
    pub(crate) reads: Vec<(RowId, Observed)>,
    pub(crate) writes: Vec<(RowId, u64)>,
}

/// The committed records of each table, by their offsets.
pub(crate) type Logs = Vec<BTreeMap<i64, (u8, u64)>>;

/// Panics unless the history is strictly serializable.
pub(crate) fn check(operations: &[Operation], logs: &Logs) {
    let versions = versions(logs);
    let is_written = |(place, value): &(RowId, u64)| versions.get(place).is_some_and(|values| values.contains(value));
    let mut happened = Vec::new();
    for operation in operations {
        let written = operation.writes.iter().filter(|write| is_written(write)).count();
        if written == operation.writes.len() && (written > 0 || operation.ended.is_some()) {
            happened.push(operation);
        } else {
            assert!(
                operation.ended.is_none(),
                "an acknowledged write is gone: {operation:?}"
            );
            assert_eq!(written, 0, "part of a transaction is gone: {operation:?}");
        }
    }
    let before = dependency_graph(&happened, &versions, logs);
    if let Some(cycle) = cycle(&before) {
        let cycle: Vec<_> = cycle.iter().map(|place| format!("{:?}", happened[*place])).collect();
        panic!(
            "each of these came before the next, and the last before the first:\n{}",
            cycle.join("\n")
        );
    }
}

/// Panics if a multi-row transaction is partially applied, or was acknowledged and lost.
pub(crate) fn check_atomic(operations: &[Operation], logs: &Logs) {
    let versions = versions(logs);
    for operation in operations.iter().filter(|operation| operation.writes.len() > 1) {
        let is_written = |(place, value): &&(RowId, u64)| versions.get(place).is_some_and(|all| all.contains(value));
        let written = operation.writes.iter().filter(is_written).count();
        let is_gone = written == 0 && operation.ended.is_none();
        assert!(
            written == operation.writes.len() || is_gone,
            "{written} of its writes are there: {operation:?}"
        );
    }
}

/// The values of each row in log order, starting with 0 for no row.
fn versions(logs: &Logs) -> BTreeMap<RowId, Vec<u64>> {
    let mut versions: BTreeMap<RowId, Vec<u64>> = BTreeMap::new();
    for (table, log) in logs.iter().enumerate() {
        for (key, value) in log.values() {
            let values = versions.entry((table, *key)).or_insert_with(|| vec![0]);
            assert!(
                !values.contains(value),
                "{value} was written twice to row {key} of {table}"
            );
            values.push(*value);
        }
    }
    versions
}

/// For each operation, the operations that must follow it.
fn dependency_graph(happened: &[&Operation], versions: &BTreeMap<RowId, Vec<u64>>, logs: &Logs) -> Vec<Vec<usize>> {
    let mut after = vec![Vec::new(); happened.len()];
    let writers: HashMap<(RowId, u64), usize> = happened
        .iter()
        .enumerate()
        .flat_map(|(place, operation)| operation.writes.iter().map(move |write| (*write, place)))
        .collect();
    let mut add = |one: Option<&usize>, other: Option<&usize>| {
        if let (Some(&one), Some(&other)) = (one, other)
            && one != other
        {
            after[one].push(other);
        }
    };
    for (place, values) in versions {
        for pair in values.windows(2) {
            add(writers.get(&(*place, pair[0])), writers.get(&(*place, pair[1])));
        }
    }
    for (reader, operation) in happened.iter().enumerate() {
        for (place, seen) in &operation.reads {
            let value = match seen {
                Observed::Value(value) => *value,
                Observed::At(None) => 0,
                Observed::At(Some(offset)) => {
                    let record = logs[place.0].get(offset);
                    record
                        .unwrap_or_else(|| panic!("{operation:?} depends on a write that is gone"))
                        .1
                }
            };
            let none = [0];
            let values = versions.get(place).map_or(&none[..], |values| values);
            let at = values.iter().position(|known| *known == value);
            let at = at.unwrap_or_else(|| panic!("{operation:?} has seen {value}, which is gone"));
            add(writers.get(&(*place, value)), Some(&reader));
            if let Some(next) = values.get(at + 1) {
                add(Some(&reader), writers.get(&(*place, *next)));
            }
        }
    }
    for (one, first) in happened.iter().enumerate() {
        for (other, second) in happened.iter().enumerate() {
            if first.ended.is_some_and(|ended| ended < second.started) {
                after[one].push(other);
            }
        }
    }
    after
}

/// Returns a cycle in the graph, if there is one.
fn cycle(after: &[Vec<usize>]) -> Option<Vec<usize>> {
    // Remove nodes without predecessors, until none is left or each has one.
    let mut count = vec![0; after.len()];
    after.iter().flatten().for_each(|other| count[*other] += 1);
    let mut free: Vec<_> = (0..after.len()).filter(|node| count[*node] == 0).collect();
    while let Some(node) = free.pop() {
        for other in &after[node] {
            count[*other] -= 1;
            if count[*other] == 0 {
                free.push(*other);
            }
        }
    }
    let before = |node: usize| (0..after.len()).find(|other| count[*other] > 0 && after[*other].contains(&node));
    let mut path = vec![(0..after.len()).find(|node| count[*node] > 0)?];
    loop {
        let node =
            before(*path.last().expect("the path is not empty")).expect("each remaining operation has a predecessor");
        if let Some(begin) = path.iter().position(|known| *known == node) {
            let mut cycle = path.split_off(begin);
            cycle.reverse();
            return Some(cycle);
        }
        path.push(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(times: (u64, u64), reads: &[(RowId, u64)], writes: &[(RowId, u64)]) -> Operation {
        Operation {
            kind: "it",
            started: times.0,
            ended: Some(times.1),
            reads: reads
                .iter()
                .map(|(place, value)| (*place, Observed::Value(*value)))
                .collect(),
            writes: writes.to_vec(),
        }
    }

    fn is_serializable(operations: &[Operation]) -> bool {
        let logs = vec![BTreeMap::from([(0, (1, 7))]), BTreeMap::from([(0, (1, 8))])];
        std::panic::catch_unwind(|| check(operations, &logs)).is_ok()
    }

    #[test]
    fn detects_reads_of_partial_transaction() {
        let (one, other) = ((0, 1), (1, 1));
        let both = operation((1, 9), &[], &[(one, 7), (other, 8)]);
        let new = operation((2, 3), &[(one, 7)], &[]);
        assert!(is_serializable(&[
            both.clone(),
            new.clone(),
            operation((4, 5), &[(other, 8)], &[])
        ]));
        assert!(is_serializable(&[
            both.clone(),
            new.clone(),
            operation((3, 5), &[(other, 0)], &[])
        ]));
        assert!(!is_serializable(&[
            both.clone(),
            new,
            operation((4, 5), &[(other, 0)], &[])
        ]));
        assert!(!is_serializable(&[
            both,
            operation((2, 3), &[(one, 7), (other, 0)], &[])
        ]));
    }
}
