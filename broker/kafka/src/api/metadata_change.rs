//! Proposes a metadata change, appends it to the metadata log and waits for its commit.
//!
//! Invariant: a response reflects only committed state. A request that changes nothing still waits for the state that it read,
//! which may be appended but not yet committed.

pub(super) mod log;

use std::time::Duration;

use consensus::BatchEnd;
use kafka_protocol::error::ResponseError;
use node::metadata::record::Record;
use node::{Committed, Node};
use storage::journal::GroupId;
use tokio::time::Instant;
use weir_coordinator::error_codes as errors;
use weir_network::connection::Request;

use super::Context;
use crate::controller::decide::{self, ApiError, Decision};
use crate::live_config::{BrokerSchema, controller_settings};

/// How long a topic creation waits for partitions on other nodes to get a leader.
const LEADER_WAIT: Duration = Duration::from_secs(2);

/// The timeout for requests that specify none. Matches Kafka's `request.timeout.ms` between broker and controller.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A proposed metadata change and its response.
pub(super) struct Change<R> {
    response: R,
    /// The log position that must be committed, or the append error.
    appended: Result<BatchEnd, ApiError>,
    /// The partitions that the change creates.
    created: Vec<GroupId>,
}

/// Runs `decide` on the latest metadata image, and appends the resulting records.
pub(super) fn propose<R>(
    context: &Context,
    request: &Request,
    decide: impl FnOnce(&decide::Context<'_>) -> Decision<R>,
) -> Change<R> {
    let config = context.config.load();
    let (mut created, mut events) = (Vec::new(), Vec::new());
    let mut seen = BatchEnd { offset: 0, epoch: 0 };
    let mut response = None;
    let proposal = context.node.propose(|image| {
        let settings = controller_settings(&config, image);
        let schema = BrokerSchema { config: &config, image };
        let decision = decide(&decide::Context {
            image,
            settings: &settings,
            configs: &schema,
        });
        created = decision.records.iter().filter_map(created_partition).collect();
        events = log::events_from_records(image, &decision.records);
        seen = BatchEnd {
            offset: image.offset() + 1,
            epoch: image.epoch(),
        };
        response = Some(decision.response);
        Decision {
            records: decision.records,
            response: (),
        }
    });
    let appended = match proposal {
        Ok(proposal) => {
            log::log(&events, request);
            Ok(proposal.end.unwrap_or(seen))
        }
        Err(error) => {
            if let Some(repeated) = context.node.allow_log("a change of the metadata", &error) {
                tracing::warn!(%error, repeated, "cannot append a change to the metadata log");
            }
            Err(match errors::of_metadata(&error) {
                code @ ResponseError::NotController => ApiError::new(code, "No controller is active."),
                code => ApiError::new(code, error.to_string()),
            })
        }
    };
    let response = response.expect("propose runs the decision even if the append fails");
    Change {
        response,
        appended,
        created,
    }
}

fn created_partition(record: &Record) -> Option<GroupId> {
    match record {
        Record::Partition(created) => Some(GroupId::new(created.topic_id, created.partition_id)),
        _ => None,
    }
}

impl<R> Change<R> {
    /// Waits until the change is committed and applied locally, and its new partitions are writable. Returns the
    /// response and, on failure, the error that must replace its unconfirmed results.
    pub(super) async fn await_applied(self, node: &Node, timeout: Duration) -> (R, Result<(), ApiError>) {
        let end = match self.appended {
            Ok(end) => end,
            Err(error) => return (self.response, Err(error)),
        };
        let waiting = wait_applied(node, end, &self.created);
        let result = tokio::time::timeout(timeout, waiting).await.unwrap_or_else(|_| {
            let message = "Timed out waiting for the metadata change. It may still be applied.";
            Err(ApiError::new(ResponseError::RequestTimedOut, message))
        });
        (self.response, result)
    }
}

async fn wait_applied(node: &Node, end: BatchEnd, created: &[GroupId]) -> Result<(), ApiError> {
    await_committed(node, end).await?;
    let mut applied = node.applied();
    // Cannot fail: the sender lives as long as the node.
    _ = applied.wait_for(|applied| *applied >= end.offset).await;
    let deadline = Instant::now() + LEADER_WAIT;
    for id in created {
        let partition = node.topics().partition_by_id(id.topic_id, id.partition);
        let is_writable = match partition {
            Some(partition) => partition.writable().await.is_ok(),
            None if has_no_local_replica(node, *id) => {
                // The creation succeeds even if no leader is elected in time.
                _ = tokio::time::timeout_at(deadline, wait_for_leader(node, *id)).await;
                true
            }
            None => false,
        };
        // The creation also counts as successful if the topic has since been deleted.
        if let Some(topic) = node.image().topic_by_id(id.topic_id).filter(|_| !is_writable) {
            return Err(ApiError::new(
                ResponseError::KafkaStorageError,
                format!("Partition {}-{} cannot be opened.", topic.name, id.partition),
            ));
        }
    }
    Ok(())
}

fn has_no_local_replica(node: &Node, id: GroupId) -> bool {
    let image = node.image();
    let partition = image.partition(id);
    partition.is_some_and(|partition| !partition.replicas.contains(&node.meta().node_id))
}

/// Waits until another node announces that it leads the partition.
async fn wait_for_leader(node: &Node, id: GroupId) {
    let leaders = node.peers().leaders();
    loop {
        let reported = leaders.next_report();
        if leaders.of(id).is_some() {
            return;
        }
        reported.await;
    }
}

/// Waits until the metadata log is committed up to `end`.
pub(super) async fn await_committed(node: &Node, end: BatchEnd) -> Result<(), ApiError> {
    match node.metadata_partition().committed(end).await {
        Ok(Committed::Yes) => Ok(()),
        Ok(Committed::Overwritten) => Err(ApiError::new(
            ResponseError::NotController,
            "The controller changed, and the metadata change was not applied. Retry the request.",
        )),
        Ok(Committed::Unknown) => Err(ApiError::new(
            ResponseError::RequestTimedOut,
            "A controller election is in progress. The metadata change may still be applied.",
        )),
        Ok(Committed::Never) | Err(_) => Err(ApiError::new(
            ResponseError::KafkaStorageError,
            "The metadata log is offline. Run `weir cluster health` for the cause and the remedy.",
        )),
    }
}

/// A negative timeout has already expired. As in Kafka's controller, all items fail unprocessed.
pub(super) fn negative_timeout_error(timeout_ms: i32) -> Option<ApiError> {
    (timeout_ms < 0).then_some(ApiError::code_only(ResponseError::RequestTimedOut))
}

/// A request without a positive timeout gets the default. Kafka does local work regardless of the timeout, whereas here everything
/// waits for a commit, so that such a request could never succeed.
pub(super) fn timeout_of(timeout_ms: i32) -> Duration {
    match timeout_ms {
        1.. => Duration::from_millis(timeout_ms.unsigned_abs().into()),
        _ => DEFAULT_TIMEOUT,
    }
}
