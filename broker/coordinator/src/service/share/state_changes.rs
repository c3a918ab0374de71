//! Initializes and deletes share-partition states on the orders of this node's group coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use uuid::Uuid;

use super::{MAX_CONCURRENT_STATES, persister};
use crate::coordinator::Orderer;
use crate::group::{GroupError, Shard, StateChange, StateOrder};
use crate::service::{Broker, timeout};
use crate::share::Key;
use crate::share::state::OrderId;

const LOG_TARGET: &str = "broker::api::share_groups::orders";

/// How often an order checks that the shard which gave it is still loaded.
const SHARD_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Executes the group coordinators' orders for as long as it is polled. Only the first call has an effect.
pub fn run_orders<B: Broker>(broker: &Arc<B>) -> impl Future<Output = ()> + use<B> {
    let (broker, orders) = (Arc::downgrade(broker), broker.coordinators().groups.take_orders());
    async move {
        let Some(mut orders) = orders else { return };
        let mut sequence = 0;
        while let Some((orderer, order)) = orders.recv().await
            && let Some(broker) = broker.upgrade()
        {
            // A group's next order is given only after this one has ended.
            sequence += 1;
            let id = orderer.epoch.map(|leader_epoch| OrderId {
                source: orderer.partition,
                leader_epoch,
                sequence,
            });
            broker.spawn(execute(broker.clone(), orderer, order, id));
        }
    }
}

/// An order ends with the shard that gave it: the next coordinator gives its own. Requests that are still on their way are
/// fenced by `id`.
async fn execute(broker: Arc<impl Broker>, orderer: Orderer<Shard>, order: StateOrder, id: Option<OrderId>) {
    let mut work = std::pin::pin!(change_all(&broker, &order, id));
    loop {
        let mut serves = false;
        orderer.tell(|_, _| serves = true);
        if !serves {
            return;
        }
        if let Some(failures) = timeout(broker.sleep(SHARD_CHECK_INTERVAL), &mut work).await {
            return orderer.tell(|shard, now| shard.states_changed(&order.group, &failures, now));
        }
    }
}

/// The changes that failed. Where all that were tried together have, the rest is not tried.
async fn change_all(
    broker: &Arc<impl Broker>,
    order: &StateOrder,
    id: Option<OrderId>,
) -> BTreeMap<(Uuid, i32), GroupError> {
    let changes: Vec<((Uuid, i32), StateChange)> = order.changes.clone().into_iter().collect();
    let mut failures = BTreeMap::new();
    let mut hopeless: Option<GroupError> = None;
    for some in changes.chunks(MAX_CONCURRENT_STATES) {
        let partitions = some.iter().map(|(partition, _)| *partition);
        if let Some(refusal) = &hopeless {
            failures.extend(partitions.map(|partition| (partition, refusal.clone())));
            continue;
        }
        let mut asked = Vec::with_capacity(some.len());
        for &((topic_id, partition), wanted) in some {
            let key = Key {
                group: Arc::clone(&order.group),
                topic_id,
                partition,
            };
            asked.push(change(broker, key, wanted, id));
        }
        let results = join_all(asked).await;
        if results.iter().all(Result::is_err) {
            hopeless = results[0].clone().err();
        }
        failures.extend(
            partitions
                .zip(results)
                .filter_map(|(it, result)| Some((it, result.err()?))),
        );
    }
    if let Some(refusal) = failures.values().next()
        && let Some(repeated) = broker.node().may_say("changing share states", &refusal.error)
    {
        let (group, partitions) = (&*order.group, failures.len());
        tracing::warn!(target: LOG_TARGET, group, partitions, error = %refusal.error, repeated, "cannot initialize or delete share-partition states");
    }
    failures
}

async fn change(
    broker: &Arc<impl Broker>,
    key: Key,
    wanted: StateChange,
    id: Option<OrderId>,
) -> Result<(), GroupError> {
    let result = match wanted {
        StateChange::Initialize {
            state_epoch,
            start_offset,
        } => persister::initialize(broker, &key, id, state_epoch, start_offset).await,
        StateChange::Delete => persister::delete(broker, &key, id).await,
    };
    result.map_err(|refused| GroupError::new(refused.error, refused.message))
}
