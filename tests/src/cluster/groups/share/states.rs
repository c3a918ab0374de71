//! Who asks the share coordinator, and how that answers: what `broker::api` does in `share::states`, `share::coordinate` and
//! `share_groups::orders`.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::coordinator::Orderer;
use broker::group::{Refusal, Shard, StateChange, StateOrder};
use broker::share::Key;
use broker::share::state::{Ask, Stored};
use kafka_protocol::ResponseError;
use node::metadata::topic_name::SHARE_GROUP_STATE_TOPIC;

use crate::cluster::groups::Broker;
use crate::cluster::groups::wire::Late;

/// Between two tries.
pub(super) const PAUSE_MS: u64 = 50;
/// So long a coordinator is looked for, for one order.
const PATIENCE_MS: u64 = 1_000;

/// Whether an error says only that the coordinator is to be asked again.
pub(super) fn passes(error: ResponseError) -> bool {
    use ResponseError as E;
    let is_of_way = matches!(error, E::NotLeaderOrFollower | E::NetworkException | E::RequestTimedOut);
    is_of_way
        || matches!(
            error,
            E::NotCoordinator | E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress
        )
}

impl Broker<'_> {
    /// Carries out what a group coordinator of this node wants. The order ends with the shard that gave it.
    pub(in crate::cluster::groups) async fn change_states(&self, orderer: Orderer<Shard>, order: StateOrder) {
        let (until, mut failures) = (self.stage.now.get() + PATIENCE_MS, BTreeMap::new());
        for (&(topic_id, partition), &change) in &order.changes {
            let key = Key {
                group: order.group.clone(),
                topic_id,
                partition,
            };
            let ask = match change {
                StateChange::Initialize {
                    state_epoch,
                    start_offset,
                } => Ask::Initialize {
                    state_epoch,
                    start_offset,
                },
                StateChange::Delete => Ask::Delete,
            };
            loop {
                let mut serves = false;
                orderer.tell(|_, _| serves = true);
                if !serves {
                    return;
                }
                match self.ask_about(&key, ask.clone()).await {
                    Err(error) if passes(error) && self.stage.now.get() < until => self.stage.sleep(PAUSE_MS).await,
                    told => {
                        break failures.extend(told.err().map(|error| ((topic_id, partition), Refusal::from(error))));
                    }
                }
            }
        }
        orderer.tell(|shard, now| shard.states_changed(&order.group, &failures, now));
    }

    /// Asks once.
    pub(super) async fn ask_about(&self, key: &Key, ask: Ask) -> Result<Arc<Stored>, ResponseError> {
        let (key, coordinator) = (
            key.clone(),
            self.stage.find_leader(&(SHARE_GROUP_STATE_TOPIC.into(), 0)),
        );
        let serve = async move |broker: &Broker<'_>| broker.answer_about(&key, Ask::Strict(Box::new(ask))).await;
        self.stage.ask((Some(self.id), coordinator), Late::Arrives, serve).await
    }

    async fn answer_about(&self, key: &Key, ask: Ask) -> Result<Arc<Stored>, ResponseError> {
        let coordinator = self.host().coordinators.shares.find(&key.to_string())?;
        if self.host().node.image().topic_by_id(key.topic_id).is_none() && *ask.plain() != Ask::Delete {
            return Err(ResponseError::UnknownTopicOrPartition);
        }
        let asked = format!("node {} is asked {ask:?} about {key}", self.id);
        let reply = self.received(coordinator.ask_about(key, ask)?).await?;
        if !reply.is_written {
            self.confirm(&coordinator).await?;
        }
        let result = reply.result.map_err(|refused| refused.error);
        self.stage
            .say(format!("{asked}: {:?}", result.as_ref().map(|it| it.summary)));
        result
    }
}
