//! Start and end positions of `weir consume`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use crate::error::{ToolError, explain, failed};
use crate::partitions::offset_queries;
use crate::time::parse_time;
use client::admin::{IfDeleted, OffsetSpec, TopicPartition};
use client::consume::Position;
use client::{Cluster, ErrorCode};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Beginning,
    End,
    Offset(i64),
    /// This many offsets before the end.
    Last(i64),
    /// The first record at or after this time, in ms since the epoch.
    Time(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Never,
    /// The end offsets at the time the command starts.
    Now,
    /// Before the first record at or after this time, in ms since the epoch.
    Time(i64),
}

/// A value of --offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffsetArg {
    Start(Start),
    End(i64),
}

impl FromStr for OffsetArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = "expected beginning, end, N, -N, a time such as -1h or 2026-01-31, s@TIME or e@TIME";
        Ok(match text {
            "beginning" | "earliest" => OffsetArg::Start(Start::Beginning),
            "end" | "latest" => OffsetArg::Start(Start::End),
            _ => match text.split_once('@') {
                Some(("s", time)) => OffsetArg::Start(Start::Time(parse_time(time)?)),
                Some(("e", time)) => OffsetArg::End(parse_time(time)?),
                Some(_) => return Err(EXPECTED.to_owned()),
                None => OffsetArg::Start(match text.parse::<i64>() {
                    Ok(number @ ..0) => Start::Last(number.saturating_neg()),
                    Ok(number) => Start::Offset(number),
                    Err(_) => Start::Time(parse_time(text).map_err(|_| EXPECTED)?),
                }),
            },
        })
    }
}

/// Resolves the start and end offset of each partition.
pub(super) async fn resolve_positions(
    cluster: &Arc<Cluster>,
    partitions: &[TopicPartition],
    start: Start,
    end: End,
    committed: bool,
) -> Result<BTreeMap<TopicPartition, Position>, ToolError> {
    let list_offsets = async |spec, committed| cluster.offsets(&offset_queries(partitions, spec), committed).await;
    let first = list_offsets(OffsetSpec::Earliest, false).await?;
    let last = match list_offsets(OffsetSpec::Latest, committed).await {
        // The end of a corrupt partition is unknown, but the records before the corruption are readable.
        Err(problem) if problem.code() == Some(ErrorCode::KAFKA_STORAGE_ERROR) && !start.needs_end_offset() => {
            eprintln!("weir: {}\n  reading up to that point", explain(&problem));
            known_end_offsets(cluster, partitions).await?
        }
        result => result?,
    };
    let begin = match start {
        Start::Time(time) => list_offsets(OffsetSpec::Time(time), committed).await?,
        _ => BTreeMap::new(),
    };
    let until = match end {
        End::Time(time) => list_offsets(OffsetSpec::Time(time), committed).await?,
        _ => BTreeMap::new(),
    };
    let mut positions = BTreeMap::new();
    for partition in partitions {
        let offset = |of: &BTreeMap<TopicPartition, Option<i64>>| of.get(partition).copied().flatten();
        let has_end = last.contains_key(partition);
        let (first, last) = (offset(&first).unwrap_or(0), offset(&last).unwrap_or(0));
        let next = match start {
            Start::Beginning => first,
            Start::End => last,
            Start::Offset(offset) if offset < first || (has_end && offset > last && end != End::Never) => {
                return Err(out_of_range(partition, offset, first, last));
            }
            Start::Offset(offset) => offset,
            Start::Last(count) => last.saturating_sub(count).max(first),
            Start::Time(_) => offset(&begin).unwrap_or(last),
        };
        let end = match end {
            _ if !has_end => None,
            End::Never => None,
            End::Now => Some(last),
            // If no record is that recent, stop at the current end.
            End::Time(_) => Some(offset(&until).unwrap_or(last)),
        };
        positions.insert(partition.clone(), Position { next, end });
    }
    Ok(positions)
}

/// Returns the end offsets, skipping partitions that respond with an error.
async fn known_end_offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Option<i64>>, ToolError> {
    let specs = offset_queries(partitions, OffsetSpec::Latest);
    let ends = cluster.offsets_by_partition(&specs, IfDeleted::Fail).await?;
    Ok(ends.into_iter().filter_map(|(it, end)| Some((it, end.ok()?))).collect())
}

impl Start {
    /// Whether resolving this position requires the end offset.
    fn needs_end_offset(self) -> bool {
        matches!(self, Start::End | Start::Last(_) | Start::Time(_))
    }
}

fn out_of_range(partition: &TopicPartition, offset: i64, first: i64, last: i64) -> ToolError {
    failed!(
        "{}-{} has no offset {offset}: the range is {first} to {last}\n  start at an offset in that range, at beginning or at end",
        partition.0,
        partition.1
    )
}

#[cfg(test)]
mod tests {
    use super::{OffsetArg, Start};

    #[test]
    fn parses_kcat_offset_syntax() {
        let start = |text: &str| match text.parse() {
            Ok(OffsetArg::Start(start)) => start,
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!((start("beginning"), start("end")), (Start::Beginning, Start::End));
        assert_eq!(
            (start("0"), start("17"), start("-3")),
            (Start::Offset(0), Start::Offset(17), Start::Last(3))
        );
        assert_eq!(start("s@1700000000000"), Start::Time(1_700_000_000_000));
        assert_eq!(start("s@1970-01-01T00:00:01Z"), Start::Time(1000));
        assert_eq!("e@0".parse(), Ok(OffsetArg::End(0)));
        assert_eq!(start("1970-01-01T00:00:01Z"), Start::Time(1000));
        assert!(matches!(
            (start("-1h"), start("s@-1h")),
            (Start::Time(_), Start::Time(_))
        ));
        assert_eq!(start(&i64::MIN.to_string()), Start::Last(i64::MAX));
        for wrong in ["", "x", "x@1", "s@", "s@soon", "1.5", "-e"] {
            assert!(wrong.parse::<OffsetArg>().is_err(), "{wrong}");
        }
    }
}
