//! The simulated views over changing rows, and their rows as recomputed from the source's history.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::oracle::{MIN_NUMBER, WINDOW_MS, consumed_records};
use super::source::{Content, Entry, SourceLog, row, tag};
use crate::{Checkpoint, Definition};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    BySourceKey,
    ByTag,
    Grouped,
    Windowed,
}

/// A row of the source table.
struct Current<'a> {
    entry: &'a Entry,
    partition: i32,
    n: i64,
    /// `None` if an update omitted it, and no earlier value is known.
    tag: Option<String>,
}

impl Shape {
    pub(super) const ALL: [Shape; 4] = [Shape::BySourceKey, Shape::ByTag, Shape::Grouped, Shape::Windowed];

    pub(super) fn definition(self, is_debezium: bool, keeps_filtered_rows: bool) -> Definition {
        let mut definition = match self {
            Shape::BySourceKey => json!({"keep_filtered": keeps_filtered_rows}),
            Shape::ByTag => json!({"key": ["tag"]}),
            _ => json!({"group_by": ["tag"], "sum": ["price"], "avg": ["n"], "min": ["price"], "max": ["price", "k"]}),
        };
        if self == Shape::Windowed {
            (definition["window_ms"], definition["retain_ms"]) = (json!(WINDOW_MS), json!(4 * WINDOW_MS));
        }
        (definition["version"], definition["source"], definition["upsert"]) = (json!(2), json!("t"), json!(true));
        (definition["where"], definition["columns"]) = (json!(format!("n >= {MIN_NUMBER}")), json!("k text"));
        definition["unwrap"] = json!(is_debezium.then_some("debezium"));
        Definition::parse(&definition.to_string()).unwrap()
    }

    /// The rows of all view partitions, without expired windows.
    pub(super) fn rows(self, sources: &[SourceLog], checkpoint: &Checkpoint) -> BTreeMap<String, Value> {
        let start_ms = |it: &Current<'_>| it.entry.timestamp / WINDOW_MS * WINDOW_MS;
        let time = |ms| jiff::Timestamp::from_millisecond(ms).unwrap().to_string();
        let mut groups = BTreeMap::<String, Vec<Current<'_>>>::new();
        for it in source_table(sources, checkpoint).filter(|it| it.n >= MIN_NUMBER) {
            let key = match (self, &it.tag) {
                (Shape::BySourceKey, _) => format!("k{}", it.entry.key),
                (_, None) => continue,
                (Shape::ByTag | Shape::Grouped, Some(tag)) => tag.clone(),
                (Shape::Windowed, _) if Some(start_ms(&it) + WINDOW_MS) <= checkpoint.horizon_ms => continue,
                (Shape::Windowed, Some(tag)) => format!("{tag}/{}", time(start_ms(&it))),
            };
            groups.entry(key).or_default().push(it);
        }
        let view_row = |members: &[Current<'_>]| {
            let newest = members
                .iter()
                .max_by_key(|it| (it.entry.timestamp, it.partition, it.entry.lsn));
            let newest = newest.unwrap();
            if matches!(self, Shape::BySourceKey | Shape::ByTag) {
                let mut row = row(newest.entry.key, newest.n, newest.tag.as_deref().unwrap_or_default());
                row.as_object_mut()
                    .unwrap()
                    .retain(|name, _| name != "tag" || newest.tag.is_some());
                return row;
            }
            let (numbers, count) = (members.iter().map(|it| it.n), members.len() as i64);
            let number = |tenths: i64| {
                if tenths % 10 == 0 {
                    json!(tenths / 10)
                } else {
                    json!(tenths as f64 / 10.0)
                }
            };
            let price = |n: Option<i64>| number(n.unwrap() - 50);
            let tenths = numbers.clone().sum::<i64>() - 50 * count;
            let mut row = json!({
                "tag": newest.tag,
                "count": count,
                "sum_price": number(tenths),
                "avg_n": numbers.clone().sum::<i64>() as f64 / count as f64,
                "min_price": price(numbers.clone().min()),
                "max_price": price(numbers.max()),
                "max_k": members.iter().map(|it| format!("k{}", it.entry.key)).max(),
            });
            if self == Shape::Windowed {
                row["window_start"] = json!(time(start_ms(newest)));
                row["window_end"] = json!(time(start_ms(newest) + WINDOW_MS));
            }
            row
        };
        groups
            .into_iter()
            .map(|(key, members)| (key, view_row(&members)))
            .collect()
    }
}

fn source_table<'a>(sources: &'a [SourceLog], checkpoint: &'a Checkpoint) -> impl Iterator<Item = Current<'a>> {
    let (mut histories, mut truncated) = (BTreeMap::<u8, Vec<_>>::new(), [0; 2]);
    for (partition, entry) in consumed_records(sources, checkpoint) {
        match entry.content {
            Content::Truncate => {
                truncated[usize::from(entry.table())] = entry.lsn.max(truncated[usize::from(entry.table())])
            }
            Content::Invalid => {}
            _ => histories.entry(entry.key).or_default().push((partition, entry)),
        }
    }
    histories.into_values().filter_map(move |history| {
        let (_, winner) = history.iter().map(|(partition, it)| (it.timestamp, *partition)).max()?;
        let replace = |old: Option<Current<'a>>, (partition, entry): (i32, &'a Entry)| {
            let (n, tag) = match entry.content {
                Content::Number(n) => (n, Some(tag(n))),
                Content::Partial(n) => (n, old.and_then(|old| old.tag)),
                _ => return None,
            };
            (entry.lsn > truncated[usize::from(entry.table())]).then_some(Current {
                entry,
                partition,
                n,
                tag,
            })
        };
        history.into_iter().filter(|it| it.0 == winner).fold(None, replace)
    })
}
