//! Mirrors committed group offsets. They are capped at the local log end, and never undo progress made on this cluster.

use std::collections::BTreeMap;

use client::admin::{Committed, ListedGroup, TopicPartition};
use client::{ClientError, Cluster, ErrorCode};
use futures_util::{StreamExt, stream};

use super::CONCURRENCY;
use crate::Definition;
use crate::report::Comparison;
use crate::status::abbreviate_list;

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;
type Commits = BTreeMap<TopicPartition, Committed>;

/// Returns the offsets to commit for a group, and whether it is ahead of the source. `ends` has the mirrored partitions
/// and `synced` the link's last commits. A group that has advanced beyond those is not rewound. If they are unknown,
/// the source wins, because rereading records is safer than skipping them.
pub(crate) fn plan_offset_commits(
    source: &Commits,
    local: &Commits,
    ends: &Offsets,
    synced: &mut Offsets,
) -> (Commits, bool) {
    let (mut commits, mut is_ahead) = (Commits::new(), false);
    for (at, source) in source {
        let Some(end) = ends.get(at) else { continue };
        let wanted = Committed {
            offset: source.offset.min(*end),
            metadata: source.metadata.clone(),
        };
        match local.get(at) {
            Some(local) if *local == wanted => drop(synced.insert(at.clone(), wanted.offset)),
            Some(local) if local.offset > wanted.offset && synced.get(at).is_some_and(|it| *it != local.offset) => {
                is_ahead = true
            }
            _ => drop(commits.insert(at.clone(), wanted)),
        }
    }
    (commits, is_ahead)
}

/// The result of syncing one group's offsets.
enum GroupSyncOutcome {
    Synced,
    /// The group has members on this cluster, or is ahead of the source.
    Ahead,
}

/// The offsets that the link last committed for each group.
#[derive(Debug, Default)]
pub(super) struct SyncedGroupOffsets(BTreeMap<String, Offsets>);

impl SyncedGroupOffsets {
    /// Runs one round of group offset synchronization.
    pub(super) async fn sync(
        &mut self,
        link: &Definition,
        (source, local): (&Cluster, &Cluster),
        ends: &Offsets,
        result: &mut Comparison,
    ) -> Result<(), ClientError> {
        let mut listed = source.groups().await?;
        listed.retain(|group| link.groups.matches(&group.name));
        let (shared, listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(|it| it.kind.as_deref() == Some("share"));
        let mut before = std::mem::take(&mut self.0);
        let each = listed.into_iter().map(|mut group| {
            let mut synced = before.remove(&group.name).unwrap_or_default();
            async move {
                let mut outcome = sync_group(&group.name, (source, local), ends, &mut synced).await;
                if group.state.is_none() && matches!(outcome, Ok(Some(_))) {
                    // Before Kafka 2.6, ListGroups has no states.
                    match source.group(&group.name).await {
                        Ok(described) => group.state = Some(described.state),
                        Err(problem) if problem.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {}
                        Err(problem) => outcome = Err(problem),
                    }
                }
                (group, synced, outcome)
            }
        });
        let (mut busy, mut moved, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        for (group, synced, outcome) in stream::iter(each).buffered(CONCURRENCY).collect::<Vec<_>>().await {
            match outcome {
                Ok(None) => continue,
                Ok(Some(GroupSyncOutcome::Synced)) => result.groups += 1,
                Ok(Some(GroupSyncOutcome::Ahead)) => moved.push(group.name.clone()),
                Err(problem) => failed.push(problem.to_string()),
            }
            busy.extend(has_members(&group).then(|| group.name.clone()));
            self.0.insert(group.name, synced);
        }
        result.has_failed_groups = !failed.is_empty();
        let shared: Vec<_> = shared.into_iter().map(|group| group.name).collect();
        let message =
            |what: &str, names: &[String]| (!names.is_empty()).then(|| format!("{what}: {}", abbreviate_list(names)));
        let (obstacles, differences) = (&mut result.obstacles, &mut result.differences);
        obstacles.extend(message("groups have active members at the source", &busy));
        obstacles.extend(message("offsets are not mirrored", &failed));
        differences.extend(message(
            "groups have members on this cluster, or are ahead of the source, and are left unchanged",
            &moved,
        ));
        differences.extend(message("share group offsets are not mirrored", &shared));
        Ok(())
    }
}

fn has_members(group: &ListedGroup) -> bool {
    (group.state.as_deref()).is_some_and(|state| !["Empty", "Dead"].contains(&state))
}

/// Returns `None` if the group has no offsets for the link's topics.
async fn sync_group(
    group: &str,
    (source, local): (&Cluster, &Cluster),
    ends: &Offsets,
    synced: &mut Offsets,
) -> Result<Option<GroupSyncOutcome>, ClientError> {
    let theirs = source.committed(group).await?;
    if !theirs.keys().any(|at| ends.contains_key(at)) {
        return Ok(None);
    }
    let (commits, mut has_moved) = plan_offset_commits(&theirs, &local.committed(group).await?, ends, synced);
    if !commits.is_empty() {
        for (at, outcome) in local.commit_with_texts(group, &commits).await? {
            match outcome {
                Ok(()) => synced.extend(commits.get(&at).map(|it| (at, it.offset))),
                Err(
                    ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION | ErrorCode::REBALANCE_IN_PROGRESS,
                ) => {
                    has_moved = true;
                    synced.extend(commits.get(&at).map(|it| (at, it.offset)));
                }
                Err(code) => {
                    let (subject, message) = (format!("group {group} on this cluster"), None);
                    return Err(ClientError::Refused { subject, code, message });
                }
            }
        }
    }
    Ok(Some(if has_moved {
        GroupSyncOutcome::Ahead
    } else {
        GroupSyncOutcome::Synced
    }))
}
