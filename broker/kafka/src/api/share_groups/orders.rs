//! Has the states made and deleted that the group coordinators of this node order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use uuid::Uuid;
use weir_coordinator::coordinator::Orderer;
use weir_coordinator::group::{Refusal, Shard, StateChange, StateOrder};
use weir_coordinator::share::Key;
use weir_coordinator::share::state::OrderId;

use super::STATES_AT_A_TIME;
use crate::api::Context;
use crate::api::share::states;

const LOG_TARGET: &str = "broker::api::share_groups::orders";

/// So often it is looked whether the shard that gave an order still serves.
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl Context {
    /// Changes the states of share groups as their coordinators order, for as long as it is polled. Only the first call does anything.
    pub fn carry_out_share_orders(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let (context, orders) = (Arc::downgrade(self), self.coordinators.groups.take_orders());
        async move {
            let Some(mut orders) = orders else { return };
            let mut sequence = 0;
            while let Some((orderer, order)) = orders.recv().await
                && let Some(context) = context.upgrade()
            {
                // A group's next order is given only after this one has ended.
                sequence += 1;
                let id = orderer.epoch.map(|leader_epoch| OrderId {
                    source: orderer.partition,
                    leader_epoch,
                    sequence,
                });
                tokio::spawn(carry_out(context, orderer, order, id));
            }
        }
    }
}

/// An order ends with the shard that gave it: the next coordinator gives its own. Requests that are still on their way are
/// fenced by `id`.
async fn carry_out(context: Arc<Context>, orderer: Orderer<Shard>, order: StateOrder, id: Option<OrderId>) {
    let mut work = std::pin::pin!(change_all(&context, &order, id));
    loop {
        let mut serves = false;
        orderer.tell(|_, _| serves = true);
        if !serves {
            return;
        }
        if let Ok(failures) = tokio::time::timeout(LOOK_EVERY, &mut work).await {
            return orderer.tell(|shard, now| shard.states_changed(&order.group, &failures, now));
        }
    }
}

/// The changes that failed. Where all that were tried together have, the rest is not tried.
async fn change_all(context: &Arc<Context>, order: &StateOrder, id: Option<OrderId>) -> BTreeMap<(Uuid, i32), Refusal> {
    let changes: Vec<((Uuid, i32), StateChange)> = order.changes.clone().into_iter().collect();
    let mut failures = BTreeMap::new();
    let mut hopeless: Option<Refusal> = None;
    for some in changes.chunks(STATES_AT_A_TIME) {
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
            asked.push(change(context, key, wanted, id));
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
        && let Some(repeated) = context.node.may_say("changing share states", &refusal.error)
    {
        let (group, partitions) = (&*order.group, failures.len());
        tracing::warn!(target: LOG_TARGET, group, partitions, error = %refusal.error, repeated, "states of a share group could not be changed");
    }
    failures
}

async fn change(context: &Arc<Context>, key: Key, wanted: StateChange, id: Option<OrderId>) -> Result<(), Refusal> {
    let result = match wanted {
        StateChange::Initialize {
            state_epoch,
            start_offset,
        } => states::initialize(context, &key, id, state_epoch, start_offset).await,
        StateChange::Delete => states::delete(context, &key, id).await,
    };
    result.map_err(|refused| Refusal::new(refused.error, refused.message))
}
