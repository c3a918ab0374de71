//! Plans the replica moves and leader changes that balance a cluster. Pure and deterministic.
//!
//! The planner is a local search with these goals, most important first:
//!
//! 1. No replica is on a [leaving](BrokerState::Leaving) broker.
//! 2. Each partition's replicas are spread evenly over the racks.
//! 3. Brokers have equal numbers of replicas.
//! 4. Each large topic has equal numbers of replicas on all brokers.
//! 5. Brokers have equal numbers of bytes.
//! 6. Brokers are the preferred leaders of equal numbers of partitions, in total and of each large topic.
//!
//! Invariant: a step improves one goal and worsens no earlier one, so the search ends. Whether a step is possible depends only on
//! the current assignment, and the search ends only if none is, so planning again after applying a plan gives an empty plan.

#![forbid(unsafe_code)]

mod bytes;
mod cluster;
mod counts;
mod layout;
mod leaders;
mod pairs;
mod plan;
mod racks;

#[cfg(test)]
mod tests;

pub use cluster::{Broker, BrokerState, Cluster, Partition, Topic};
pub use plan::{Load, Move, Plan};

use layout::{Layout, Role};

/// The scope of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Only empty the leaving brokers.
    Evacuate,
    /// All goals.
    Balance,
}

/// Plans the moves that reach `goal`, as far as it can be reached.
pub fn plan(cluster: &Cluster, goal: Goal) -> Plan {
    let mut layout = Layout::new(cluster);
    let before = layout.loads();
    search(&mut layout, goal);
    let plan = Plan::new(&layout, before);
    if cfg!(debug_assertions) {
        layout.recount(Role::Replica);
        search(&mut layout, goal);
        let again = Plan::new(&layout, Vec::new());
        assert_eq!(again.moves, plan.moves, "planning again found further moves");
    }
    plan
}

fn search(layout: &mut Layout, goal: Goal) {
    until_stable(layout, |layout| {
        racks::evacuate_leaving_brokers(layout);
        if goal == Goal::Balance {
            racks::spread_across_racks(layout);
            counts::balance_totals(layout, Role::Replica);
            counts::balance_topics(layout, Role::Replica);
            bytes::balance_bytes(layout);
        }
    });
    leaders::demote_leaving_brokers(layout);
    if goal == Goal::Balance {
        layout.recount(Role::Leader);
        until_stable(layout, |layout| {
            counts::balance_totals(layout, Role::Leader);
            leaders::balance_by_transfer_chains(layout);
            counts::balance_topics(layout, Role::Leader);
        });
    }
}

fn until_stable(layout: &mut Layout, round: impl Fn(&mut Layout)) {
    loop {
        let steps = layout.steps;
        round(layout);
        if layout.steps == steps {
            return;
        }
    }
}
