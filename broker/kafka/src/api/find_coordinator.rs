//! FindCoordinator, versions 0 to 6: one key, from version 4 on several.
//!
//! A group's coordinator is the leader of its partition of `__consumer_offsets`, and that of a transactional id the same of
//! `__transaction_state`. Deviation: the first request makes that topic and is answered when it takes batches, while Kafka answers
//! COORDINATOR_NOT_AVAILABLE first and has the client ask again; only where that takes too long, or fails, is it answered so here, too.
//!
//! From version 6 on a key may be that of a share group's partition, whose state is in `__share_group_state`. Unknown types of keys, and
//! such keys that cannot be read: INVALID_REQUEST.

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
use super::guard::{Authorizer, words};
use super::metadata_change::propose;
use super::response_budget::check_names;
use crate::controller::decide::{ApiError, auto_create_topics};

const LOG_TARGET: &str = "broker::api::find_coordinator";

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
pub(super) const SHARE: i8 = 2;
/// The version from which on there are keys of that type.
pub(super) const SHARES_FROM: i16 = 6;

/// The version from which on there are several keys.
const BATCHED_VERSION: i16 = 4;
/// How long an answer waits for the topic. Clients ask again after an error.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
const NO_ERROR: StrBytes = StrBytes::from_static_str("NONE");
/// "No broker", and "no port".
const NONE: i32 = -1;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: FindCoordinatorRequest = or_close!(request.decode());
    let is_batched = request.header.api_version >= BATCHED_VERSION;
    let keys = if is_batched {
        body.coordinator_keys
    } else {
        vec![body.key]
    };
    or_close!(check_names(&context.limits, keys.len()));
    match body.key_type {
        GROUP => find(context, request, keys, |context| &context.coordinators.groups),
        TRANSACTION => find(context, request, keys, |context| &context.coordinators.transactions),
        SHARE if request.header.api_version >= SHARES_FROM => {
            find(context, request, keys, |context| &context.coordinators.shares)
        }
        _ => {
            let error = ApiError::invalid_request("Unsupported coordinator type.");
            answer(&request, keys.into_iter().map(|key| refused(key, &error)).collect())
        }
    }
}

/// Selects the coordinators for one key type.
type ShardsOf<M> = fn(&Context) -> &Shards<M>;

fn find<M: Machine>(context: &Arc<Context>, request: Request, keys: Vec<StrBytes>, of: ShardsOf<M>) -> Outcome {
    let authorizer = context.authorizer(&request).quiet();
    let valid = keys
        .iter()
        .filter(|key| is_valid::<M>(key) && check::<M>(authorizer, key).is_ok());
    let valid: Vec<StrBytes> = valid.cloned().collect();
    if is_ready(context, of, &valid) {
        return respond(context, of, &request, keys);
    }
    let context = Arc::clone(context);
    Outcome::later(async move {
        let made = tokio::time::timeout(CREATE_TIMEOUT, make_ready(&context, of, &request, &valid)).await;
        if made.is_err() {
            tracing::warn!(target: LOG_TARGET, "timed out waiting for topic {} to become ready", M::TOPIC);
        }
        respond(&context, of, &request, keys)
    })
}

fn check<M: Machine>(authorizer: Authorizer<'_>, key: &str) -> Result<(), ResponseError> {
    match M::TOPIC {
        CONSUMER_OFFSETS_TOPIC => authorizer.group(key),
        TRANSACTION_STATE_TOPIC => authorizer.transactional_id(key),
        _ => authorizer.cluster(),
    }
}

fn is_valid<M: Machine>(key: &str) -> bool {
    M::TOPIC != SHARE_GROUP_STATE_TOPIC || weir_coordinator::share::Key::parse(key).is_some()
}

/// Whether clients are sent here. So they are while the broker stops: their connections close at once, and they come back.
/// An error would have them ask again on a connection that is gone by then, which ends a consumer of kafkajs for good.
fn serves<M: Machine>(coordinator: &coordinator::Coordinator<M>) -> bool {
    coordinator.service() == Service::Serving
}

/// Whether all keys can be answered without waiting.
fn is_ready<M: Machine>(context: &Context, of: ShardsOf<M>, keys: &[StrBytes]) -> bool {
    keys.iter().all(|key| match of(context).find(key) {
        Ok(coordinator) if coordinator.service() != Service::Elsewhere => {
            serves(&coordinator) && coordinator.is_writable()
        }
        _ => leader_elsewhere(context, of, key).is_some(),
    })
}

/// Who serves a key.
struct Server {
    node_id: i32,
    /// It is taken to run even where it is fenced: others may reach whom the controller does not.
    is_believed: bool,
}

/// The other node that serves this key, if it is known.
fn leader_elsewhere<M: Machine>(context: &Context, of: ShardsOf<M>, key: &str) -> Option<Server> {
    let index = of(context).partition_of(key)?;
    let image = context.node.image();
    let group = GroupId {
        topic_id: image.topic(M::TOPIC)?.id,
        partition: index,
    };
    let here = context.node.topics().partition_by_id(group.topic_id, index);
    let known = here
        .filter(|partition| !partition.dir().is_blocked())
        .and_then(|partition| partition.known_leader())
        .map(|(leader, _)| leader);
    let likely = || Some(context.node.likely_leader(group, image.partition(group)?)?.node_id);
    let told = || Some(context.node.peers().leaders().of(group)?.node_id);
    let believed = known.or_else(likely);
    let (node_id, is_believed) = (believed.or_else(told)?, believed.is_some());
    (node_id != context.config.load().node_id).then_some(Server { node_id, is_believed })
}

/// Whether too few replicas of this key's partition run to elect a leader. An election is waited for, because librdkafka retries
/// only a few times.
fn lacks_majority<M: Machine>(context: &Context, of: ShardsOf<M>, key: &str) -> bool {
    let image = context.node.image();
    let partition = || image.topic(M::TOPIC)?.partition(of(context).partition_of(key)?);
    partition().is_some_and(|partition| {
        let running = partition.replicas.iter().filter(|id| !context.node.has_stopped(**id));
        2 * running.count() <= partition.replicas.len()
    })
}

/// Makes the topic if it is not there, and waits until the partitions of these keys take batches.
async fn make_ready<M: Machine>(context: &Context, of: ShardsOf<M>, request: &Request, keys: &[StrBytes]) {
    context
        .pass_on_if(context.node.image().topic(M::TOPIC).is_none(), request)
        .await;
    if context.node.image().topic(M::TOPIC).is_none() {
        if context.node.lacks_controller() {
            return;
        }
        let names = [M::TOPIC];
        let change = propose(context, request, |decide| {
            auto_create_topics(decide, names, &mut Uuid::new_v4)
        });
        let (created, result) = change.settled(&context.node, CREATE_TIMEOUT).await;
        let refusal = created.into_iter().find_map(|topic| topic.result.err());
        if let Some(error) = refusal.or(result.err()) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot create topic {}", M::TOPIC);
            return;
        }
    }
    for key in keys.iter().filter(|key| !lacks_majority(context, of, key)) {
        if let Ok(coordinator) = of(context).find(key) {
            // An error: it never will. That is answered.
            let _ = coordinator.writable().await;
        }
    }
}

fn respond<M: Machine>(context: &Context, of: ShardsOf<M>, request: &Request, keys: Vec<StrBytes>) -> Outcome {
    // Among several keys of groups or transactions Kafka has no words for one that the rules refuse.
    let has_words = request.header.api_version < BATCHED_VERSION || M::TOPIC == SHARE_GROUP_STATE_TOPIC;
    let coordinators = keys.into_iter().map(|key| {
        let denied = |error| {
            ApiError::new(
                error,
                if has_words {
                    words(error).to_string()
                } else {
                    String::new()
                },
            )
        };
        let allowed = check::<M>(context.authorizer(request), &key).map_err(denied);
        match allowed.and_then(|()| locate(context, of, &request.connection.listener, &key)) {
            Ok(coordinator) => coordinator.with_key(key),
            Err(error) => refused(key, &error),
        }
    });
    answer(request, coordinators.collect())
}

/// The broker that leads the key's partition, at its address on the client's listener.
fn locate<M: Machine>(context: &Context, of: ShardsOf<M>, listener: &str, key: &str) -> Result<Coordinator, ApiError> {
    let unavailable = |why: &str| {
        let message = format!("The coordinator is not available: {why}");
        ApiError::new(ResponseError::CoordinatorNotAvailable, message)
    };
    if !is_valid::<M>(key) {
        let message = "A share coordinator key must have the form GROUP:TOPIC_ID:PARTITION.";
        return Err(ApiError::invalid_request(message));
    }
    let config = context.config.load();
    let image = context.node.image();
    let index = of(context).partition_of(key);
    let partition = index.and_then(|index| image.topic(M::TOPIC)?.partition(index));
    let partition = partition.ok_or_else(|| unavailable(&format!("topic {} does not exist yet.", M::TOPIC)))?;
    let (leader, is_believed) = match of(context).find(key) {
        Ok(local) if serves(&local) => (config.node_id, true),
        Ok(local) if local.service() != Service::Elsewhere => {
            return Err(unavailable(&format!(
                "its partition of {} is loading or offline.",
                M::TOPIC
            )));
        }
        _ => leader_elsewhere(context, of, key).map_or((partition.leader, false), |it| (it.node_id, it.is_believed)),
    };
    let broker = image.broker(leader).filter(|broker| is_believed || !broker.fenced);
    let endpoint = broker.and_then(|broker| broker.endpoint(listener));
    let endpoint = endpoint.ok_or_else(|| unavailable("it has no address on this listener."))?;
    Ok(Coordinator::default()
        .with_node_id(BrokerId(leader))
        .with_host(StrBytes::from_string(endpoint.host.clone()))
        .with_port(endpoint.port.into())
        .with_error_message(Some(StrBytes::new())))
}

fn refused(key: StrBytes, error: &ApiError) -> Coordinator {
    Coordinator::default()
        .with_key(key)
        .with_node_id(BrokerId(NONE))
        .with_port(NONE)
        .with_error_code(error.code())
        .with_error_message(error.text())
}

fn answer(request: &Request, mut coordinators: Vec<Coordinator>) -> Outcome {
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
            // Kafka names even no error, where only one key is asked for.
            .with_error_message(Some(
                only.error_message
                    .filter(|message| !message.is_empty())
                    .unwrap_or(NO_ERROR),
            ))
    };
    encode(&request.header, &response, failed)
}
