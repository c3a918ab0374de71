//! Requests to the leaders of source and view partitions. Requests are JSON; a response has one result for each partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use node::metadata::image::Topic;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;
use uuid::Uuid;
use weir_view::{Position, encode_shares};

use super::{View, Views};

/// The longest time that a leader holds a request while it waits for progress.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(1);
/// Timeout for a pull, which may wait for a mapper, the disk and the schema registry.
const PULL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for requests other than pulls.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) view: Uuid,
    pub(super) query: Query,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Query {
    /// Fetches the next mapped records for a view partition from these source partitions.
    Pull {
        view_partition: i32,
        positions: Vec<(i32, Position)>,
        may_wait: bool,
    },
    /// The last stable offsets of these source partitions.
    Ends(Vec<i32>),
    /// The status of these view partitions. The leader first waits briefly for them to meet the goal, if one is given.
    Status(Vec<i32>, Option<FreshnessGoal>),
}

/// The progress that a reader waits for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct FreshnessGoal {
    /// Source partitions, each with the offset below which the view needs all records.
    pub(super) ends: Vec<(i32, i64)>,
    pub(super) needs_built: bool,
}

impl Views {
    /// Handles a request from this or another broker. A malformed request gets an empty response.
    pub(super) async fn respond(self: Arc<Self>, request: Bytes) -> Bytes {
        let Ok(Request { view, query }) = serde_json::from_slice(&request) else {
            return Bytes::new();
        };
        let view = self.view_by_id(view);
        let view = view.as_deref().map_err(String::clone);
        match query {
            Query::Pull {
                view_partition,
                positions,
                may_wait,
            } => encode_shares(&match view {
                Ok(view) => self.pull(view, view_partition, &positions, may_wait).await,
                Err(problem) => vec![Err(problem); positions.len()],
            }),
            Query::Ends(partitions) => {
                let end = async |partition| self.source_end(view.clone()?, partition).await;
                to_json(&join_all(partitions.into_iter().map(end)).await)
            }
            Query::Status(partitions, goal) => {
                let status = async |partition| self.leader_status(view.clone()?, partition, goal.as_ref()).await;
                to_json(&join_all(partitions.into_iter().map(status)).await)
            }
        }
    }

    /// Groups partitions by their leader, if one is known.
    pub(super) fn group_by_leader(&self, topic: &Topic, partitions: &[i32]) -> BTreeMap<Option<i32>, Vec<i32>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for partition in partitions {
            let leader = self.tables.leader_of(topic, *partition);
            groups.entry(leader).or_default().push(*partition);
        }
        groups
    }

    /// Sends a request to a broker, which may be this one.
    pub(super) async fn call(self: &Arc<Self>, broker: Option<i32>, request: &Request) -> Result<Bytes, String> {
        let broker = broker.ok_or("it has no leader")?;
        let bytes = to_json(request);
        let cluster = self.context.cluster.as_ref();
        let Some(cluster) = cluster.filter(|_| broker != self.node.meta().node_id) else {
            return Ok(self.clone().respond(bytes).await);
        };
        let limit = match request.query {
            Query::Pull { .. } => PULL_TIMEOUT,
            Query::Ends(_) | Query::Status(..) => TIMEOUT,
        };
        // Also watch the broker's liveness, because a frozen broker keeps its connections open.
        let silent = async {
            tokio::time::sleep(2 * MAX_WAIT).await;
            while self.node.is_known_alive(broker) {
                tokio::time::sleep(MAX_WAIT / 4).await;
            }
        };
        // Dropping the set cancels the request.
        let (mut request, cluster) = (JoinSet::new(), cluster.clone());
        request.spawn_on(async move { cluster.call_views(broker, &bytes).await }, &self.runtime);
        tokio::select! {
            Some(Ok(response)) = request.join_next() => {
                response.map_err(|error| format!("cannot reach broker {broker}: {error}"))
            }
            _ = timeout(limit, silent) => Err(format!("broker {broker} does not respond")),
        }
    }

    /// Asks the leaders of `partitions` of `topic`, and returns the results in the same order.
    pub(super) async fn query_leaders<T: DeserializeOwned>(
        self: &Arc<Self>,
        view: &View,
        (topic, partitions): (&Topic, &[i32]),
        query: impl Fn(Vec<i32>) -> Query,
    ) -> Vec<Result<T, String>> {
        let mut calls = Vec::new();
        for (leader, partitions) in self.group_by_leader(topic, partitions) {
            let (view, query) = (view.id, query(partitions.clone()));
            calls.push(async move { (partitions, self.call(leader, &Request { view, query }).await) });
        }
        let mut results = BTreeMap::new();
        for (partitions, response) in join_all(calls).await {
            let decoded = response.and_then(|bytes| serde_json::from_slice(&bytes).map_err(|it| it.to_string()));
            results.extend(
                partitions
                    .iter()
                    .copied()
                    .zip(per_partition_results(decoded, partitions.len())),
            );
        }
        let result = |partition: &i32| {
            let result = results.remove(partition).expect("partitions are distinct");
            result.map_err(|problem| format!("{}-{partition}: {problem}", topic.name))
        };
        partitions.iter().map(result).collect()
    }

    pub(super) fn view_by_id(&self, id: Uuid) -> Result<Arc<View>, String> {
        let image = self.node.image();
        let topic = image.topic_by_id(id).ok_or("its leader does not know the view yet")?;
        self.view_of(&image, topic)
    }
}

/// Returns exactly `count` results. If the whole request failed, each result is that error.
pub(super) fn per_partition_results<T>(
    response: Result<Vec<Result<T, String>>, String>,
    count: usize,
) -> Vec<Result<T, String>> {
    let problem = match response {
        Ok(results) if results.len() == count => return results,
        Ok(_) => "the response does not match the request".to_owned(),
        Err(problem) => problem,
    };
    (0..count).map(|_| Err(problem.clone())).collect()
}

pub(super) fn to_json(message: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(message);
    json.expect("messages have no maps with complex keys").into()
}
