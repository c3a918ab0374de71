//! `weir consume --group`: as a member of a consumer group.
//!
//! Invariant: an offset is committed only when all records before it have been written to standard output and seen there. So a
//! record may come twice, to another member, and is never left out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::offsets::{self, End, Start};
use super::{ConsumeArgs, Output, unread};
use crate::error::ToolError;
use crate::partitions::named_partitions;
use crate::signals::stopped;
use client::admin::{OffsetSpec, TopicPartition};
use client::consume::{Consumer, FetchOptions, Position};
use client::member::Member;
use client::{ClientError, Cluster, ErrorCode};

/// How often offsets are committed.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// What takes longer than this is told; a new group waits for members for up to three seconds.
const SILENCE: Duration = Duration::from_secs(1);

/// A group, and where its partitions are read if it has committed nothing.
pub(super) struct Group {
    cluster: Arc<Cluster>,
    name: String,
    topics: Vec<String>,
    member: Member,
    end: End,
    options: FetchOptions,
    /// Found at the beginning: what comes later is not waited for where there is an end.
    positions: BTreeMap<TopicPartition, Position>,
}

/// Why the reading stopped.
enum StopReason {
    /// The partitions are given out anew.
    Rebalance,
    /// There is no more, or nobody wants more.
    Done(Result<(), ToolError>),
}

impl Group {
    pub(super) async fn of(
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
        let partitions = named_partitions(&cluster, topics).await?;
        let committed = cluster.committed(name).await?;
        let (known, new): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|it| committed.contains_key(it));
        // Where the group has committed, nobody asks whether --offset is there.
        let mut positions = offsets::positions(&cluster, &known, Start::Beginning, end, options.committed).await?;
        positions.extend(offsets::positions(&cluster, &new, start, end, options.committed).await?);
        Ok(Group {
            topics: topics.to_vec(),
            member: Member::new(cluster.clone(), name, topics.to_vec()),
            name: name.to_owned(),
            cluster,
            end,
            options,
            positions,
        })
    }

    /// Reads what the group gives this member, until there is an end.
    pub(super) async fn read(mut self, args: &ConsumeArgs) -> Result<(), ToolError> {
        let mut output = Output::new(args, &self.positions);
        let ended = loop {
            let name = &self.name;
            // The others may be busy with what they have read.
            let waiting = async {
                tokio::time::sleep(SILENCE).await;
                eprintln!("weir: waiting for the members of group {name} to join");
                std::future::pending::<()>().await;
            };
            let joined = tokio::select! {
                joined = self.member.join() => joined,
                () = stopped() => break Ok(()),
                () = unread() => break Err(ToolError::Unread),
                () = waiting => continue,
            };
            let stopped = match joined {
                Ok(partitions) => self.read_assigned(partitions, &mut output).await,
                Err(problem) => StopReason::Done(Err(self.cannot_join(problem))),
            };
            let committed = self.commit(&mut output).await;
            if let StopReason::Done(ended) = stopped {
                break ended.and(committed);
            }
            committed?;
        };
        output.finish();
        // It would be taken for dead a little later.
        let _ = self.member.leave().await;
        ended
    }

    fn cannot_join(&self, problem: ClientError) -> ToolError {
        const INCONSISTENT_GROUP_PROTOCOL: ErrorCode = ErrorCode(23);
        match problem.code() {
            Some(INCONSISTENT_GROUP_PROTOCOL) => ToolError::Failed(format!(
                "{problem}\n  the members of group {} use an unsupported assignor (supported: range, roundrobin): stop them first, or \
                 use another group",
                self.name
            )),
            _ => problem.into(),
        }
    }

    async fn read_assigned(&mut self, partitions: Vec<TopicPartition>, output: &mut Output) -> StopReason {
        let positions = match self.positions_of(partitions, output).await {
            Ok(positions) => positions,
            Err(problem) => return StopReason::Done(Err(problem)),
        };
        if positions.is_empty() && self.end == End::Never {
            // A topic that is gone gives no member any.
            if let Err(problem) = named_partitions(&self.cluster, &self.topics).await {
                return StopReason::Done(Err(problem));
            }
            eprintln!(
                "weir: all partitions are assigned to other members of group {}; waiting for an assignment",
                self.name
            );
        }
        let is_idle = positions.is_empty() && self.end == End::Never;
        let mut consumer = Consumer::start(self.cluster.clone(), positions, self.options.clone());
        let mut due = tokio::time::interval(COMMIT_INTERVAL);
        // The first comes at once.
        due.tick().await;
        loop {
            tokio::select! {
                copied = output.copy(&mut consumer), if !is_idle => return StopReason::Done(copied),
                () = self.member.until_rebalance() => return StopReason::Rebalance,
                () = stopped() => return StopReason::Done(Ok(())),
                () = unread() => return StopReason::Done(Err(ToolError::Unread)),
                _ = due.tick() => {}
            }
            if let Err(problem) = self.commit(output).await {
                return StopReason::Done(Err(problem));
            }
        }
    }

    /// From what the group has committed on, or from where it is to begin.
    async fn positions_of(
        &mut self,
        partitions: Vec<TopicPartition>,
        output: &mut Output,
    ) -> Result<BTreeMap<TopicPartition, Position>, ToolError> {
        let unknown = partitions.iter().filter(|it| !self.positions.contains_key(*it));
        let unknown: Vec<_> = unknown.cloned().collect();
        if !unknown.is_empty() {
            // They were added since: all of their records are new.
            let found = offsets::positions(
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
        let asked: Vec<_> = partitions.iter().map(|it| (it.clone(), OffsetSpec::Earliest)).collect();
        let first = self.cluster.offsets(&asked, false).await?;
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
                // Whoever reads on begins here, too, though nothing may be read before.
                output.next.entry(partition.clone()).or_insert(position.next);
            }
            positions.insert(partition, position);
        }
        Ok(positions)
    }

    /// Commits what was written out.
    async fn commit(&self, output: &mut Output) -> Result<(), ToolError> {
        output.writer.flush()?;
        let offsets = std::mem::take(&mut output.next);
        match self.member.commit(&offsets).await {
            // Its partitions are others' now, who read them again from the last commit on.
            Err(problem) if problem.code().is_some_and(has_lost_its_place) => Ok(()),
            committed => Ok(committed?),
        }
    }
}

fn has_lost_its_place(code: ErrorCode) -> bool {
    [
        ErrorCode::UNKNOWN_MEMBER_ID,
        ErrorCode::ILLEGAL_GENERATION,
        ErrorCode::REBALANCE_IN_PROGRESS,
    ]
    .contains(&code)
}
