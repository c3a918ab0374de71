//! Several nodes in one thread, with simulated disks, clocks and connections, under one seeded queue of events.
//!
//! The nodes are the broker's own code, without its sockets. Producers write to whoever leads; everything fails, alone and
//! together: nodes are killed, lose their power, are cut off and paused; disks refuse and hang; connections delay and break. A
//! majority of each partition's replicas keeps its disk, but for one topic that is [`fragile`].
//!
//! Checked all along: one leader in a term; what one node shows as committed at an offset, all do; what was acknowledged stays,
//! once; no producer id is given twice. When the faults are over, all take batches again, and become equal.
//!
//! [`transactions`] and [`groups`] have runs of their own, with the same faults. In those of [`plots`] the faults follow a plan.
//! The [`combined`] runs mix all features, and most of them have the clients and checks of [`tiering`].

mod admin;
mod answers;
mod broker;
mod calm;
mod check;
mod combined;
mod damage;
mod faults;
mod fragile;
mod groups;
mod handler;
mod idle;
mod install;
mod link;
mod member;
mod network;
mod offsets;
mod peer_requests;
mod plots;
mod producer;
mod promises;
mod quorum;
mod rebalancing;
mod restarts;
mod snapshots;
mod stage;
mod tie_breakers;
mod tiering;
mod transactions;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::simulation::{Broken, Report, Violation};
pub use plots::Plot;
pub use tiering::Workload;
use world::World;

/// What a run is.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Nodes.
    pub nodes: i32,
    /// Replicas of each partition, in the beginning.
    pub replicas: usize,
    /// Whether replicas move from node to node all the time.
    pub moves: bool,
    /// Whether small flushes go into write-ahead rings.
    pub has_rings: bool,
    /// Whether topics have replication factor 2 and a tie-breaker, instead of `replicas` replicas.
    pub has_tie_breakers: bool,
    /// Whether the controller rebalances continuously, while the nodes beyond the first `replicas` may join late.
    pub rebalances: bool,
    /// Whether the nodes have racks, roles and a list of voters, and an operator changes the voters.
    pub has_quorum: bool,
    /// Whether the metadata is snapshotted and trimmed all the time.
    pub has_snapshots: bool,
    /// Whether nodes have a second log directory. Its id is random, so the trace hash of such a run varies.
    pub has_second_dir: bool,
    /// Whether the cluster is at level 2, nodes stop as a broker does, and a rolling restart follows the faults.
    pub restarts: bool,
    /// The kind of topic, if the run has a model of its records and a remote store.
    pub tiered: Option<Workload>,
    /// Who uses the cluster.
    pub clients: Clients,
    /// What goes wrong, where that is not left to chance.
    pub plot: Option<Plot>,
    /// Simulated milliseconds with faults.
    pub faulty_ms: u64,
    /// Whether every event is printed to standard error.
    pub is_verbose: bool,
}

/// Who uses the cluster in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clients {
    /// Producers, and groups that only commit offsets.
    Plain,
    /// Transactional producers, and consumers of both isolation levels.
    Transactions,
    /// Members of the groups that the coordinator assigns for.
    Groups,
}

/// The seeds from this one on are runs with transactions.
pub const FIRST_WITH_TRANSACTIONS: u64 = 1_000_000_000;
/// Those from this one on play the plots, in turn.
pub const FIRST_WITH_PLOT: u64 = 2_000_000_000;
/// Those from this one on are runs with the members of groups.
pub const FIRST_WITH_GROUPS: u64 = 3_000_000_000;
/// The billion seeds from this one on have two replicas of each partition, and orderly restarts.
pub const FIRST_WITH_RESTARTS: u64 = 9_000_000_000;
/// The seeds from this one on combine random subsets of all features, operator actions and faults.
pub const FIRST_COMBINED: u64 = 10_000_000_000;
/// So many runs with groups are run where nobody says how many.
pub const SEEDS_WITH_GROUPS: u64 = 10;

impl Options {
    /// What is run of a seed where nobody says: three nodes, four between which replicas move, or five that all have everything.
    pub fn of(seed: u64) -> Self {
        if seed >= FIRST_COMBINED {
            return combined::options(seed);
        }
        if seed >= FIRST_WITH_RESTARTS {
            return restarts::options(seed);
        }
        if let Some(turn) = seed.checked_sub(FIRST_WITH_PLOT).filter(|_| seed < FIRST_WITH_GROUPS) {
            return Options {
                nodes: 4,
                plot: Some(Plot::ALL[turn as usize % Plot::ALL.len()]),
                ..Options::default()
            };
        }
        let moves = !seed.is_multiple_of(2);
        let replicas = if seed % 10 == 8 { 5 } else { 3 };
        Options {
            nodes: if moves { 4 } else { replicas as i32 },
            replicas,
            moves,
            clients: match seed {
                ..FIRST_WITH_TRANSACTIONS => Clients::Plain,
                FIRST_WITH_GROUPS.. => Clients::Groups,
                _ => Clients::Transactions,
            },
            ..Options::default()
        }
    }

    /// The topics that stay, and how many partitions each has.
    fn topics(&self) -> &'static [(&'static str, i32)] {
        if let Some(workload) = self.tiered {
            return workload.topics();
        }
        match self.clients {
            Clients::Plain => &admin::TOPICS,
            Clients::Transactions => &transactions::TOPICS,
            Clients::Groups => &groups::TOPICS,
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Options {
            nodes: 3,
            replicas: 3,
            moves: false,
            has_rings: false,
            restarts: false,
            has_tie_breakers: false,
            rebalances: false,
            has_quorum: false,
            has_snapshots: false,
            has_second_dir: false,
            tiered: None,
            clients: Clients::Plain,
            plot: None,
            faulty_ms: 8_000,
            is_verbose: false,
        }
    }
}

/// What [`seeds`](crate::seeds) wants: runs a seed that is counted from `first`, and prints what happens if told to.
pub fn run_from(first: u64) -> impl Fn(u64, bool) -> Result<Report, Violation> {
    move |place, is_verbose| {
        let options = Options {
            is_verbose,
            ..Options::of(first + place)
        };
        run(first + place, options)
    }
}

/// Runs one seed.
pub fn run(seed: u64, options: Options) -> Result<Report, Violation> {
    let mut world = World::new(seed, options);
    // Replicas catch their own panics; any other is told with its seed as well.
    let lived = catch_unwind(AssertUnwindSafe(|| world.live()));
    match lived.unwrap_or_else(|_| Err(Broken::new("nothing panics", "see the message above"))) {
        Ok(()) => Ok(world.into_report()),
        Err(Broken { invariant, detail }) => Err(Violation {
            replay: format!("cargo run --release -p weir-tests --bin simulate -- --one {seed} --trace"),
            seed,
            step: world.now,
            invariant,
            detail,
        }),
    }
}
