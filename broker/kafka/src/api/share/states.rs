//! Asks the share coordinator of a key, on whichever broker that is.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest, ListOffsetsRequest, ListOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::topic_name::SHARE_GROUP_STATE_TOPIC;
use node::{Partition, TopicKey};
use tokio::time::Instant;
use uuid::Uuid;
use weir_coordinator::codec::share_state::{self, Told};
use weir_coordinator::share::state::{Ask, EpochEnd, Fence, OrderId, UNSET};
use weir_coordinator::share::{Key, Refused, Summary};
use weir_network::peers::Lane;

use super::coordinate;
use crate::api::Context;
use crate::api::find_coordinator::{SHARE, SHARES_FROM};
use crate::api::transactions::remote::{self, Question};

/// So long a coordinator is looked for.
const PATIENCE: Duration = Duration::from_secs(5);
/// Between two tries: at first, and at most.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// The version of ListOffsets that is asked, and its timestamp for the end.
const LIST_OFFSETS: (i16, i64) = (6, -1);

/// Has a group begin anew in a partition; at −1, where `share.auto.offset.reset` says.
pub(in crate::api) async fn initialize(
    context: &Arc<Context>,
    key: &Key,
    order: Option<OrderId>,
    state_epoch: i32,
    start_offset: i64,
) -> Result<(), Refused> {
    let ask = Ask::Initialize {
        state_epoch,
        start_offset,
    };
    insist(context, key, ask.strict(order.map(Fence::Order))).await?;
    // A state without a leader epoch counts as older than its partition's last recovery: see `epoch_end`.
    if let Some(recovered_in) = recovery_epoch(context, key).filter(|_| start_offset >= 0) {
        let topic = TopicKey::Id(key.topic_id);
        let leader = context.node.locator().find(topic, key.partition).leader();
        let leader_epoch = leader.map_or(recovered_in, |leader| leader.epoch.max(recovered_in));
        match insist(context, key, Ask::Read { leader_epoch }.strict(None)).await {
            Err(refused) if refused.error != ResponseError::FencedLeaderEpoch => return Err(refused),
            _ => {}
        }
    }
    Ok(())
}

/// Has it forgotten where a group stands in a partition.
pub(in crate::api) async fn delete(context: &Arc<Context>, key: &Key, order: Option<OrderId>) -> Result<(), Refused> {
    let ask = Ask::Delete.strict(order.map(Fence::Order));
    insist(context, key, ask).await.map(drop)
}

/// Where a group stands in a partition.
pub(in crate::api) async fn summary(context: &Arc<Context>, key: &Key) -> Result<Summary, Refused> {
    Ok(insist(context, key, Ask::Summary.strict(None)).await?.summary)
}

/// Takes a state over for the partition's leader, without what it says of records that the log has lost. Asks once.
pub(super) async fn take_over(context: &Arc<Context>, key: &Key, partition: &Partition, leader_epoch: i32) -> Told {
    let last_read_in = ask(context, key, Ask::Summary.strict(None)).await?.summary.leader_epoch;
    let end = epoch_end(partition, last_read_in, recovery_epoch(context, key));
    let fence = end.filter(|_| last_read_in < leader_epoch).map(Fence::EpochEnd);
    ask(context, key, Ask::Read { leader_epoch }.strict(fence)).await
}

/// The end of the records that a state can speak of, if a leader last read it in this epoch. One that an administrator has reset since
/// has no epoch, and ends where the log was recovered.
fn epoch_end(partition: &Partition, leader_epoch: i32, recovered_in: Option<i32>) -> Option<EpochEnd> {
    let epoch = if leader_epoch == UNSET {
        // Earlier releases reset states without an epoch even after their recoveries.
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

/// The least leader epoch since the partition's last recovery; `None` if it has had none.
fn recovery_epoch(context: &Context, key: &Key) -> Option<i32> {
    let image = context.node.image();
    let partition = image.topic_by_id(key.topic_id)?.partition(key.partition)?;
    partition.refounded()?.term.try_into().ok()
}

/// A partition's high watermark, as its leader has it.
pub(in crate::api) async fn end_offset(context: &Arc<Context>, topic_id: Uuid, partition: i32) -> Result<i64, Refused> {
    let name = context
        .node
        .image()
        .topic_by_id(topic_id)
        .map(|topic| topic.name.clone());
    let name = name.ok_or(ResponseError::UnknownTopicId)?;
    let (version, latest) = LIST_OFFSETS;
    let asked = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_timestamp(latest);
    let topic = ListOffsetsTopic::default()
        .with_name(StrBytes::from_string(name.to_string()).into())
        .with_partitions(vec![asked]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let question = Question::of(ApiKey::ListOffsets, version, &request);
    let answer = remote::ask_any_leader(context, Lane::Partitions, (&name, partition), &question).await;
    let answer = answer.and_then(|answer| question.read::<ListOffsetsResponse>(answer, version));
    let told = answer.and_then(|mut answer| answer.topics.pop()?.partitions.pop());
    let told = told.ok_or(ResponseError::LeaderNotAvailable)?;
    ResponseError::try_from_code(told.error_code).map_or(Ok(told.offset), |error| Err(error.into()))
}

/// Whether a refusal says only that the coordinator is to be asked again.
pub(super) fn passes(refused: &Refused) -> bool {
    use ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(
        refused.error,
        NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress
    )
}

/// Asks until there is an answer, or for some seconds. The coordinator's broker may have yet to learn of a new topic.
async fn insist(context: &Arc<Context>, key: &Key, question: Ask) -> Told {
    let (until, mut pause) = (Instant::now() + PATIENCE, FIRST_PAUSE);
    loop {
        let told = ask(context, key, question.clone()).await;
        let is_new = |refused: &Refused| {
            let image = context.node.image();
            let known = image
                .topic_by_id(key.topic_id)
                .and_then(|topic| topic.partition(key.partition));
            refused.error == ResponseError::UnknownTopicOrPartition && known.is_some()
        };
        match told {
            Err(refused) if (passes(&refused) || is_new(&refused)) && Instant::now() < until => {}
            Err(refused) if passes(&refused) => return Err(ResponseError::CoordinatorNotAvailable.into()),
            told => return told,
        }
        tokio::time::sleep(pause).await;
        pause = LONGEST_PAUSE.min(2 * pause);
    }
}

/// Asks once.
pub(super) async fn ask(context: &Arc<Context>, key: &Key, ask: Ask) -> Told {
    let unavailable = || Refused::from(ResponseError::CoordinatorNotAvailable);
    let name = key.to_string();
    if context.coordinators.shares.partition_of(&name).is_none() {
        // That makes the topic.
        let find = FindCoordinatorRequest::default()
            .with_key_type(SHARE)
            .with_coordinator_keys(vec![StrBytes::from_string(name.clone())]);
        remote::ask_here(context, &Question::of(ApiKey::FindCoordinator, SHARES_FROM, &find)).await;
    }
    let index = context
        .coordinators
        .shares
        .partition_of(&name)
        .ok_or_else(unavailable)?;
    let leader = remote::leader_of(context, SHARE_GROUP_STATE_TOPIC, index).ok_or_else(unavailable)?;
    if leader == context.config.load().node_id {
        return coordinate::ask(context, key, ask).await;
    }
    let (api, version) = share_state::api_of(&ask);
    let question = Question::new(api, version, |frame| share_state::encode_request(frame, key, &ask));
    let (to, of) = ((leader, Lane::Shares), (SHARE_GROUP_STATE_TOPIC, index));
    let answer = remote::ask_leader(context, to, of, &question).await;
    let told = answer.and_then(|answer| share_state::decode_response(api, version, question.body(answer)?));
    told.unwrap_or_else(|| Err(unavailable()))
}
