//! How far a group has come in each partition, and how far that is behind.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::SHARE;
use client::admin::{Committed, GroupMember, ShareOffset, TopicPartition};
use client::{ClientError, Cluster};

/// How a group stands in a partition.
#[derive(Debug, Serialize)]
pub struct Offset {
    pub topic: String,
    pub partition: i32,
    /// The next offset to read, or the first that a share group is not done with; absent if there is none.
    pub committed: Option<i64>,
    pub latest: Option<i64>,
    pub lag: Option<i64>,
    /// The member that reads it; the first of them, where several do.
    pub member: Option<String>,
    /// In a share group: all that read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<String>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub metadata: String,
}

/// What a group's coordinator keeps of its partitions.
#[derive(Debug)]
pub struct Reached {
    is_share: bool,
    committed: BTreeMap<TopicPartition, Committed>,
    shared: BTreeMap<TopicPartition, ShareOffset>,
}

impl Reached {
    /// Of the group with this name, which is of this kind.
    pub async fn ask(cluster: &Cluster, name: &str, kind: &str) -> Result<Self, ClientError> {
        let is_share = kind == SHARE;
        let (committed, shared) = match is_share {
            true => (BTreeMap::new(), cluster.share_offsets(name).await?),
            false => (cluster.committed(name).await?, BTreeMap::new()),
        };
        Ok(Reached {
            is_share,
            committed,
            shared,
        })
    }

    /// The partitions of which it keeps something.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.committed.keys().chain(self.shared.keys())
    }

    /// These, and those that members have, in order; `latest` has their ends.
    pub fn offsets(&self, members: &[GroupMember], latest: &BTreeMap<TopicPartition, i64>) -> Vec<Offset> {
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
            let (reached, lag) = match self.shared.get(partition) {
                Some(it) => (it.start, it.lag),
                None => (
                    committed.map(|it| it.offset),
                    committed.and_then(|it| behind(it.offset)),
                ),
            };
            Offset {
                topic: partition.0.clone(),
                partition: partition.1,
                committed: reached,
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

/// How much the group has not read; `None` where it has not committed how far it is in a partition that has records, or nobody
/// knows where one of those that are there ends.
pub fn lag_of(offsets: &[Offset], there: &BTreeSet<TopicPartition>) -> Option<i64> {
    let is_gone = |offset: &Offset| !there.contains(&(offset.topic.clone(), offset.partition));
    let is_known = |offset: &Offset| offset.lag.is_some() || offset.latest == Some(0) || is_gone(offset);
    let is_whole = !offsets.is_empty() && offsets.iter().all(is_known);
    is_whole.then(|| {
        let lags = offsets.iter().filter_map(|offset| offset.lag);
        lags.fold(0, i64::saturating_add)
    })
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, Offset};

    #[test]
    fn a_lag_that_nobody_knows_is_not_0() {
        let there = BTreeSet::from([("t".to_owned(), 0)]);
        let lag_of = |offsets: &[Offset]| super::lag_of(offsets, &there);
        let offset = |committed: Option<i64>, latest: Option<i64>| Offset {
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
        // Nothing is there to be read.
        assert_eq!(lag_of(&[offset(Some(1), Some(3)), offset(None, Some(0))]), Some(2));
        // It is out of service, or was deleted.
        assert_eq!(lag_of(&[offset(Some(5), None)]), None);
        let deleted = Offset {
            partition: 1,
            ..offset(Some(5), None)
        };
        assert_eq!(lag_of(&[deleted]), Some(0));
    }
}
