//! The workload: producers, offset committers, a topic creator and a consumer, each on its own thread until the broker
//! exits.
//!
//! On a single broker every error fails the test: a ready broker has no reason to reject a request, or to close a
//! connection before it is killed. In a cluster, where leaders change and brokers restart, a client tries another
//! broker after a retriable error.

mod background;
pub(crate) mod churn;
mod writer;

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use crate::client::{Acks, ClientError, Connection, NewTopic};
use crate::cluster::Addresses;
use crate::ledger::{Ledger, PartitionId};
use background::{Committer, Reader, TopicCreator};
use churn::Churn;
use writer::Writer;

/// The initial topics. Some have the smallest segments that Kafka allows, others roll by time.
const TOPICS: [NewTopic<'static>; 4] = [
    NewTopic {
        name: "plain",
        partitions: 2,
        configs: &[],
    },
    NewTopic {
        name: "small-segments",
        partitions: 3,
        configs: &[("segment.bytes", "1048576"), ("index.interval.bytes", "256")],
    },
    NewTopic {
        name: "fast-segments",
        partitions: 3,
        configs: &[("segment.ms", "100"), ("index.interval.bytes", "64")],
    },
    NewTopic {
        name: "recompressed",
        partitions: 2,
        configs: &[
            ("compression.type", "zstd"),
            ("segment.ms", "250"),
            ("message.timestamp.type", "LogAppendTime"),
        ],
    },
];
/// Index in `TOPICS` of the topic for which groups commit offsets.
const COMMITTED_TOPIC: usize = 1;
/// Per writer: whether it is idempotent, and its acks.
const WRITERS: [(bool, Acks); 6] = [
    (true, Acks::All),
    (true, Acks::All),
    (true, Acks::Leader),
    (false, Acks::All),
    (false, Acks::All),
    (false, Acks::Leader),
];
const GROUPS: usize = 3;
/// Maximum number of errors that a run reports.
const MAX_ERRORS: usize = 50;

/// Delay before a client tries another broker. The topic creator waits longer, because each attempt creates a topic.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);
const CREATOR_BACKOFF: Duration = Duration::from_millis(400);

/// The broker or cluster that the clients connect to.
#[derive(Debug)]
enum Target {
    Broker(SocketAddr),
    Cluster(Addresses),
}

/// State shared by the client threads during one run of the workload.
#[derive(Debug)]
pub struct Run {
    target: Target,
    pub ledger: Arc<Ledger>,
    /// Set before the broker is killed. Connection errors are expected from then on.
    stopping: AtomicBool,
    errors: Mutex<Vec<String>>,
}

impl Run {
    fn is_in_cluster(&self) -> bool {
        matches!(self.target, Target::Cluster(_))
    }

    /// Runs a client. In a cluster, restarts it until the run ends.
    fn run_client(&self, pause: Duration, mut client: impl FnMut(&Run)) {
        client(self);
        while self.is_in_cluster() && !self.is_stopping() {
            std::thread::sleep(pause);
            client(self);
        }
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    fn report_error(&self, who: &str, problem: &str) {
        let mut errors = self.errors.lock();
        if errors.len() < MAX_ERRORS {
            errors.push(format!("{who}: {problem}"));
        }
    }

    /// Returns `None` if the broker has already been killed.
    fn connect(&self, who: &str) -> Option<Connection> {
        let address = match &self.target {
            Target::Broker(address) => *address,
            Target::Cluster(addresses) => *addresses.lock().values().choose(&mut rand::rng())?,
        };
        self.check(who, Connection::open(address))
    }

    /// Returns the response, or `None` if the client should disconnect. Reports unexpected errors.
    fn check<T>(&self, who: &str, result: Result<T, ClientError>) -> Option<T> {
        match result {
            Ok(_) if self.is_in_cluster() && self.is_stopping() => None,
            Ok(response) => Some(response),
            Err(problem) if self.is_in_cluster() && is_failover_error(&problem) => None,
            Err(problem) => {
                // The flag is set before the kill, so it is visible even if the connection breaks before the killing
                // thread continues.
                if !(self.is_stopping() && problem.is_indeterminate()) {
                    self.report_error(who, &problem.to_string());
                }
                None
            }
        }
    }
}

/// The workload's clients. They outlive a broker process, so writers can retry unacknowledged batches.
#[derive(Debug)]
pub struct Load {
    ledger: Arc<Ledger>,
    writers: Vec<Writer>,
    committers: Vec<Committer>,
    creator: Option<TopicCreator>,
    reader: Reader,
    /// Does not record cut points, so it works in kill tests but not in power-cut tests.
    churn: Option<Churn>,
}

impl Load {
    /// Creates the clients. `seed` determines their random choices.
    pub fn new(seed: u64, ledger: Arc<Ledger>) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let partitions = partitions();
        let writers = (WRITERS.iter().zip(1..))
            .map(|(&(idempotent, acks), id)| {
                let own: Vec<_> = partitions.iter().filter(|_| random.random_bool(0.6)).cloned().collect();
                let own = if own.is_empty() { partitions.clone() } else { own };
                Writer::new(id, idempotent, acks, own, random.random())
            })
            .collect();
        let committed = &TOPICS[COMMITTED_TOPIC];
        let committers = (0..GROUPS)
            .map(|group| {
                let group = format!("group-{group}");
                Committer::new(group, committed.name.into(), committed.partitions, random.random())
            })
            .collect();
        Load {
            ledger,
            writers,
            committers,
            creator: Some(TopicCreator::new(WRITERS.len() as u32 + 1, random.random())),
            reader: Reader::new(partitions, random.random()),
            churn: None,
        }
    }

    /// Creates clients for a cluster: one writer per partition, which stays connected to the leader. All use acks=all,
    /// because other writes may be lost in a failover.
    pub fn for_cluster(seed: u64, ledger: Arc<Ledger>) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let writers = (partitions().into_iter().zip(1..))
            .map(|(partition, id)| Writer::new(id, id % 3 != 0, Acks::All, vec![partition], random.random()))
            .collect();
        Load {
            writers,
            ..Load::new(random.random(), ledger)
        }
    }

    /// Disables topic creation during the run.
    pub fn without_creator(mut self) -> Self {
        self.creator = None;
        self
    }

    /// Adds a client that creates and deletes topics. Its expected state is known after a kill, but not for a power cut
    /// at an earlier point.
    pub fn with_churn(mut self, seed: u64) -> Self {
        self.churn = Some(Churn::new(seed));
        self
    }

    /// Creates the initial topics.
    pub fn create_topics(&self, address: SocketAddr) -> Result<(), ClientError> {
        let mut broker = Connection::open(address)?;
        for topic in &TOPICS {
            let name = topic.name.into();
            self.ledger.create_topic(&name, topic.partitions);
            let id = broker.create_topic(topic)?;
            self.ledger.topic_created(&name, id);
        }
        Ok(())
    }

    /// Runs all clients for `duration`, then calls `end` to stop the broker. Returns the clients' unexpected errors.
    pub fn run(&mut self, address: SocketAddr, duration: Duration, end: impl FnOnce()) -> Vec<String> {
        self.run_against(Target::Broker(address), || std::thread::sleep(duration), end)
    }

    /// Like [`Load::run`], but runs until `scenario` returns.
    pub fn run_during(&mut self, address: SocketAddr, scenario: impl FnOnce(), end: impl FnOnce()) -> Vec<String> {
        self.run_against(Target::Broker(address), scenario, end)
    }

    /// Runs all clients against a cluster until `scenario` returns. Returns the errors that failovers do not explain.
    pub fn run_in_cluster(&mut self, addresses: Addresses, scenario: impl FnOnce()) -> Vec<String> {
        self.run_against(Target::Cluster(addresses), scenario, || ())
    }

    fn run_against(&mut self, target: Target, scenario: impl FnOnce(), end: impl FnOnce()) -> Vec<String> {
        let run = Run {
            target,
            ledger: self.ledger.clone(),
            stopping: AtomicBool::new(false),
            errors: Mutex::default(),
        };
        std::thread::scope(|scope| {
            let run = &run;
            for writer in &mut self.writers {
                scope.spawn(move || run.run_client(RETRY_BACKOFF, |run| writer.run(run)));
            }
            for committer in &mut self.committers {
                scope.spawn(move || run.run_client(RETRY_BACKOFF, |run| committer.run(run)));
            }
            if let Some(creator) = &mut self.creator {
                scope.spawn(move || run.run_client(CREATOR_BACKOFF, |run| creator.run(run)));
            }
            scope.spawn(|| run.run_client(RETRY_BACKOFF, |run| self.reader.run(run)));
            if let Some(churn) = &mut self.churn {
                scope.spawn(move || churn.run(run));
            }
            // Stop the clients even if the scenario panics.
            let done = catch_unwind(AssertUnwindSafe(scenario));
            run.stopping.store(true, Ordering::Release);
            end();
            done.unwrap_or_else(|panic| resume_unwind(panic));
        });
        run.errors.into_inner()
    }
}

/// Whether an offline broker or a leader change explains the error.
fn is_failover_error(problem: &ClientError) -> bool {
    const INVALID_REPLICATION_FACTOR: i16 = 38;
    let too_few = matches!(
        problem,
        ClientError::Refused {
            code: INVALID_REPLICATION_FACTOR,
            ..
        }
    );
    too_few || problem.is_indeterminate() || problem.is_retriable()
}

fn partitions() -> Vec<PartitionId> {
    (TOPICS.iter())
        .flat_map(|topic| {
            (0..topic.partitions).map(|index| PartitionId {
                topic: topic.name.into(),
                index,
            })
        })
        .collect()
}

/// The current Unix time, for record timestamps.
pub fn now_ms() -> i64 {
    let since = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
