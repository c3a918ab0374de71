//! The replicas that partitions are meant to have. Metadata also lists those that a reassignment removes, and shows a leading
//! tie-breaker in place of a listed replica.

use std::collections::BTreeMap;

use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

use super::{TieBreakerState, Topic, TopicPartition};
use crate::cluster::Cluster;
use crate::error::ClientError;

impl Cluster {
    /// Like [`Cluster::topics`], but each partition's `replicas` are its listed replicas after any ongoing reassignment.
    ///
    /// If the reassignments cannot be listed, for example without Describe on the cluster, replicas that are being removed remain.
    pub async fn topics_with_target_replicas(&self) -> Result<Vec<Topic>, ClientError> {
        // Listed before and after Metadata, because a reassignment can end or begin between two requests.
        let mut ongoing = self.ongoing_reassignments().await.ok();
        let mut topics = self.topics().await?;
        if let Some(ongoing) = &mut ongoing {
            ongoing.extend(self.ongoing_reassignments().await.unwrap_or_default());
        }
        let tie_breakers = self.tie_breakers().await?;
        apply_target_replicas(&mut topics, &ongoing.unwrap_or_default(), &tie_breakers);
        Ok(topics)
    }
}

fn apply_target_replicas(
    topics: &mut [Topic],
    ongoing: &BTreeMap<TopicPartition, OngoingPartitionReassignment>,
    tie_breakers: &BTreeMap<TopicPartition, TieBreakerState>,
) {
    for topic in topics {
        for partition in &mut topic.partitions {
            let name = (topic.name.clone(), partition.index);
            if let Some(state) = tie_breakers.get(&name) {
                partition.replicas.clone_from(&state.listed);
            } else if let Some(change) = ongoing.get(&name) {
                let kept = change
                    .replicas
                    .iter()
                    .filter(|id| !change.removing_replicas.contains(id));
                partition.replicas = kept.map(|id| id.0).collect();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;
    use uuid::Uuid;

    use super::*;
    use crate::admin::Partition;

    #[test]
    fn leaving_replicas_and_leading_tie_breakers_are_not_targets() {
        let partition = |index, replicas: &[i32]| Partition {
            index,
            leader: None,
            leader_epoch: None,
            replicas: replicas.to_vec(),
            isr: Vec::new(),
            offline: Vec::new(),
        };
        let mut topics = [Topic {
            name: "t".to_owned(),
            id: Uuid::nil(),
            is_internal: false,
            partitions: vec![
                partition(0, &[4, 2, 3, 1]),
                partition(1, &[1, 3]),
                partition(2, &[2, 1]),
            ],
        }];
        let change = OngoingPartitionReassignment::default()
            .with_replicas([4, 2, 3, 1].map(BrokerId).to_vec())
            .with_removing_replicas(vec![BrokerId(1)]);
        let ongoing = BTreeMap::from([(("t".to_owned(), 0), change)]);
        let tie_breakers = BTreeMap::from([(("t".to_owned(), 1), TieBreakerState::new(Some(3), vec![1, 2]))]);
        apply_target_replicas(&mut topics, &ongoing, &tie_breakers);
        let replicas = Vec::from_iter(topics[0].partitions.iter().map(|it| it.replicas.clone()));
        assert_eq!(replicas, [vec![4, 2, 3], vec![1, 2], vec![2, 1]]);
    }
}
