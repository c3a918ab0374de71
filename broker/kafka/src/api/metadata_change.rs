//! Proposes a metadata change, appends it to the metadata log and waits for its commit.
//!
//! Invariant: a response reflects only committed state. A request that changes nothing still waits for the state that it read,
//! which may be appended but not yet committed.

pub(super) mod log;

use std::time::Duration;

use consensus::BatchEnd;
use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::StrBytes;
use node::metadata::record::Record;
use node::{Committed, Node};
use storage::journal::GroupId;
use tokio::time::Instant;
use weir_coordinator::error_codes as errors;
use weir_network::connection::Request;

use super::Context;
use crate::controller::decide::{self, ApiError, Decision};
use crate::settings::{BrokerSchema, controller_settings};

const LOG_TARGET: &str = "broker::api::changes";

/// So long who makes a topic waits for the other nodes to lead it.
const LED_WITHIN: Duration = Duration::from_secs(2);

/// How long a request waits that brings no timeout of its own; Kafka's `request.timeout.ms` between broker and
/// controller.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A decision on its way into the metadata log.
pub(super) struct Change<R> {
    response: R,
    /// What has to be committed, unless nothing could be appended.
    appended: Result<BatchEnd, ApiError>,
    /// The partitions that it makes.
    made: Vec<GroupId>,
}

/// Decides, and appends what was decided, for the client of this request.
pub(super) fn propose<R>(
    context: &Context,
    request: &Request,
    decide: impl FnOnce(&decide::Context<'_>) -> Decision<R>,
) -> Change<R> {
    let config = context.config.load();
    let (mut made, mut events) = (Vec::new(), Vec::new());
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
        made = decision.records.iter().filter_map(partition_made).collect();
        events = log::events(image, &decision.records);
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
            if let Some(repeated) = context.node.may_say("a change of the metadata", &error) {
                tracing::warn!(target: LOG_TARGET, %error, repeated, "cannot append a change to the metadata log");
            }
            Err(match errors::of_metadata(&error) {
                code @ ResponseError::NotController => ApiError::new(code, "No controller is active."),
                code => ApiError::new(code, error.to_string()),
            })
        }
    };
    let response = response.expect("a proposal is always decided, whether it can be appended or not");
    Change {
        response,
        appended,
        made,
    }
}

fn partition_made(record: &Record) -> Option<GroupId> {
    match record {
        Record::Partition(made) => Some(GroupId {
            topic_id: made.topic_id,
            partition: made.partition_id,
        }),
        _ => None,
    }
}

impl<R> Change<R> {
    /// Waits until the change is in force here: committed, applied, and every partition that it makes takes batches.
    /// Gives the answer, and the error that its successes are to be turned into if that did not come about.
    pub(super) async fn settled(self, node: &Node, within: Duration) -> (R, Result<(), ApiError>) {
        let end = match self.appended {
            Ok(end) => end,
            Err(error) => return (self.response, Err(error)),
        };
        let waiting = in_force(node, end, &self.made);
        let result = tokio::time::timeout(within, waiting).await.unwrap_or_else(|_| {
            let message = "Timed out waiting for the metadata change. It may still be applied.";
            Err(ApiError::new(ResponseError::RequestTimedOut, message))
        });
        (self.response, result)
    }
}

async fn in_force(node: &Node, end: BatchEnd, made: &[GroupId]) -> Result<(), ApiError> {
    committed(node, end).await?;
    let mut applied = node.applied();
    // Its sender lives as long as the node.
    _ = applied.wait_for(|applied| *applied >= end.offset).await;
    let led_until = Instant::now() + LED_WITHIN;
    for id in made {
        let partition = node.topics().partition_by_id(id.topic_id, id.partition);
        let is_writable = match partition {
            Some(partition) => partition.writable().await.is_ok(),
            None if is_elsewhere(node, *id) => {
                // It is made all the same where nobody leads it so soon.
                _ = tokio::time::timeout_at(led_until, led(node, *id)).await;
                true
            }
            None => false,
        };
        // A topic that was deleted meanwhile was created all the same.
        if let Some(topic) = node.image().topic_by_id(id.topic_id).filter(|_| !is_writable) {
            return Err(ApiError::new(
                ResponseError::KafkaStorageError,
                format!("Partition {}-{} cannot be opened.", topic.name, id.partition),
            ));
        }
    }
    Ok(())
}

/// Whether only other nodes have replicas of a partition.
fn is_elsewhere(node: &Node, id: GroupId) -> bool {
    let image = node.image();
    let partition = image
        .topic_by_id(id.topic_id)
        .and_then(|topic| topic.partition(id.partition));
    partition.is_some_and(|partition| !partition.replicas.contains(&node.meta().node_id))
}

/// Waits until another node has said that it leads a partition.
async fn led(node: &Node, id: GroupId) {
    let leaders = node.peers().leaders();
    loop {
        let reported = leaders.next_report();
        if leaders.of(id).is_some() {
            return;
        }
        reported.await;
    }
}

/// Waits until the metadata log has committed what ends there.
pub(super) async fn committed(node: &Node, end: BatchEnd) -> Result<(), ApiError> {
    match node.metadata_partition().committed(end).await {
        Ok(Committed::Yes) => Ok(()),
        Ok(Committed::Overruled) => Err(ApiError::new(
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

/// What is answered for all that a request with a negative timeout asks for, before anything is decided: its time is over
/// (Kafka's controller gives such a request up unread).
pub(super) fn late(timeout_ms: i32) -> Option<ApiError> {
    (timeout_ms < 0).then_some(ApiError::bare(ResponseError::RequestTimedOut))
}

/// A request's `timeout_ms`.
pub(super) fn timeout_of(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.max(0) as u64)
}

/// If the change was not applied, gives its error to every item that has none. Returns whether any item has an error.
pub(super) fn fail_remaining<T>(
    items: &mut [T],
    result: Result<(), ApiError>,
    error_of: fn(&mut T) -> (&mut i16, &mut Option<StrBytes>),
) -> bool {
    if let Err(error) = result {
        for (code, message) in items.iter_mut().map(error_of).filter(|(code, _)| **code == 0) {
            (*code, *message) = (error.code(), error.text());
        }
    }
    items.iter_mut().any(|item| *error_of(item).0 != 0)
}
