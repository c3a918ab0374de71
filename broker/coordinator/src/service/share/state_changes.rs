//! Executes the [`StateOrder`]s of this node's group coordinators, which initialize and delete share state.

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

/// How often a running state change checks that the shard that requested it is still loaded.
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
            // A group issues its next `StateOrder` only after this one has finished.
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

/// Abandons the work if the issuing shard is unloaded, because the next coordinator issues its own. Requests still in
/// flight are fenced by `id`.
async fn execute(broker: Arc<impl Broker>, orderer: Orderer<Shard>, order: StateOrder, id: Option<OrderId>) {
    let mut work = std::pin::pin!(apply_changes(&broker, &order, id));
    loop {
        let mut is_loaded = false;
        orderer.complete(|_, _| is_loaded = true);
        if !is_loaded {
            return;
        }
        if let Some(failures) = timeout(broker.sleep(SHARD_CHECK_INTERVAL), &mut work).await {
            return orderer.complete(|shard, now| shard.states_changed(&order.group, &failures, now));
        }
    }
}

/// Applies all changes and returns the failures. If a whole chunk fails, the remaining chunks are not attempted.
async fn apply_changes(
    broker: &Arc<impl Broker>,
    order: &StateOrder,
    id: Option<OrderId>,
) -> BTreeMap<(Uuid, i32), GroupError> {
    let changes: Vec<((Uuid, i32), StateChange)> = order.changes.clone().into_iter().collect();
    let mut failures = BTreeMap::new();
    let mut fatal: Option<GroupError> = None;
    for chunk in changes.chunks(MAX_CONCURRENT_STATES) {
        let partitions = chunk.iter().map(|(partition, _)| *partition);
        if let Some(failure) = &fatal {
            failures.extend(partitions.map(|partition| (partition, failure.clone())));
            continue;
        }
        let mut calls = Vec::with_capacity(chunk.len());
        for &((topic_id, partition), wanted) in chunk {
            let key = Key {
                group: Arc::clone(&order.group),
                topic_id,
                partition,
            };
            calls.push(apply_change(broker, key, wanted, id));
        }
        let results = join_all(calls).await;
        if results.iter().all(Result::is_err) {
            fatal = results[0].clone().err();
        }
        failures.extend(
            partitions
                .zip(results)
                .filter_map(|(it, result)| Some((it, result.err()?))),
        );
    }
    if let Some(failure) = failures.values().next()
        && let Some(repeated) = broker.node().allow_log("changing share states", &failure.error)
    {
        let (group, partitions) = (&*order.group, failures.len());
        tracing::warn!(group, partitions, error = %failure.error, repeated, "cannot initialize or delete share-partition states");
    }
    failures
}

async fn apply_change(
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
