//! A group's committed offsets and lag.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use client::admin::{Committed, GroupMember, ShareOffset, TopicPartition};
use client::{ClientError, Cluster};

/// A group's position in one partition.
#[derive(Debug, Serialize)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: i32,
    /// The committed offset, or a share group's start offset.
    pub committed: Option<i64>,
    /// The end offset, if known.
    pub latest: Option<i64>,
    /// The number of unread offsets, if known.
    pub lag: Option<i64>,
    /// The member that the partition is assigned to; the first if there are several.
    pub member: Option<String>,
    /// All assigned members, in a share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<String>>,
    /// The metadata of the commit.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub metadata: String,
}

/// The offsets that a group's coordinator has stored.
#[derive(Debug)]
pub struct GroupProgress {
    is_share: bool,
    committed: BTreeMap<TopicPartition, Committed>,
    shared: BTreeMap<TopicPartition, ShareOffset>,
}

impl GroupProgress {
    /// Fetches a group's offsets. `kind` is the group type, such as `share`.
    pub async fn fetch(cluster: &Cluster, name: &str, kind: &str) -> Result<Self, ClientError> {
        let is_share = kind == "share";
        let (committed, shared) = match is_share {
            true => (BTreeMap::new(), cluster.share_offsets(name).await?),
            false => (cluster.committed(name).await?, BTreeMap::new()),
        };
        Ok(GroupProgress {
            is_share,
            committed,
            shared,
        })
    }

    /// The partitions that have a stored offset.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.committed.keys().chain(self.shared.keys())
    }

    /// Returns the position in each partition that has a stored offset or is assigned to a member, sorted. `latest`
    /// holds the end offsets.
    pub fn offsets(&self, members: &[GroupMember], latest: &BTreeMap<TopicPartition, i64>) -> Vec<GroupOffset> {
        let mut owners: BTreeMap<&TopicPartition, Vec<String>> = self.partitions().map(|it| (it, Vec::new())).collect();
        for member in members {
            for partition in &member.partitions {
                owners.entry(partition).or_default().push(member.id.clone());
            }
        }
        let offsets = owners.into_iter().map(|(partition, owners)| {
            let committed = self.committed.get(partition);
            let latest = latest.get(partition).copied();
            let behind = |offset: i64| Some((latest? - offset).max(0));
            let (position, lag) = match self.shared.get(partition) {
                Some(it) => (it.start, it.lag),
                None => (
                    committed.map(|it| it.offset),
                    committed.and_then(|it| behind(it.offset)),
                ),
            };
            GroupOffset {
                topic: partition.0.clone(),
                partition: partition.1,
                committed: position,
                latest,
                lag,
                member: owners.first().cloned(),
                members: self.is_share.then_some(owners),
                metadata: committed.map(|it| it.metadata.clone()).unwrap_or_default(),
            }
        });
        offsets.collect()
    }
}

/// Returns a group's total lag. `None` if a non-empty partition has no committed offset, or if the end offset of an
/// existing partition is unknown.
pub fn lag_of(offsets: &[GroupOffset], existing: &BTreeSet<TopicPartition>) -> Option<i64> {
    let is_deleted = |offset: &GroupOffset| !existing.contains(&(offset.topic.clone(), offset.partition));
    let is_known = |offset: &GroupOffset| offset.lag.is_some() || offset.latest == Some(0) || is_deleted(offset);
    let is_complete = !offsets.is_empty() && offsets.iter().all(is_known);
    is_complete.then(|| {
        let lags = offsets.iter().filter_map(|offset| offset.lag);
        lags.fold(0, i64::saturating_add)
    })
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, GroupOffset};

    #[test]
    fn unknown_lag_is_not_reported_as_zero() {
        let there = BTreeSet::from([("t".to_owned(), 0)]);
        let lag_of = |offsets: &[GroupOffset]| super::lag_of(offsets, &there);
        let offset = |committed: Option<i64>, latest: Option<i64>| GroupOffset {
            topic: "t".to_owned(),
            partition: 0,
            committed,
            latest,
            lag: committed.zip(latest).map(|(committed, latest)| latest - committed),
            member: None,
            members: None,
            metadata: String::new(),
        };
        assert_eq!(lag_of(&[]), None);
        assert_eq!(lag_of(&[offset(None, Some(2))]), None);
        assert_eq!(lag_of(&[offset(Some(1), Some(3)), offset(None, Some(2))]), None);
        // An empty partition needs no committed offset.
        assert_eq!(lag_of(&[offset(Some(1), Some(3)), offset(None, Some(0))]), Some(2));
        // An offline partition makes the lag unknown, but a deleted one does not.
        assert_eq!(lag_of(&[offset(Some(5), None)]), None);
        let deleted = GroupOffset {
            partition: 1,
            ..offset(Some(5), None)
        };
        assert_eq!(lag_of(&[deleted]), Some(0));
    }
}
