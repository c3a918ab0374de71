//! Classifies brokers for the planner as active, leaving or unavailable.

use std::collections::{BTreeMap, BTreeSet};

use weir_balance::BrokerState;

use super::Facts;
use crate::image::Image;

/// When this process first saw each fenced broker as fenced. Every node tracks this, so that a controller failover does
/// not restart the grace period.
#[derive(Debug, Clone, Default)]
pub struct Liveness(BTreeMap<i32, (i64, u64)>);

impl Liveness {
    /// To be called several times a second.
    pub fn observe(&mut self, image: &Image, now_ms: u64) {
        let fenced = image.brokers().filter(|broker| broker.fenced).map(|broker| {
            // A new broker epoch means that the broker was back in between.
            let known = self.0.get(&broker.id).filter(|(epoch, _)| *epoch == broker.epoch);
            (broker.id, known.copied().unwrap_or((broker.epoch, now_ms)))
        });
        self.0 = fenced.collect();
    }

    pub(super) fn down_for_ms(&self, broker: i32, now_ms: u64) -> u64 {
        let since = self.0.get(&broker);
        since.map_or(0, |(_, since_ms)| now_ms.saturating_sub(*since_ms))
    }
}

/// The broker states used for planning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Brokers {
    pub(super) states: BTreeMap<i32, BrokerState>,
    /// Fenced brokers that have replicas. They are either evacuated or expected to return.
    pub(super) down: BTreeSet<i32>,
}

impl Brokers {
    pub(super) fn of(image: &Image, facts: &Facts<'_>) -> Self {
        let has_replicas = |id: &i32| image.groups().any(|(_, partition)| partition.replicas.contains(id));
        let fenced = image.brokers().filter(|broker| broker.fenced).map(|broker| broker.id);
        let down: BTreeSet<i32> = fenced.filter(has_replicas).collect();
        let up = image.replica_hosts().filter(|broker| !broker.fenced).count();
        // If a third of the brokers are down, assume an outage, e.g. of a rack. Copying their data would overload the
        // rest.
        let is_outage = 3 * down.len() >= up + down.len();
        let is_dead = |id| facts.liveness.down_for_ms(id, facts.now_ms) >= facts.settings.dead_broker_ms;
        let state = |id: i32, is_fenced: bool| {
            let is_unwanted = image.is_cordoned(id) || !image.hosts_replicas(id);
            match is_fenced {
                true if down.contains(&id) && (is_unwanted || (!is_outage && is_dead(id))) => BrokerState::Leaving,
                true => BrokerState::Unavailable,
                false if is_unwanted => BrokerState::Leaving,
                false => BrokerState::Active,
            }
        };
        let states = image.brokers().map(|it| (it.id, state(it.id, it.fenced))).collect();
        Brokers { states, down }
    }

    pub(super) fn has_state(&self, id: i32, state: BrokerState) -> bool {
        self.states.get(&id) == Some(&state)
    }

    /// Whether a broker is down, and its replicas are to be replaced.
    pub(super) fn is_dead(&self, id: i32) -> bool {
        self.down.contains(&id) && self.has_state(id, BrokerState::Leaving)
    }

    pub(super) fn any_down(&self, ids: &[i32]) -> bool {
        ids.iter().any(|id| self.down.contains(id))
    }
}
