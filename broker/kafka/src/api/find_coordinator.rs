//! FindCoordinator, versions 0 to 6. From version 4, a request can have several keys.
//!
//! A key's coordinator is the leader of its partition of `__consumer_offsets` or `__transaction_state`. Deviation: the
//! first request creates that topic and waits until it is writable, whereas Kafka returns COORDINATOR_NOT_AVAILABLE and
//! lets the client retry. Weir returns that error only if the creation fails or times out.
//!
//! From version 6, a key may name a share-partition, whose state is in `__share_group_state`. Unknown key types and
//! malformed share keys get INVALID_REQUEST.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use storage::journal::GroupId;
use uuid::Uuid;
use weir_coordinator::coordinator::{self, Service, Shards};
use weir_coordinator::machine::Machine;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::encode;
use super::guard::{Authorizer, denial_message};
use super::metadata_change::propose;
use super::response_budget::check_count;
use crate::controller::decide::{ApiError, auto_create_topics};
use crate::error_fields::ErrorFields;

const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
pub(super) const KEY_TYPE_SHARE: i8 = 2;
/// The first version with share keys.
pub(super) const SHARE_KEY_VERSION: i16 = 6;

/// The first version with multiple keys.
const BATCHED_VERSION: i16 = 4;
/// How long a request waits for the internal topic. Clients retry after an error.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
const NO_ERROR_MESSAGE: StrBytes = StrBytes::from_static_str("NONE");
/// The node id and port in an error result.
const NO_NODE_OR_PORT: i32 = -1;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: FindCoordinatorRequest = or_close!(request.decode());
    let is_batched = request.header.api_version >= BATCHED_VERSION;
    let keys = if is_batched {
        body.coordinator_keys
    } else {
        vec![body.key]
    };
    or_close!(check_count(&context.limits, keys.len()));
    match body.key_type {
        KEY_TYPE_GROUP => find(context, request, keys, |context| &context.coordinators.groups),
        KEY_TYPE_TRANSACTION => find(context, request, keys, |context| &context.coordinators.transactions),
        KEY_TYPE_SHARE if request.header.api_version >= SHARE_KEY_VERSION => {
            find(context, request, keys, |context| &context.coordinators.shares)
        }
        _ => {
            let error = ApiError::invalid_request("Unsupported coordinator type.");
            encode_response(
                &request,
                keys.into_iter().map(|key| error_result(key, &error)).collect(),
            )
        }
    }
}

/// Selects the coordinators for one key type.
type ShardSelector<M> = fn(&Context) -> &Shards<M>;

fn find<M: Machine>(
    context: &Arc<Context>,
    request: Request,
    keys: Vec<StrBytes>,
    shards: ShardSelector<M>,
) -> Outcome {
    let authorizer = context.authorizer(&request).unaudited();
    let valid = keys
        .iter()
        .filter(|key| is_valid_key::<M>(key) && authorize::<M>(authorizer, key).is_ok());
    let valid: Vec<StrBytes> = valid.cloned().collect();
    if can_answer_now(context, shards, &valid) {
        return respond(context, shards, &request, keys);
    }
    let context = Arc::clone(context);
    Outcome::later(async move {
        let ready = tokio::time::timeout(
            CREATE_TIMEOUT,
            ensure_coordinator_partitions(&context, shards, &request, &valid),
        )
        .await;
        if ready.is_err() {
            tracing::warn!("timed out waiting for topic {} to become ready", M::TOPIC);
        }
        respond(&context, shards, &request, keys)
    })
}

fn authorize<M: Machine>(authorizer: Authorizer<'_>, key: &str) -> Result<(), ResponseError> {
    match M::TOPIC {
        CONSUMER_OFFSETS_TOPIC => authorizer.check_group(key),
        TRANSACTION_STATE_TOPIC => authorizer.check_transactional_id(key),
        _ => authorizer.check_cluster(),
    }
}

fn is_valid_key<M: Machine>(key: &str) -> bool {
    M::TOPIC != SHARE_GROUP_STATE_TOPIC || weir_coordinator::share::Key::parse(key).is_some()
}

/// Whether to direct clients to this node. Stays true during shutdown, when clients are disconnected and reconnect
/// anyway. If FindCoordinator failed instead, they would retry on a closed connection, which permanently stops a
/// kafkajs consumer.
fn is_serving<M: Machine>(coordinator: &coordinator::Coordinator<M>) -> bool {
    coordinator.service() == Service::Serving
}

/// Whether all keys can be answered without waiting.
fn can_answer_now<M: Machine>(context: &Context, shards: ShardSelector<M>, keys: &[StrBytes]) -> bool {
    keys.iter().all(|key| match shards(context).find(key) {
        Ok(coordinator) if coordinator.service() != Service::Elsewhere => {
            is_serving(&coordinator) && coordinator.is_writable()
        }
        _ => remote_leader(context, shards, key).is_some(),
    })
}

struct RemoteLeader {
    node_id: i32,
    /// Whether to report the node even if it is fenced: it may be unreachable only for the controller.
    is_trusted: bool,
}

/// The other node that serves this key, if it is known.
fn remote_leader<M: Machine>(context: &Context, shards: ShardSelector<M>, key: &str) -> Option<RemoteLeader> {
    let index = shards(context).partition_of(key)?;
    let image = context.node.image();
    let group = GroupId::new(image.topic(M::TOPIC)?.id, index);
    let local = context.node.topics().partition_by_id(group.topic_id, index);
    let known = local
        .filter(|partition| !partition.dir().is_blocked())
        .and_then(|partition| partition.known_leader())
        .map(|(leader, _)| leader);
    let likely = || Some(context.node.likely_leader(group, image.partition(group)?)?.node_id);
    let announced = || Some(context.node.peers().leaders().of(group)?.node_id);
    let trusted = known.or_else(likely);
    let (node_id, is_trusted) = (trusted.or_else(announced)?, trusted.is_some());
    (node_id != context.config.load().node_id).then_some(RemoteLeader { node_id, is_trusted })
}

/// Whether too few replicas of this key's partition are running to elect a leader. Otherwise the request waits for the
/// election, because librdkafka retries only a few times.
fn lacks_majority<M: Machine>(context: &Context, shards: ShardSelector<M>, key: &str) -> bool {
    let image = context.node.image();
    let partition = || image.topic(M::TOPIC)?.partition(shards(context).partition_of(key)?);
    partition().is_some_and(|partition| {
        let running = partition.replicas.iter().filter(|id| !context.node.has_stopped(**id));
        2 * running.count() <= partition.replicas.len()
    })
}

/// Creates the internal topic if it is missing, and waits until the partitions of these keys are writable.
async fn ensure_coordinator_partitions<M: Machine>(
    context: &Context,
    shards: ShardSelector<M>,
    request: &Request,
    keys: &[StrBytes],
) {
    context
        .forward_if_topics_missing(context.node.image().topic(M::TOPIC).is_none(), request)
        .await;
    if context.node.image().topic(M::TOPIC).is_none() {
        if context.node.lacks_controller() {
            return;
        }
        let names = [M::TOPIC];
        let change = propose(context, request, |decide| {
            auto_create_topics(decide, names, &mut Uuid::new_v4)
        });
        let (created, result) = change.await_applied(&context.node, CREATE_TIMEOUT).await;
        let refusal = created.into_iter().find_map(|topic| topic.result.err());
        if let Some(error) = refusal.or(result.err()) {
            tracing::warn!(%error, "cannot create topic {}", M::TOPIC);
            return;
        }
    }
    for key in keys.iter().filter(|key| !lacks_majority(context, shards, key)) {
        if let Ok(coordinator) = shards(context).find(key) {
            // An error means that the partition will not become writable, which `respond` reports.
            let _ = coordinator.writable().await;
        }
    }
}

fn respond<M: Machine>(context: &Context, shards: ShardSelector<M>, request: &Request, keys: Vec<StrBytes>) -> Outcome {
    // In batched responses, Kafka sends no message for a denied group or transactional id.
    let has_message = request.header.api_version < BATCHED_VERSION || M::TOPIC == SHARE_GROUP_STATE_TOPIC;
    let coordinators = keys.into_iter().map(|key| {
        let denied = |error| match has_message {
            true => ApiError::new(error, denial_message(error).as_str()),
            false => ApiError::new(error, ""),
        };
        let allowed = authorize::<M>(context.authorizer(request), &key).map_err(denied);
        match allowed.and_then(|()| locate_coordinator(context, shards, &request.connection.listener, &key)) {
            Ok(coordinator) => coordinator.with_key(key),
            Err(error) => error_result(key, &error),
        }
    });
    encode_response(request, coordinators.collect())
}

/// The broker that leads the key's partition, at its address on the client's listener.
fn locate_coordinator<M: Machine>(
    context: &Context,
    shards: ShardSelector<M>,
    listener: &str,
    key: &str,
) -> Result<Coordinator, ApiError> {
    let unavailable = |reason: &str| {
        let message = format!("The coordinator is not available: {reason}");
        ApiError::new(ResponseError::CoordinatorNotAvailable, message)
    };
    if !is_valid_key::<M>(key) {
        let message = "A share coordinator key must have the form GROUP:TOPIC_ID:PARTITION.";
        return Err(ApiError::invalid_request(message));
    }
    let config = context.config.load();
    let image = context.node.image();
    let index = shards(context).partition_of(key);
    let partition = index.and_then(|index| image.topic(M::TOPIC)?.partition(index));
    let partition = partition.ok_or_else(|| unavailable(&format!("topic {} does not exist yet.", M::TOPIC)))?;
    let (leader, is_trusted) = match shards(context).find(key) {
        Ok(local) if is_serving(&local) => (config.node_id, true),
        Ok(local) if local.service() != Service::Elsewhere => {
            return Err(unavailable(&format!(
                "its partition of {} is loading or offline.",
                M::TOPIC
            )));
        }
        _ => remote_leader(context, shards, key).map_or((partition.leader, false), |it| (it.node_id, it.is_trusted)),
    };
    let broker = image.broker(leader).filter(|broker| is_trusted || !broker.fenced);
    let endpoint = broker.and_then(|broker| broker.endpoint(listener));
    let endpoint = endpoint.ok_or_else(|| unavailable("it has no address on this listener."))?;
    Ok(Coordinator::default()
        .with_node_id(BrokerId(leader))
        .with_host(StrBytes::from_string(endpoint.host.clone()))
        .with_port(endpoint.port.into())
        .with_error_message(Some(StrBytes::new())))
}

fn error_result(key: StrBytes, error: &ApiError) -> Coordinator {
    Coordinator::default()
        .with_key(key)
        .with_node_id(BrokerId(NO_NODE_OR_PORT))
        .with_port(NO_NODE_OR_PORT)
        .with_error(error)
}

fn encode_response(request: &Request, mut coordinators: Vec<Coordinator>) -> Outcome {
    let failed = coordinators.iter().any(|coordinator| coordinator.error_code != 0);
    let response = FindCoordinatorResponse::default();
    let response = if request.header.api_version >= BATCHED_VERSION {
        response.with_coordinators(coordinators)
    } else {
        let only = coordinators.pop().expect("a request of these versions has one key");
        response
            .with_node_id(only.node_id)
            .with_host(only.host)
            .with_port(only.port)
            .with_error_code(only.error_code)
            // In single-key versions, Kafka sends the message "NONE" on success.
            .with_error_message(Some(
                only.error_message
                    .filter(|message| !message.is_empty())
                    .unwrap_or(NO_ERROR_MESSAGE),
            ))
    };
    encode(&request.header, &response, failed)
}
