//! ElectLeaders (api key 43), versions 0 to 2.
//!
//! Each partition's Raft group elects its leader by itself, and never one that lacks a committed record: so an unclean election
//! finds a leader, or none that can be elected. To the preferred replica the leader hands over, if that is in sync; nothing is
//! written to the metadata. This is what the image and the leaders of the moment say to a request. A message stands at each partition that is named: none repeats the topic's name, which may be as long as a request.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use storage::journal::GroupId;

use super::{NO_BROKER, TopicDescription, View, topic_name};

/// The kinds of elections.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The answer to a request, once the leads that it asks for have moved.
#[derive(Debug)]
pub struct Elections {
    /// Those that are still to move are answered as done.
    pub response: ElectLeadersResponse,
    /// They are to be handed over.
    pub wanted: Vec<Election>,
}

/// A lead that is to go to the preferred replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Election {
    /// The partition's topic.
    pub topic: TopicName,
    /// The partition.
    pub group: GroupId,
    /// The preferred replica's node.
    pub preferred: i32,
}

/// Decides an ElectLeaders request. Without a list of partitions only those are told for which something went wrong, but
/// every topic is, as in Kafka.
pub fn elect_leaders(view: &View<'_>, request: &ElectLeadersRequest) -> Elections {
    if request.timeout_ms <= 0 {
        return refused(request, ResponseError::RequestTimedOut, None);
    }
    if !matches!(request.election_type, PREFERRED | UNCLEAN) {
        let message = format!("Unknown election type {}.", request.election_type);
        return refused(request, ResponseError::InvalidRequest, Some(message));
    }
    let mut wanted = Vec::new();
    let mut elect = |told: Option<&TopicDescription<'_>>, index: i32| {
        let (result, election) = elect_leader(view, told, request.election_type, index);
        wanted.extend(election);
        result
    };
    let results = match &request.topic_partitions {
        Some(topics) => topics
            .iter()
            .map(|topic| {
                let told = view.topic(&topic.topic);
                let partitions = topic.partitions.iter().map(|&index| elect(told.as_ref(), index));
                result_of(topic.topic.clone(), partitions.collect())
            })
            .collect(),
        None => view
            .topics()
            .map(|told| {
                let partitions = (0i32..).take(told.leaders.len());
                let wrong = partitions
                    .map(|index| elect(Some(&told), index))
                    .filter(|result| result.error_code != ResponseError::ElectionNotNeeded.code());
                result_of(topic_name(&told.topic.name), wrong.collect())
            })
            .collect(),
    };
    let response = ElectLeadersResponse::default().with_replica_election_results(results);
    Elections { response, wanted }
}

fn elect_leader(
    view: &View<'_>,
    told: Option<&TopicDescription<'_>>,
    election: i8,
    index: i32,
) -> (PartitionResult, Option<Election>) {
    let found = told.and_then(|told| {
        let partition = told.topic.partition(index)?;
        let leader = told.leaders.get(usize::try_from(index).ok()?)?;
        Some((told.topic, partition, leader.leader))
    });
    let (error, message) = match found {
        None => (
            ResponseError::UnknownTopicOrPartition,
            "The partition does not exist.".to_owned(),
        ),
        Some((topic, partition, leader)) => {
            let preferred = partition.replicas.first().copied().unwrap_or(NO_BROKER);
            let is_in_sync = || view.is_alive(preferred) && view.in_sync(topic, index, partition).contains(&preferred);
            match election {
                PREFERRED if leader != preferred && leader != NO_BROKER && is_in_sync() => {
                    let election = Election {
                        topic: topic_name(&topic.name),
                        group: GroupId {
                            topic_id: topic.id,
                            partition: index,
                        },
                        preferred,
                    };
                    return (PartitionResult::default().with_partition_id(index), Some(election));
                }
                PREFERRED if leader != preferred => (
                    ResponseError::PreferredLeaderNotAvailable,
                    format!(
                        "The preferred leader, broker {preferred}, is not in sync, or no leader can transfer leadership to it."
                    ),
                ),
                UNCLEAN if leader == NO_BROKER => (
                    ResponseError::EligibleLeadersNotAvailable,
                    "No replica is eligible to lead the partition.".to_owned(),
                ),
                _ => (
                    ResponseError::ElectionNotNeeded,
                    format!("Leader election not needed: broker {leader} is already the leader."),
                ),
            }
        }
    };
    (partition_result(index, error, Some(message)), None)
}

/// The whole request is refused: each partition that it names is told so as well.
fn refused(request: &ElectLeadersRequest, error: ResponseError, message: Option<String>) -> Elections {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter();
        let results = partitions.map(|&index| partition_result(index, error, message.clone()));
        result_of(topic.topic.clone(), results.collect())
    });
    let response = ElectLeadersResponse::default()
        .with_error_code(error.code())
        .with_replica_election_results(topics.collect());
    Elections {
        response,
        wanted: Vec::new(),
    }
}

fn result_of(topic: TopicName, partitions: Vec<PartitionResult>) -> ReplicaElectionResult {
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

    /// Leader and replicas in sync of each partition.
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
    fn the_lead_goes_to_a_preferred_replica_that_is_in_sync() {
        let mut cluster = Cluster::of(3);
        let request = CreateTopicsRequest::default().with_topics(vec![topic("t", 4, 3)]);
        cluster.decide(|context, ids| create_topics(context, &request, ids));
        let replicas = |index: usize| cluster.image.topic("t").unwrap().partitions[index].replicas.to_vec();
        // Led by the preferred one; by another, with that one in sync and without; by nobody.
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
            let told: Vec<_> = results.map(|it| (it.partition_id, it.error_code)).collect();
            let wanted: Vec<_> = wanted.iter().map(|it| (it.group.partition, it.preferred)).collect();
            (told, wanted)
        };
        let moves = vec![(1, replicas(1)[0])];
        assert_eq!(
            elect(PREFERRED, true),
            (vec![(0, 84), (1, 0), (2, 80), (3, 80), (4, 3)], moves.clone())
        );
        assert_eq!(elect(PREFERRED, false), (vec![(1, 0), (2, 80), (3, 80)], moves));
        // Nobody is made a leader who lacks anything.
        assert_eq!(
            elect(UNCLEAN, true),
            (vec![(0, 84), (1, 84), (2, 84), (3, 83), (4, 3)], Vec::new())
        );
    }
}
