//! ListOffsets 1–10 of many partitions at once, each asked of its leader.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};

use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_code, lacks};
use crate::topic_name;

/// Partitions in one request, at most.
const MAX_ASKED: usize = 10_000;

/// A partition of a topic.
pub type TopicPartition = (String, i32);

/// Which offset is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// That of the first record that is there.
    Earliest,
    /// The one behind the last record.
    Latest,
    /// That of the first record that is not older, ms since the epoch; `None` if there is none.
    Time(i64),
}

type OffsetQuery = (TopicPartition, OffsetSpec);

impl OffsetSpec {
    fn wire(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::Time(timestamp) => timestamp.max(0),
        }
    }
}

impl Cluster {
    /// The offsets asked for; with `committed`, only what transactions have committed counts for the latest.
    pub async fn offsets(
        &self,
        asked: &[(TopicPartition, OffsetSpec)],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, ClientError> {
        let mut found = BTreeMap::new();
        self.retry(Effect::None, async || {
            let mut left = asked.to_vec();
            left.retain(|(partition, _)| !found.contains_key(partition));
            let (by_leader, leaderless) = self.by_leader(&left).await?;
            if let Some(partition) = leaderless.first() {
                return Err(no_leader(partition));
            }
            for (leader, asked) in by_leader {
                for (partition, offset) in self.offsets_of(leader, &asked, committed).await? {
                    found.insert(partition, offset?);
                }
            }
            Ok(())
        })
        .await?;
        Ok(found)
    }

    /// As [`Cluster::offsets`], asked once: a partition that is out of service keeps nobody from those that are not.
    pub async fn offsets_at_hand(
        &self,
        asked: &[(TopicPartition, OffsetSpec)],
    ) -> Result<BTreeMap<TopicPartition, Result<Option<i64>, ClientError>>, ClientError> {
        let mut found = BTreeMap::new();
        let (by_leader, leaderless) = self.retry(Effect::None, async || self.by_leader(asked).await).await?;
        found.extend(leaderless.iter().map(|it| (it.clone(), Err(no_leader(it)))));
        for (leader, asked) in by_leader {
            match self.offsets_of(leader, &asked, false).await {
                Ok(offsets) => found.extend(offsets),
                // The others' leaders may answer.
                Err(problem) => found.extend(asked.into_iter().map(|(it, _)| (it, Err(problem.clone())))),
            }
        }
        Ok(found)
    }

    /// Where partitions begin, asked once; those that nobody tells of are left out.
    pub async fn beginnings(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let asked: Vec<_> = partitions.into_iter().map(|it| (it, OffsetSpec::Earliest)).collect();
        let (by_leader, _) = self.by_leader(&asked).await?;
        let mut found = BTreeMap::new();
        for (leader, asked) in by_leader {
            for (partition, begin) in self.offsets_of(leader, &asked, false).await? {
                found.extend(begin.ok().flatten().map(|begin| (partition, begin)));
            }
        }
        Ok(found)
    }

    /// The leader of each partition of these topics.
    pub async fn leaders(&self, topics: &[&str]) -> Result<BTreeMap<TopicPartition, i32>, ClientError> {
        let answer = self.metadata(Some(topics), false).await?;
        let mut leaders = BTreeMap::new();
        for topic in &answer.topics {
            let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
            check_code(topic.error_code, || format!("topic {name}"))?;
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id.0 >= 0) {
                leaders.insert((name.clone(), partition.partition_index), partition.leader_id.0);
            }
        }
        Ok(leaders)
    }

    /// Groups the partitions by their current leader. Also returns those that have none.
    async fn by_leader(
        &self,
        asked: &[OffsetQuery],
    ) -> Result<(BTreeMap<i32, Vec<OffsetQuery>>, Vec<TopicPartition>), ClientError> {
        let topics: BTreeSet<&str> = asked.iter().map(|((topic, _), _)| topic.as_str()).collect();
        let leaders = self.leaders(&Vec::from_iter(topics)).await?;
        let (mut by_leader, mut leaderless) = (BTreeMap::<i32, Vec<_>>::new(), Vec::new());
        for (partition, spec) in asked {
            match leaders.get(partition) {
                Some(leader) => by_leader.entry(*leader).or_default().push((partition.clone(), *spec)),
                None => leaderless.push(partition.clone()),
            }
        }
        Ok((by_leader, leaderless))
    }

    async fn offsets_of(
        &self,
        leader: i32,
        asked: &[(TopicPartition, OffsetSpec)],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<Option<i64>, ClientError>>, ClientError> {
        let mut found = BTreeMap::new();
        for some in asked.chunks(MAX_ASKED) {
            found.extend(self.some_offsets_of(leader, some, committed).await?);
        }
        Ok(found)
    }

    async fn some_offsets_of(
        &self,
        leader: i32,
        asked: &[(TopicPartition, OffsetSpec)],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<Option<i64>, ClientError>>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for ((topic, partition), spec) in asked {
            let one = ListOffsetsPartition::default()
                .with_partition_index(*partition)
                .with_current_leader_epoch(-1)
                .with_timestamp(spec.wire());
            topics.entry(topic).or_default().push(one);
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
        let answer = connection.call(&request).await?;
        let mut found = BTreeMap::new();
        for topic in &answer.topics {
            for partition in &topic.partitions {
                let name = topic.name.to_string();
                let checked = check_code(partition.error_code, || format!("{name}-{}", partition.partition_index));
                let offset = checked.map(|()| Some(partition.offset).filter(|offset| *offset >= 0));
                found.insert((name, partition.partition_index), offset);
            }
        }
        for (partition, _) in asked {
            if !found.contains_key(partition) {
                return Err(lacks(connection.peer(), &format!("{}-{}", partition.0, partition.1)));
            }
        }
        Ok(found)
    }
}

pub(super) fn no_leader(partition: &TopicPartition) -> ClientError {
    ClientError::NoLeader {
        subject: format!("{}-{}", partition.0, partition.1),
    }
}
