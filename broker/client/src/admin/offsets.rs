//! ListOffsets 1–10 for many partitions, grouped by leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};

use super::deleted_topics::IfDeleted;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_code, missing_entry, no_leader};
use crate::{Connection, topic_name};

const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

/// Topic name and partition index.
pub type TopicPartition = (String, i32);

/// The offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The offset after the last record.
    Latest,
    /// The first offset at or after this timestamp (Unix ms); `None` if there is no such record.
    Time(i64),
}

type OffsetQuery = (TopicPartition, OffsetSpec);

impl OffsetSpec {
    fn to_wire(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::Time(timestamp) => timestamp.max(0),
        }
    }
}

impl Cluster {
    /// Looks up offsets. With `committed`, `Latest` means the last stable offset.
    pub async fn offsets(
        &self,
        queries: &[(TopicPartition, OffsetSpec)],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, ClientError> {
        let mut found = BTreeMap::new();
        self.retry(Effect::None, async || {
            let mut remaining = queries.to_vec();
            remaining.retain(|(partition, _)| !found.contains_key(partition));
            let (by_leader, leaderless) = self.group_by_leader(&remaining, IfDeleted::Fail).await?;
            if let Some(partition) = leaderless.first() {
                return Err(no_leader(partition));
            }
            for (leader, queries) in by_leader {
                for (partition, offset) in self.list_offsets(leader, &queries, committed).await? {
                    found.insert(partition, offset?);
                }
            }
            Ok(())
        })
        .await?;
        Ok(found)
    }

    /// Like [`Cluster::offsets`], but returns a result per partition instead of retrying, so an offline partition does
    /// not fail the rest.
    pub async fn offsets_by_partition(
        &self,
        queries: &[(TopicPartition, OffsetSpec)],
        if_deleted: IfDeleted,
    ) -> Result<BTreeMap<TopicPartition, Result<Option<i64>, ClientError>>, ClientError> {
        let mut found: BTreeMap<TopicPartition, Result<Option<i64>, ClientError>> = BTreeMap::new();
        let (by_leader, leaderless) = self
            .retry(Effect::None, async || self.group_by_leader(queries, if_deleted).await)
            .await?;
        found.extend(leaderless.iter().map(|it| (it.clone(), Err(no_leader(it)))));
        for (leader, queries) in by_leader {
            match self.list_offsets(leader, &queries, false).await {
                Ok(offsets) => found.extend(offsets),
                // Other leaders may still respond.
                Err(error) => found.extend(queries.into_iter().map(|(it, _)| (it, Err(error.clone())))),
            }
        }
        found.retain(|_, offset| !matches!(offset, Err(ClientError::Refused { code, .. }) if if_deleted.skips(code.0)));
        Ok(found)
    }

    /// Returns log start offsets, without retries. Omits partitions that have no leader or return an error.
    pub async fn beginnings(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let queries: Vec<_> = partitions.into_iter().map(|it| (it, OffsetSpec::Earliest)).collect();
        let (by_leader, _) = self.group_by_leader(&queries, IfDeleted::Fail).await?;
        let mut found = BTreeMap::new();
        for (leader, queries) in by_leader {
            for (partition, begin) in self.list_offsets(leader, &queries, false).await? {
                found.extend(begin.ok().flatten().map(|begin| (partition, begin)));
            }
        }
        Ok(found)
    }

    /// The leader of each partition of these topics.
    pub async fn leaders(&self, topics: &[&str]) -> Result<BTreeMap<TopicPartition, i32>, ClientError> {
        Ok(self.leaders_with(topics, IfDeleted::Fail).await?.0)
    }

    /// Like [`Cluster::leaders`], but also returns the topics that it skipped.
    pub(super) async fn leaders_with(
        &self,
        topics: &[&str],
        if_deleted: IfDeleted,
    ) -> Result<(BTreeMap<TopicPartition, i32>, BTreeSet<String>), ClientError> {
        let response = self.metadata(Some(topics), false).await?;
        let (mut leaders, mut skipped) = (BTreeMap::new(), BTreeSet::new());
        for topic in &response.topics {
            let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
            if if_deleted.skips(topic.error_code) {
                skipped.insert(name);
                continue;
            }
            check_code(topic.error_code, format_args!("topic {name}"))?;
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id.0 >= 0) {
                leaders.insert((name.clone(), partition.partition_index), partition.leader_id.0);
            }
        }
        Ok((leaders, skipped))
    }

    /// A connection to the partition's current leader.
    pub(super) async fn leader_of(&self, partition: &TopicPartition) -> Result<Arc<Connection>, ClientError> {
        let leader = self.leaders(&[&partition.0]).await?.remove(partition);
        self.broker(leader.ok_or_else(|| no_leader(partition))?).await
    }

    /// Groups the partitions by their current leader. Also returns those that have none.
    async fn group_by_leader(
        &self,
        queries: &[OffsetQuery],
        if_deleted: IfDeleted,
    ) -> Result<(BTreeMap<i32, Vec<OffsetQuery>>, Vec<TopicPartition>), ClientError> {
        let topics: BTreeSet<&str> = queries.iter().map(|((topic, _), _)| topic.as_str()).collect();
        let (leaders, skipped) = self.leaders_with(&Vec::from_iter(topics), if_deleted).await?;
        let (mut by_leader, mut leaderless) = (BTreeMap::<i32, Vec<_>>::new(), Vec::new());
        for (partition, spec) in queries {
            match leaders.get(partition) {
                Some(leader) => by_leader.entry(*leader).or_default().push((partition.clone(), *spec)),
                None if skipped.contains(&partition.0) => {}
                None => leaderless.push(partition.clone()),
            }
        }
        Ok((by_leader, leaderless))
    }

    async fn list_offsets(
        &self,
        leader: i32,
        queries: &[(TopicPartition, OffsetSpec)],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<Option<i64>, ClientError>>, ClientError> {
        let mut found = BTreeMap::new();
        for chunk in queries.chunks(MAX_PARTITIONS_PER_REQUEST) {
            found.extend(self.list_offsets_chunk(leader, chunk, committed).await?);
        }
        Ok(found)
    }

    async fn list_offsets_chunk(
        &self,
        leader: i32,
        queries: &[(TopicPartition, OffsetSpec)],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<Option<i64>, ClientError>>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for ((topic, partition), spec) in queries {
            let entry = ListOffsetsPartition::default()
                .with_partition_index(*partition)
                .with_current_leader_epoch(-1)
                .with_timestamp(spec.to_wire());
            topics.entry(topic).or_default().push(entry);
        }
        let topic = |(name, partitions)| {
            ListOffsetsTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        };
        let connection = self.broker(leader).await?;
        let mut request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(topics.into_iter().map(topic).collect());
        let version = connection.version::<ListOffsetsRequest>()?;
        if version >= 2 {
            request = request.with_isolation_level(i8::from(committed));
        }
        if version >= 10 {
            request = request.with_timeout_ms(self.timeout_ms());
        }
        let response = connection.call(&request).await?;
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let name = topic.name.to_string();
                let checked = check_code(
                    partition.error_code,
                    format_args!("{name}-{}", partition.partition_index),
                );
                let offset = checked.map(|()| Some(partition.offset).filter(|offset| *offset >= 0));
                found.insert((name, partition.partition_index), offset);
            }
        }
        for (partition @ (topic, index), _) in queries {
            if !found.contains_key(partition) {
                return Err(missing_entry(connection.peer(), &format!("{topic}-{index}")));
            }
        }
        Ok(found)
    }
}
