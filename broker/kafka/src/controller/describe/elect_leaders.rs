//! ElectLeaders (api key 43), versions 0 to 2.
//!
//! Each partition's Raft group elects its own leader, and never one that lacks a committed record, so an unclean
//! election changes nothing. A preferred election transfers leadership if the preferred replica is in sync, and writes
//! no metadata. This module only plans the transfers. Per-partition messages omit the topic name, which can be huge.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use storage::journal::GroupId;

use super::{NO_BROKER, TopicDescription, View, topic_name};

/// The election types.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The leadership transfers for a request, and the response to send after them.
#[derive(Debug)]
pub struct Elections {
    /// Reports the pending transfers as successful.
    pub response: ElectLeadersResponse,
    /// The transfers to perform.
    pub wanted: Vec<Election>,
}

/// A leadership transfer to the preferred replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Election {
    pub topic: TopicName,
    pub group: GroupId,
    /// The preferred replica's node.
    pub preferred: i32,
}

/// Decides an ElectLeaders request. As in Kafka, a request for all partitions lists every topic, but omits the
/// partitions that need no election.
pub fn elect_leaders(view: &View<'_>, request: &ElectLeadersRequest) -> Elections {
    if request.timeout_ms <= 0 {
        return reject_all(request, ResponseError::RequestTimedOut, None);
    }
    if !matches!(request.election_type, PREFERRED | UNCLEAN) {
        let message = format!("Unknown election type {}.", request.election_type);
        return reject_all(request, ResponseError::InvalidRequest, Some(message));
    }
    let mut wanted = Vec::new();
    let mut elect = |described: Option<&TopicDescription<'_>>, index: i32| {
        let (result, election) = elect_leader(view, described, request.election_type, index);
        wanted.extend(election);
        result
    };
    let results = match &request.topic_partitions {
        Some(topics) => topics
            .iter()
            .map(|topic| {
                let described = view.topic(&topic.topic);
                let partitions = topic.partitions.iter().map(|&index| elect(described.as_ref(), index));
                topic_result(topic.topic.clone(), partitions.collect())
            })
            .collect(),
        None => view
            .topics()
            .map(|described| {
                let partitions = (0i32..).take(described.leaders.len());
                let needed = partitions
                    .map(|index| elect(Some(&described), index))
                    .filter(|result| result.error_code != ResponseError::ElectionNotNeeded.code());
                topic_result(topic_name(&described.topic.name), needed.collect())
            })
            .collect(),
    };
    let response = ElectLeadersResponse::default().with_replica_election_results(results);
    Elections { response, wanted }
}

fn elect_leader(
    view: &View<'_>,
    described: Option<&TopicDescription<'_>>,
    election: i8,
    index: i32,
) -> (PartitionResult, Option<Election>) {
    let found = described.and_then(|described| {
        let partition = described.topic.partition(index)?;
        let leader = described.leaders.get(usize::try_from(index).ok()?)?;
        Some((described.topic, partition, leader.leader))
    });
    let failed = |error, message: String| (partition_result(index, error, Some(message)), None);
    let Some((topic, partition, leader)) = found else {
        return failed(
            ResponseError::UnknownTopicOrPartition,
            "The partition does not exist.".into(),
        );
    };
    let preferred = partition.replicas.first().copied().unwrap_or(NO_BROKER);
    let is_in_sync = || view.is_alive(preferred) && view.in_sync_replicas(topic, index, partition).contains(&preferred);
    match election {
        PREFERRED if leader != preferred && leader != NO_BROKER && is_in_sync() => {
            let election = Election {
                topic: topic_name(&topic.name),
                group: GroupId::new(topic.id, index),
                preferred,
            };
            (PartitionResult::default().with_partition_id(index), Some(election))
        }
        PREFERRED if leader != preferred => failed(
            ResponseError::PreferredLeaderNotAvailable,
            format!(
                "The preferred leader, broker {preferred}, is not in sync, or no leader can transfer leadership to it."
            ),
        ),
        UNCLEAN if leader == NO_BROKER => failed(
            ResponseError::EligibleLeadersNotAvailable,
            "No replica is eligible to lead the partition.".to_owned(),
        ),
        _ => failed(
            ResponseError::ElectionNotNeeded,
            format!("Leader election not needed: broker {leader} is already the leader."),
        ),
    }
}

/// Fails the whole request, and repeats the error for each named partition.
fn reject_all(request: &ElectLeadersRequest, error: ResponseError, message: Option<String>) -> Elections {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter();
        let results = partitions.map(|&index| partition_result(index, error, message.clone()));
        topic_result(topic.topic.clone(), results.collect())
    });
    let response = ElectLeadersResponse::default()
        .with_error_code(error.code())
        .with_replica_election_results(topics.collect());
    Elections {
        response,
        wanted: Vec::new(),
    }
}

fn topic_result(topic: TopicName, partitions: Vec<PartitionResult>) -> ReplicaElectionResult {
    ReplicaElectionResult::default()
        .with_topic(topic)
        .with_partition_result(partitions)
}

fn partition_result(index: i32, error: ResponseError, message: Option<String>) -> PartitionResult {
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(error.code())
        .with_error_message(message.map(StrBytes::from_string))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::CreateTopicsRequest;
    use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
    use node::metadata::image::Topic;

    use super::super::{LeaderAndEpoch, PartitionLeaders};
    use super::*;
    use crate::controller::decide::create_topics;
    use crate::controller::fixture::{Cluster, LISTENER, name, topic};

    /// Each partition's leader and ISR.
    struct Leaders(Vec<(i32, Vec<i32>)>);

    impl PartitionLeaders for Leaders {
        fn leaders(&self, _: &Topic) -> Vec<LeaderAndEpoch> {
            let leaders = self.0.iter().map(|(leader, _)| *leader);
            leaders.map(|leader| LeaderAndEpoch { leader, epoch: 3 }).collect()
        }

        fn in_sync(&self, _: &Topic, index: i32) -> Option<Box<[i32]>> {
            Some(self.0[index as usize].1.as_slice().into())
        }
    }

    #[test]
    fn elects_preferred_replica_only_if_in_sync() {
        let mut cluster = Cluster::new(3);
        let request = CreateTopicsRequest::default().with_topics(vec![topic("t", 4, 3)]);
        cluster.decide(|context, ids| create_topics(context, &request, ids));
        let replicas = |index: usize| cluster.image.topic("t").unwrap().partitions[index].replicas.to_vec();
        // In order: the preferred replica leads; it follows and is in sync; it is out of sync; there is no leader.
        let leaders = Leaders(vec![
            (replicas(0)[0], replicas(0)),
            (replicas(1)[1], replicas(1)),
            (replicas(2)[1], replicas(2)[1..].to_vec()),
            (NO_BROKER, replicas(3)),
        ]);
        let view = View {
            image: &cluster.image,
            leaders: &leaders,
            listener: LISTENER,
            controller_id: 1,
        };
        let elect = |election_type: i8, named: bool| {
            let topic = TopicPartitions::default()
                .with_topic(name("t"))
                .with_partitions((0..5).collect());
            let request = ElectLeadersRequest::default()
                .with_election_type(election_type)
                .with_timeout_ms(1_000)
                .with_topic_partitions(named.then(|| vec![topic]));
            let Elections { response, wanted } = elect_leaders(&view, &request);
            let results = response.replica_election_results[0].partition_result.iter();
            let codes: Vec<_> = results.map(|it| (it.partition_id, it.error_code)).collect();
            let wanted: Vec<_> = wanted.iter().map(|it| (it.group.partition, it.preferred)).collect();
            (codes, wanted)
        };
        let moves = vec![(1, replicas(1)[0])];
        assert_eq!(
            elect(PREFERRED, true),
            (vec![(0, 84), (1, 0), (2, 80), (3, 80), (4, 3)], moves.clone())
        );
        assert_eq!(elect(PREFERRED, false), (vec![(1, 0), (2, 80), (3, 80)], moves));
        // An unclean election never elects a replica that lacks committed records.
        assert_eq!(
            elect(UNCLEAN, true),
            (vec![(0, 84), (1, 84), (2, 84), (3, 83), (4, 3)], Vec::new())
        );
    }
}
