//! Runs several nodes on one thread, with simulated disks, clocks and connections, driven by one seeded event queue.
//!
//! The nodes run the real broker code without sockets. Producers write to the leaders while faults are injected, alone
//! and combined: kills, power loss, network partitions, pauses, disk errors and stalls, delayed and broken connections.
//! A majority of each partition's replicas keep their disks, except for the [`lossy_topic`] topic.
//!
//! Checked continuously: one leader per term; all nodes agree on committed batches; each acknowledged batch is stored
//! exactly once; no producer id is allocated twice. After the faults end, all partitions must accept writes and their
//! replicas must converge.
//!
//! [`transactions`] and [`groups`] have separate runs with the same faults. [`scenarios`] has scripted fault scenarios. The
//! [`combined`] runs mix all features, and most of them use the clients and checks of [`tiering`].

mod admin;
mod broker;
mod check;
mod combined;
mod corruption;
mod executor;
mod faults;
mod groups;
mod handler;
mod idle;
mod install;
mod link;
mod lossy_topic;
mod member;
mod network;
mod offsets;
mod peer_requests;
mod pending_requests;
mod producer;
mod quorum;
mod raft_invariants;
mod rebalancing;
mod recovery;
mod restarts;
mod scenarios;
mod snapshots;
mod staged;
mod tie_breakers;
mod tiering;
mod transactions;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::simulation::{Broken, Report, Violation};
pub use scenarios::Scenario;
pub use tiering::Workload;
use world::World;

/// The configuration of a run.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    pub nodes: i32,
    /// Initial replication factor.
    pub replicas: usize,
    /// Whether partitions are reassigned continuously.
    pub moves: bool,
    /// Whether small flushes go into write-ahead rings.
    pub has_rings: bool,
    /// Whether topics have replication factor 2 and a tie-breaker, instead of `replicas` replicas.
    pub has_tie_breakers: bool,
    /// Whether the controller rebalances continuously, while the nodes beyond the first `replicas` may join late.
    pub rebalances: bool,
    /// Whether the nodes have racks, roles and a list of voters, and an operator changes the voters.
    pub has_quorum: bool,
    /// Whether the metadata log is snapshotted and trimmed continuously.
    pub has_snapshots: bool,
    /// Whether nodes have a second log directory. Its id is random, so the trace hash of such a run varies.
    pub has_second_dir: bool,
    /// Whether nodes use controlled shutdown, and a rolling restart follows the faults.
    pub restarts: bool,
    /// The kind of topic, if the run has a model of its records and a remote store.
    pub tiered: Option<Workload>,
    pub clients: Clients,
    /// A scripted fault scenario that replaces the random faults.
    pub scenario: Option<Scenario>,
    /// Duration of the fault phase, in simulated time.
    pub faulty_ms: u64,
    /// Whether every event is printed to standard error.
    pub is_verbose: bool,
}

/// The client workload of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clients {
    /// Producers, and groups that only commit offsets.
    Plain,
    /// Transactional producers, and consumers of both isolation levels.
    Transactions,
    /// Members of groups with server-side assignment.
    Groups,
}

/// First seed of the runs with transactions.
pub const FIRST_WITH_TRANSACTIONS: u64 = 1_000_000_000;
/// First seed of the runs that cycle through the scripted scenarios.
pub const FIRST_WITH_SCENARIO: u64 = 2_000_000_000;
/// First seed of the runs with group members.
pub const FIRST_WITH_GROUPS: u64 = 3_000_000_000;
/// First seed of the runs with replication factor 2 and graceful restarts.
pub const FIRST_WITH_RESTARTS: u64 = 9_000_000_000;
/// First seed of the runs that combine random subsets of all features, operator actions and faults.
pub const FIRST_COMBINED: u64 = 10_000_000_000;
/// Default number of seeds for the runs with group members.
pub const SEEDS_WITH_GROUPS: u64 = 10;

impl Options {
    /// The default options for a seed: three nodes, four nodes with reassignments, or five nodes with replication
    /// factor 5.
    pub fn of(seed: u64) -> Self {
        if seed >= FIRST_COMBINED {
            return combined::options(seed);
        }
        if seed >= FIRST_WITH_RESTARTS {
            return restarts::options(seed);
        }
        if let Some(index) = seed
            .checked_sub(FIRST_WITH_SCENARIO)
            .filter(|_| seed < FIRST_WITH_GROUPS)
        {
            return Options {
                nodes: 4,
                scenario: Some(Scenario::ALL[index as usize % Scenario::ALL.len()]),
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

    /// The permanent topics and their partition counts.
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
            scenario: None,
            faulty_ms: 8_000,
            is_verbose: false,
        }
    }
}

/// Returns a runner for [`seeds`](crate::seeds). Its arguments are a seed relative to `first`, and whether to print the
/// trace.
pub fn run_from(first: u64) -> impl Fn(u64, bool) -> Result<Report, Violation> {
    move |index, is_verbose| {
        let options = Options {
            is_verbose,
            ..Options::of(first + index)
        };
        run(first + index, options)
    }
}

/// Runs one seed.
pub fn run(seed: u64, options: Options) -> Result<Report, Violation> {
    let mut world = World::new(seed, options);
    // Replicas catch their own panics. Any other panic is caught here, to report it with its seed.
    let result = catch_unwind(AssertUnwindSafe(|| world.run()));
    match result.unwrap_or_else(|_| Err(Broken::new("nothing panics", "see the message above"))) {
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
