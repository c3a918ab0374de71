//! Groups' offsets: committed here as at the source, but never beyond what is here, and never back behind what was read here.

use std::collections::BTreeMap;

use client::admin::{Committed, ListedGroup, TopicPartition};
use client::{ClientError, Cluster, ErrorCode};
use futures_util::{StreamExt, stream};

use super::AT_ONCE;
use crate::Definition;
use crate::report::Survey;
use crate::status::some_of;

/// Offsets by their partitions.
pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;
type Commits = BTreeMap<TopicPartition, Committed>;

/// What is to be committed for a group, and whether it is further here than at the source. `ends` has the partitions that are followed;
/// `placed` where the link has left the group: one that has gone on from there is not moved back. Where that is forgotten the source
/// counts, for to read records again does less harm than to pass over some. Pure.
pub(crate) fn plan(theirs: &Commits, ours: &Commits, ends: &Offsets, placed: &mut Offsets) -> (Commits, bool) {
    let (mut commits, mut is_further) = (Commits::new(), false);
    for (at, theirs) in theirs {
        let Some(end) = ends.get(at) else { continue };
        let wanted = Committed {
            offset: theirs.offset.min(*end),
            metadata: theirs.metadata.clone(),
        };
        match ours.get(at) {
            Some(ours) if *ours == wanted => drop(placed.insert(at.clone(), wanted.offset)),
            Some(ours) if ours.offset > wanted.offset && placed.get(at).is_some_and(|it| *it != ours.offset) => {
                is_further = true
            }
            _ => drop(commits.insert(at.clone(), wanted)),
        }
    }
    (commits, is_further)
}

/// What has become of a group that reads the link's topics.
enum Outcome {
    Followed,
    /// It has gone on here.
    Moved,
}

/// Where the link has left each group.
#[derive(Debug, Default)]
pub(super) struct Groups(BTreeMap<String, Offsets>);

impl Groups {
    /// One round.
    pub(super) async fn follow(
        &mut self,
        link: &Definition,
        (source, here): (&Cluster, &Cluster),
        ends: &Offsets,
        survey: &mut Survey,
    ) -> Result<(), ClientError> {
        let mut listed = source.groups().await?;
        listed.retain(|group| link.groups.has(&group.name));
        let (shared, listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(|it| it.kind.as_deref() == Some("share"));
        let mut before = std::mem::take(&mut self.0);
        let each = listed.into_iter().map(|mut group| {
            let mut placed = before.remove(&group.name).unwrap_or_default();
            async move {
                let mut outcome = follow(&group.name, (source, here), ends, &mut placed).await;
                if group.state.is_none() && matches!(outcome, Ok(Some(_))) {
                    // Before Kafka 2.6, ListGroups has no states.
                    match source.group(&group.name).await {
                        Ok(described) => group.state = Some(described.state),
                        Err(problem) if problem.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {}
                        Err(problem) => outcome = Err(problem),
                    }
                }
                (group, placed, outcome)
            }
        });
        let (mut busy, mut moved, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        for (group, placed, outcome) in stream::iter(each).buffered(AT_ONCE).collect::<Vec<_>>().await {
            match outcome {
                Ok(None) => continue,
                Ok(Some(Outcome::Followed)) => survey.groups += 1,
                Ok(Some(Outcome::Moved)) => moved.push(group.name.clone()),
                Err(problem) => failed.push(problem.to_string()),
            }
            busy.extend(has_members(&group).then(|| group.name.clone()));
            self.0.insert(group.name, placed);
        }
        survey.has_failed_groups = !failed.is_empty();
        let shared: Vec<_> = shared.into_iter().map(|group| group.name).collect();
        let said = |what: &str, names: &[String]| (!names.is_empty()).then(|| format!("{what}: {}", some_of(names)));
        survey
            .obstacles
            .extend(said("groups have active members at the source", &busy));
        survey.obstacles.extend(said("offsets are not mirrored", &failed));
        (survey.differences).extend(said(
            "groups have members on this cluster, or are ahead of the source, and are left unchanged",
            &moved,
        ));
        (survey.differences).extend(said("share group offsets are not mirrored", &shared));
        Ok(())
    }
}

fn has_members(group: &ListedGroup) -> bool {
    (group.state.as_deref()).is_some_and(|state| !["Empty", "Dead"].contains(&state))
}

/// `None` where it has no offset in the link's topics.
async fn follow(
    group: &str,
    (source, here): (&Cluster, &Cluster),
    ends: &Offsets,
    placed: &mut Offsets,
) -> Result<Option<Outcome>, ClientError> {
    let theirs = source.committed(group).await?;
    if !theirs.keys().any(|at| ends.contains_key(at)) {
        return Ok(None);
    }
    let (commits, mut has_moved) = plan(&theirs, &here.committed(group).await?, ends, placed);
    if !commits.is_empty() {
        for (at, outcome) in here.commit_with_texts(group, &commits).await? {
            match outcome {
                Ok(()) => placed.extend(commits.get(&at).map(|it| (at, it.offset))),
                Err(
                    ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION | ErrorCode::REBALANCE_IN_PROGRESS,
                ) => {
                    has_moved = true;
                    placed.extend(commits.get(&at).map(|it| (at, it.offset)));
                }
                Err(code) => {
                    let (subject, message) = (format!("group {group} on this cluster"), None);
                    return Err(ClientError::Refused { subject, code, message });
                }
            }
        }
    }
    Ok(Some(if has_moved { Outcome::Moved } else { Outcome::Followed }))
}
