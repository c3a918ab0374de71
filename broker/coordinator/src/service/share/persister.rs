//! Reads and writes share-partition states at their share coordinator, which may be on any broker.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest, ListOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::topic_name::SHARE_GROUP_STATE_TOPIC;
use node::{Node, Partition, TopicKey};
use uuid::Uuid;

use crate::codec::share_state::{self, StateResult};
use crate::group::MAX_NAME_BYTES;
use crate::service::end_offsets;
use crate::service::peer_request::{call_leader, call_remote_leader, leader_of};
use crate::service::{Broker, PeerRequest, timeout};
use crate::share::state::{EpochEnd, Fence, OrderId, StateRequest, UNSET};
use crate::share::{Key, Refused, Summary};

/// How long a request is retried while its coordinator is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The initial and maximum delay between attempts.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
pub(super) const MAX_BACKOFF: Duration = Duration::from_millis(200);
/// How long a coordinator may take to commit a record, or to confirm that it is still the leader.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The version of FindCoordinator that is sent, and its key type for share-partitions.
const FIND_COORDINATOR_VERSION_AND_KEY_TYPE: (i16, i8) = (6, 2);

/// Resets a group's state for a partition. A start offset of −1 leaves the choice to `share.auto.offset.reset`.
pub async fn initialize(
    broker: &Arc<impl Broker>,
    key: &Key,
    order: Option<OrderId>,
    state_epoch: i32,
    start_offset: i64,
) -> Result<(), Refused> {
    let request = StateRequest::Initialize {
        state_epoch,
        start_offset,
    };
    call_with_retries(broker, key, request.strict(order.map(Fence::Order))).await?;
    // Read the state to give it a leader epoch. Without one, `epoch_end` would treat the new state as older than the
    // partition's last unclean recovery.
    if let Some(recovered_in) = recovery_epoch(broker, key).filter(|_| start_offset >= 0) {
        let topic = TopicKey::Id(key.topic_id);
        let leader = broker.node().locator().find(topic, key.partition).leader();
        let leader_epoch = leader.map_or(recovered_in, |leader| leader.epoch.max(recovered_in));
        match call_with_retries(broker, key, StateRequest::Read { leader_epoch }.strict(None)).await {
            Err(refused) if refused.error != ResponseError::FencedLeaderEpoch => return Err(refused),
            _ => {}
        }
    }
    Ok(())
}

/// Deletes a group's state for a partition.
pub async fn delete(broker: &Arc<impl Broker>, key: &Key, order: Option<OrderId>) -> Result<(), Refused> {
    let request = StateRequest::Delete.strict(order.map(Fence::Order));
    call_with_retries(broker, key, request).await.map(drop)
}

/// Reads the summary of a group's state for a partition.
pub async fn summary(broker: &Arc<impl Broker>, key: &Key) -> Result<Summary, Refused> {
    let stored = call_with_retries(broker, key, StateRequest::Summary.strict(None)).await?;
    Ok(stored.summary)
}

/// Loads the share state for a new partition leader, discarding entries for records that the log has lost. Does not
/// retry.
pub(super) async fn load_as_leader(
    broker: &Arc<impl Broker>,
    key: &Key,
    partition: &Partition,
    leader_epoch: i32,
) -> StateResult {
    let stored = call(broker, key, StateRequest::Summary.strict(None)).await?;
    let last_read_in = stored.summary.leader_epoch;
    let end = epoch_end(partition, last_read_in, recovery_epoch(broker, key));
    let fence = end.filter(|_| last_read_in < leader_epoch).map(Fence::EpochEnd);
    call(broker, key, StateRequest::Read { leader_epoch }.strict(fence)).await
}

/// Returns where `leader_epoch` ends in the log. A share state last read in that epoch is valid only below that offset.
/// A state reset by an admin has no epoch, and is valid up to the log's last unclean recovery.
fn epoch_end(partition: &Partition, leader_epoch: i32, recovered_in: Option<i32>) -> Option<EpochEnd> {
    let epoch = if leader_epoch == UNSET {
        // A stored recovery with a lower epoch may be older than a state without an epoch.
        recovered_in.filter(|epoch| *epoch >= storage::leader_epochs::FIRST_RECOVERY_EPOCH)? - 1
    } else {
        leader_epoch
    };
    let (_, end_offset) = partition.reader().end_offset_for_epoch(epoch);
    (end_offset >= 0).then_some(EpochEnd {
        leader_epoch,
        end_offset,
    })
}

/// The lowest leader epoch since the partition's last unclean recovery; `None` if there was none.
fn recovery_epoch(broker: &Arc<impl Broker>, key: &Key) -> Option<i32> {
    let image = broker.node().image();
    let partition = image.topic_by_id(key.topic_id)?.partition(key.partition)?;
    partition.last_recovery()?.term.try_into().ok()
}

/// Requests a partition's high watermark from its leader.
pub async fn end_offset(broker: &Arc<impl Broker>, topic_id: Uuid, partition: i32) -> Result<i64, Refused> {
    let name = broker.node().image().topic_by_id(topic_id).map(|it| it.name.clone());
    let name = name.ok_or(ResponseError::UnknownTopicId)?;
    let request = end_offsets::request([(&*name, vec![partition])].into());
    let response = call_leader(broker, (&name, partition), &request).await;
    let response = response.and_then(|response| request.read::<ListOffsetsResponse>(response));
    let result = response.and_then(|mut response| response.topics.pop()?.partitions.pop());
    let result = result.ok_or(ResponseError::LeaderNotAvailable)?;
    ResponseError::try_from_code(result.error_code).map_or(Ok(result.offset), |error| Err(error.into()))
}

/// Whether this node's metadata has the partition.
fn partition_exists(node: &Node, key: &Key) -> bool {
    let image = node.image();
    let topic = image.topic_by_id(key.topic_id);
    topic.is_some_and(|topic| topic.partition(key.partition).is_some())
}

pub(super) fn is_retriable(refused: &Refused) -> bool {
    use ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(
        refused.error,
        NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress
    )
}

/// Like [`call`], but retries for up to [`RETRY_TIMEOUT`]: after a retriable error, or if the partition exists but the
/// coordinator's broker does not know it yet.
async fn call_with_retries(broker: &Arc<impl Broker>, key: &Key, request: StateRequest) -> StateResult {
    let (until, mut backoff) = (broker.now() + RETRY_TIMEOUT, INITIAL_BACKOFF);
    loop {
        let result = call(broker, key, request.clone()).await;
        let is_new = |refused: &Refused| {
            refused.error == ResponseError::UnknownTopicOrPartition && partition_exists(broker.node(), key)
        };
        match result {
            Err(refused) if (is_retriable(&refused) || is_new(&refused)) && broker.now() < until => {}
            Err(refused) if is_retriable(&refused) => return Err(ResponseError::CoordinatorNotAvailable.into()),
            result => return result,
        }
        broker.sleep(backoff).await;
        backoff = MAX_BACKOFF.min(2 * backoff);
    }
}

/// Sends a request to the share coordinator of a key, without retries.
pub async fn call(broker: &Arc<impl Broker>, key: &Key, operation: StateRequest) -> StateResult {
    let unavailable = || Refused::from(ResponseError::CoordinatorNotAvailable);
    let (name, shares) = (key.to_string(), &broker.coordinators().shares);
    if shares.partition_of(&name).is_none() {
        // FindCoordinator creates the topic.
        let (version, key_type) = FIND_COORDINATOR_VERSION_AND_KEY_TYPE;
        let find = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![StrBytes::from_string(name.clone())]);
        broker
            .call_self(&PeerRequest::of(ApiKey::FindCoordinator, version, &find))
            .await;
    }
    let index = shares.partition_of(&name).ok_or_else(unavailable)?;
    let leader = leader_of(&**broker, SHARE_GROUP_STATE_TOPIC, index).ok_or_else(unavailable)?;
    if leader == broker.node().meta().node_id {
        return call_local_coordinator(&**broker, key, operation).await;
    }
    let (api, version) = share_state::api_of(&operation);
    let encoded = PeerRequest::new(api, version, |frame| {
        share_state::encode_request(frame, key, &operation)
    });
    let response = call_remote_leader(&**broker, leader, (SHARE_GROUP_STATE_TOPIC, index), &encoded).await;
    let result =
        response.and_then(|response| share_state::decode_response(api, version, encoded.response_body(response)?));
    result.unwrap_or_else(|| Err(unavailable()))
}

/// Submits a request to the share coordinator on this node immediately, and returns a future of the response.
pub fn call_local_coordinator<B: Broker>(
    broker: &B,
    key: &Key,
    request: StateRequest,
) -> impl Future<Output = StateResult> + use<B> {
    let submitted = (|| {
        let coordinator = broker.coordinators().shares.find(&key.to_string())?;
        if key.partition < 0 || key.group.len() > MAX_NAME_BYTES {
            return Err(ResponseError::InvalidRequest);
        }
        let is_stored = coordinator.read(|shard| shard.get(key).is_some())?;
        let needs_partition = match request.plain() {
            StateRequest::Read { .. } | StateRequest::Write(_) => is_stored,
            // The leftover state of a deleted topic can still be deleted.
            StateRequest::Delete => !is_stored,
            _ => true,
        };
        if needs_partition && !partition_exists(broker.node(), key) {
            return Err(ResponseError::UnknownTopicOrPartition);
        }
        Ok((coordinator.submit_share_request(key, request)?, coordinator))
    })();
    let result = async move {
        let (response, coordinator) = submitted?;
        let reply = response.await.map_err(|_| ResponseError::NotCoordinator)?;
        // A deposed coordinator could return stale state that lacks later acknowledgements.
        if !reply.is_written {
            coordinator.confirm().await.map_err(|_| ResponseError::NotCoordinator)?;
        }
        reply.result
    };
    let expiry = broker.sleep(COMMIT_TIMEOUT);
    async move {
        let result = timeout(expiry, result).await;
        result.unwrap_or_else(|| Err(ResponseError::CoordinatorNotAvailable.into()))
    }
}
