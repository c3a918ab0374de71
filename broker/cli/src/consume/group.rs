//! `weir consume --group`: consumes as a member of a consumer group.
//!
//! Invariant: an offset is committed only after all earlier records have been flushed to standard output, so delivery
//! is at least once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::offsets::{self, End, Start};
use super::{ConsumeArgs, Output, stdout_closed};
use crate::error::{ToolError, failed};
use crate::partitions::resolve_partitions;
use crate::signals::shutdown_signal;
use client::admin::{OffsetSpec, TopicPartition};
use client::consume::{Consumer, FetchOptions, Position};
use client::member::Member;
use client::{ClientError, Cluster, ErrorCode};

const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// A notice is printed if joining takes longer. A new group waits up to three seconds for more members.
const JOIN_NOTICE_DELAY: Duration = Duration::from_secs(1);

/// A group member, with start positions for partitions that have no committed offset.
pub(super) struct GroupConsumer {
    cluster: Arc<Cluster>,
    name: String,
    topics: Vec<String>,
    member: Member,
    end: End,
    options: FetchOptions,
    /// Resolved at startup, so that an end position excludes records produced later.
    positions: BTreeMap<TopicPartition, Position>,
}

enum StopReason {
    Rebalance,
    /// The end was reached, or the user interrupted.
    Done,
}

impl GroupConsumer {
    pub(super) async fn new(
        cluster: Arc<Cluster>,
        name: &str,
        topics: &[String],
        start: Start,
        end: End,
        options: FetchOptions,
    ) -> Result<Self, ToolError> {
        if let Some(topic) = topics.iter().find(|topic| topic.contains(':')) {
            return Err(ToolError::Usage(format!(
                "{topic} selects partitions, but a group assigns them itself: pass only the topic name, or omit --group"
            )));
        }
        let partitions = resolve_partitions(&cluster, topics).await?;
        let committed = cluster.committed(name).await?;
        let (known, new): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|it| committed.contains_key(it));
        // --offset is not validated for partitions with a committed offset.
        let mut positions =
            offsets::resolve_positions(&cluster, &known, Start::Beginning, end, options.committed).await?;
        positions.extend(offsets::resolve_positions(&cluster, &new, start, end, options.committed).await?);
        Ok(GroupConsumer {
            topics: topics.to_vec(),
            member: Member::new(cluster.clone(), name, topics.to_vec()),
            name: name.to_owned(),
            cluster,
            end,
            options,
            positions,
        })
    }

    /// Consumes the assigned partitions until done, rejoining after each rebalance.
    pub(super) async fn read(mut self, args: &ConsumeArgs) -> Result<(), ToolError> {
        let mut output = Output::new(args, &self.cluster, &self.positions).await?;
        let ended = loop {
            let name = &self.name;
            // Other members may be slow to rejoin while they process records.
            let waiting = async {
                tokio::time::sleep(JOIN_NOTICE_DELAY).await;
                eprintln!("weir: waiting for the members of group {name} to join");
                std::future::pending::<()>().await;
            };
            let joined = tokio::select! {
                joined = self.member.join() => joined,
                () = shutdown_signal() => break Ok(()),
                () = stdout_closed() => break Err(ToolError::Unread),
                () = waiting => continue,
            };
            let stopped = match joined {
                Ok(partitions) => self.read_assigned(partitions, &mut output).await,
                Err(problem) => Err(self.join_error(problem)),
            };
            let committed = self.commit(&mut output).await;
            if !matches!(stopped, Ok(StopReason::Rebalance)) {
                break stopped.and(committed);
            }
            committed?;
        };
        output.progress.finish();
        // If this fails, the session times out instead.
        let _ = self.member.leave().await;
        ended
    }

    fn join_error(&self, problem: ClientError) -> ToolError {
        const INCONSISTENT_GROUP_PROTOCOL: ErrorCode = ErrorCode(23);
        match problem.code() {
            Some(INCONSISTENT_GROUP_PROTOCOL) => failed!(
                "{problem}\n  the members of group {} use an unsupported assignor (supported: range, roundrobin): stop them first, or \
                 use another group",
                self.name
            ),
            _ => problem.into(),
        }
    }

    async fn read_assigned(
        &mut self,
        partitions: Vec<TopicPartition>,
        output: &mut Output,
    ) -> Result<StopReason, ToolError> {
        let positions = self.start_positions(partitions, output).await?;
        let is_idle = positions.is_empty() && self.end == End::Never;
        if is_idle {
            // The assignment is also empty if the topic was deleted.
            resolve_partitions(&self.cluster, &self.topics).await?;
            eprintln!(
                "weir: all partitions are assigned to other members of group {}; waiting for an assignment",
                self.name
            );
        }
        let mut consumer = Consumer::start(self.cluster.clone(), positions, self.options.clone());
        let mut due = tokio::time::interval(COMMIT_INTERVAL);
        // The first tick completes immediately.
        due.tick().await;
        loop {
            tokio::select! {
                copied = output.print_records(&mut consumer), if !is_idle => return copied.map(|()| StopReason::Done),
                () = self.member.until_rebalance() => return Ok(StopReason::Rebalance),
                () = shutdown_signal() => return Ok(StopReason::Done),
                () = stdout_closed() => return Err(ToolError::Unread),
                _ = due.tick() => {}
            }
            self.commit(output).await?;
        }
    }

    /// Returns each partition's committed offset, or else its configured start position.
    async fn start_positions(
        &mut self,
        partitions: Vec<TopicPartition>,
        output: &mut Output,
    ) -> Result<BTreeMap<TopicPartition, Position>, ToolError> {
        let unknown = partitions.iter().filter(|it| !self.positions.contains_key(*it));
        let unknown: Vec<_> = unknown.cloned().collect();
        if !unknown.is_empty() {
            // These partitions were added after startup, so all their records are new.
            let found = offsets::resolve_positions(
                &self.cluster,
                &unknown,
                Start::Beginning,
                self.end,
                self.options.committed,
            )
            .await?;
            self.positions.extend(found);
        }
        let committed = self.cluster.committed(&self.name).await?;
        let specs: Vec<_> = partitions.iter().map(|it| (it.clone(), OffsetSpec::Earliest)).collect();
        let first = self.cluster.offsets(&specs, false).await?;
        let mut positions = BTreeMap::new();
        for partition in partitions {
            let Some(mut position) = self.positions.get(&partition).copied() else {
                continue;
            };
            let committed = committed.get(&partition);
            let next = committed.map_or(position.next, |committed| committed.offset);
            let first = first.get(&partition).copied().flatten().unwrap_or(0);
            if next < first {
                let (topic, index) = &partition;
                eprintln!(
                    "weir: {topic}-{index}: offsets {next} to {} were deleted before the group read them",
                    first - 1
                );
            }
            position.next = next.max(first);
            if committed.is_none() {
                // Commit the start position even if no record is read, so that the next member starts there too.
                output.next_offsets.entry(partition.clone()).or_insert(position.next);
            }
            positions.insert(partition, position);
        }
        Ok(positions)
    }

    /// Flushes the output, then commits the offsets of the printed records.
    async fn commit(&self, output: &mut Output) -> Result<(), ToolError> {
        output.writer.flush()?;
        let offsets = std::mem::take(&mut output.next_offsets);
        match self.member.commit(&offsets).await {
            // The partitions were reassigned. Their new owners resume from the last commit.
            Err(problem) if problem.code().is_some_and(is_assignment_lost) => Ok(()),
            committed => Ok(committed?),
        }
    }
}

fn is_assignment_lost(code: ErrorCode) -> bool {
    [
        ErrorCode::UNKNOWN_MEMBER_ID,
        ErrorCode::ILLEGAL_GENERATION,
        ErrorCode::REBALANCE_IN_PROGRESS,
    ]
    .contains(&code)
}
