//! `weir group reset`: prints the plan, and applies it with `--execute`.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::{ArgGroup, Args};
use clap_complete::ArgValueCompleter;
use serde::Serialize;

use super::SHARE_GROUP_TYPE;
use crate::cluster_args::ClientArgs;
use crate::dynamic_completion;
use crate::error::{ToolError, bail, failed};
use crate::output::{Cell, Page, Report, Table};
use crate::partitions::{offset_queries, resolve_partitions};
use crate::time::parse_time;
use client::admin::{OffsetSpec, TopicPartition};
use client::{Cluster, ErrorCode};

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("what").required(true).args(["topics", "all_topics"])),
    group(ArgGroup::new("where").required(true)
        .args(["to_offset", "to_time", "shift_by", "to_earliest", "to_latest"])),
)]
pub(super) struct ResetArgs {
    /// Group name; the group must have no members
    #[arg(value_name = "GROUP", add = ArgValueCompleter::new(dynamic_completion::groups))]
    group: String,
    /// Topic, optionally with partitions: orders or orders:0,2; may be repeated
    #[arg(long = "topic", value_name = "TOPIC[:PARTITION,…]", add = ArgValueCompleter::new(dynamic_completion::topics))]
    topics: Vec<String>,
    /// Every partition for which the group has a committed offset
    #[arg(long)]
    all_topics: bool,
    /// Reset to this offset, clamped to the available range
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time: -1h, 2026-01-31, "2026-01-31 08:00" (local time), 2026-01-31T08:00:00Z, or ms
    /// since 1970
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    to_time: Option<i64>,
    /// Move forward by this many offsets, or back if negative
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end of the partition
    #[arg(long)]
    to_latest: bool,
    /// Create a share group if the group does not exist
    #[arg(long)]
    share: bool,
    /// Apply the reset instead of only printing the plan
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The position to reset to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ResetTarget {
    Offset(i64),
    Time(i64),
    Shift(i64),
    Earliest,
    Latest,
}

#[derive(Debug, Serialize)]
struct ResetPlan {
    group: String,
    executed: bool,
    partitions: Vec<PartitionReset>,
}

#[derive(Debug, Serialize)]
struct PartitionReset {
    topic: String,
    partition: i32,
    /// The currently committed offset.
    from: Option<i64>,
    to: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl Report for ResetPlan {
    fn draw(&self, page: &mut Page) {
        let outcome = |it: &PartitionReset| match (&it.error, self.executed) {
            (Some(error), _) => Cell::bad(error),
            (None, true) => Cell::good("reset"),
            (None, false) => Cell::dim("planned"),
        };
        Table::of(&self.partitions)
            .column("topic", |it| Cell::strong(&it.topic))
            .column(">partition", |it| Cell::plain(it.partition))
            .column(">from", |it| Cell::or_dash(it.from))
            .column(">to", |it| Cell::plain(it.to))
            .column("outcome", outcome)
            .draw(page);
    }
}

impl ResetArgs {
    fn reset_target(&self) -> ResetTarget {
        match (self.to_offset, self.to_time, self.shift_by) {
            (Some(offset), ..) => ResetTarget::Offset(offset),
            (_, Some(time), _) => ResetTarget::Time(time),
            (.., Some(by)) => ResetTarget::Shift(by),
            _ if self.to_earliest => ResetTarget::Earliest,
            _ => ResetTarget::Latest,
        }
    }
}

pub(super) async fn run(args: &ResetArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    // The reset creates the group if it does not exist.
    let is_share = match cluster.group(&args.group).await {
        Ok(group) if !group.members.is_empty() => return Err(active_members_error(&args.group, group.members.len())),
        Ok(group) if args.share && group.kind != SHARE_GROUP_TYPE => {
            bail!(
                "{} is a {} group\n  omit --share, or choose another name",
                args.group,
                group.kind
            );
        }
        Ok(group) => group.kind == SHARE_GROUP_TYPE,
        Err(problem) if problem.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => args.share,
        Err(problem) => return Err(problem.into()),
    };
    let committed = current_offsets(&cluster, &args.group, is_share).await?;
    let partitions = match args.all_topics {
        true => {
            let existing = cluster.partitions().await?;
            let (kept, gone): (Vec<_>, Vec<_>) = committed.keys().cloned().partition(|it| existing.contains(it));
            for (topic, partition) in gone {
                args.client
                    .note(&format!("skipping {topic}-{partition}: the partition no longer exists"));
            }
            kept
        }
        false => resolve_partitions(&cluster, &args.topics).await?,
    };
    if partitions.is_empty() {
        bail!(
            "group {} has no committed offsets for existing topics\n  select topics with --topic",
            args.group
        );
    }
    let target = target_offsets(&cluster, &partitions, args.reset_target(), &committed).await?;
    let mut plan = ResetPlan {
        group: args.group.clone(),
        executed: args.execute,
        partitions: (target.iter())
            .map(|((topic, partition), to)| PartitionReset {
                topic: topic.clone(),
                partition: *partition,
                from: committed.get(&(topic.clone(), *partition)).copied().flatten(),
                to: *to,
                error: None,
            })
            .collect(),
    };
    if !args.execute {
        args.client.show(&plan)?;
        args.client
            .note("nothing was changed; add --execute to apply this plan");
        return Ok(());
    }
    let outcomes = match is_share {
        true => cluster.set_share_offsets(&args.group, &target).await?,
        false => cluster.commit(&args.group, &target).await?,
    };
    for step in &mut plan.partitions {
        step.error = match outcomes.get(&(step.topic.clone(), step.partition)) {
            Some(Ok(())) => None,
            Some(Err(code)) => Some(code.to_string()),
            None => Some("missing from the broker's response".to_owned()),
        };
    }
    args.client.show(&plan)?;
    let has = |code: ErrorCode| outcomes.values().any(|outcome| *outcome == Err(code));
    match plan.partitions.iter().any(|step| step.error.is_some()) {
        true if has(ErrorCode::UNKNOWN_MEMBER_ID) => Err(failed!(
            "a member joined group {} during the reset\n  stop its members and retry",
            args.group
        )),
        true => Err(ToolError::Reported),
        false => Ok(()),
    }
}

/// Returns the group's offset in each partition; `None` if a share group has no start offset there yet.
async fn current_offsets(
    cluster: &Cluster,
    group: &str,
    is_share: bool,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, ToolError> {
    if is_share {
        let offsets = cluster.share_offsets(group).await?.into_iter();
        return Ok(offsets.map(|(partition, it)| (partition, it.start)).collect());
    }
    let offsets = cluster.committed(group).await?.into_iter();
    Ok(offsets.map(|(partition, it)| (partition, Some(it.offset))).collect())
}

fn active_members_error(group: &str, count: usize) -> ToolError {
    failed!(
        "group {group} has {count} active member{}, so its offsets cannot be reset\n  stop them first; `weir group describe {group}` \
         lists them",
        if count == 1 { "" } else { "s" }
    )
}

async fn target_offsets(
    cluster: &Arc<Cluster>,
    partitions: &[TopicPartition],
    goal: ResetTarget,
    committed: &BTreeMap<TopicPartition, Option<i64>>,
) -> Result<BTreeMap<TopicPartition, i64>, ToolError> {
    let list = async |spec| cluster.offsets(&offset_queries(partitions, spec), false).await;
    let (earliest, latest) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
    let by_time = match goal {
        ResetTarget::Time(time) => list(OffsetSpec::Time(time)).await?,
        _ => BTreeMap::new(),
    };
    let mut targets = BTreeMap::new();
    for partition in partitions {
        let offset = |of: &BTreeMap<TopicPartition, Option<i64>>| of.get(partition).copied().flatten();
        let (first, end) = (offset(&earliest).unwrap_or(0), offset(&latest).unwrap_or(0));
        let now = offset(committed);
        let to = target_offset(goal, first, end, now, offset(&by_time)).ok_or_else(|| {
            failed!(
                "cannot shift {}-{}: the group has no committed offset\n  set one with --to-earliest, --to-latest, --to-time or --to-offset",
                partition.0, partition.1
            )
        })?;
        targets.insert(partition.clone(), to);
    }
    Ok(targets)
}

/// Returns the offset to commit, clamped to the log, or `None` for a shift without a committed offset. A time after the
/// last record resolves to the end.
fn target_offset(goal: ResetTarget, first: i64, end: i64, committed: Option<i64>, by_time: Option<i64>) -> Option<i64> {
    let wanted = match goal {
        ResetTarget::Offset(offset) => offset,
        ResetTarget::Time(_) => by_time.unwrap_or(end),
        ResetTarget::Shift(by) => committed?.saturating_add(by),
        ResetTarget::Earliest => first,
        ResetTarget::Latest => end,
    };
    Some(wanted.clamp(first, end.max(first)))
}

#[cfg(test)]
mod tests {
    use super::{ResetTarget, target_offset};

    #[test]
    fn clamps_target_offset_to_log_range() {
        let of = |goal, committed, by_time| target_offset(goal, 10, 20, committed, by_time);
        assert_eq!(of(ResetTarget::Offset(15), None, None), Some(15));
        assert_eq!(of(ResetTarget::Offset(3), None, None), Some(10));
        assert_eq!(of(ResetTarget::Offset(30), None, None), Some(20));
        assert_eq!(of(ResetTarget::Shift(-2), Some(14), None), Some(12));
        assert_eq!(of(ResetTarget::Shift(i64::MIN), Some(14), None), Some(10));
        assert_eq!(of(ResetTarget::Shift(i64::MAX), Some(14), None), Some(20));
        assert_eq!(of(ResetTarget::Shift(1), None, None), None);
        assert_eq!(of(ResetTarget::Time(1), None, Some(17)), Some(17));
        assert_eq!(of(ResetTarget::Time(1), None, None), Some(20));
        assert_eq!(
            (
                of(ResetTarget::Earliest, None, None),
                of(ResetTarget::Latest, None, None)
            ),
            (Some(10), Some(20))
        );
    }
}
