//! Load: writers, committers, a creator of topics and a reader, each on a thread, until the broker is gone.
//!
//! Whatever an answer says is an acknowledgement or a failure: a broker that said that it is ready has no reason to refuse
//! anything, and none to close a connection before it is killed. In a cluster, where leaders change and brokers come and go, a
//! client that is refused for now goes to another broker.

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
use background::{Committer, Creator, Reader};
use churn::Churn;
use writer::Writer;

/// Topics that are there from the start. Segments are as small as Kafka allows, and roll by time too.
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
/// Of them, the one for which groups commit.
const COMMITTED_TOPIC: usize = 1;
/// Idempotent or not, and acks.
const WRITERS: [(bool, Acks); 6] = [
    (true, Acks::All),
    (true, Acks::All),
    (true, Acks::Leader),
    (false, Acks::All),
    (false, Acks::All),
    (false, Acks::Leader),
];
const GROUPS: usize = 3;
/// What is told of the problems that a run meets.
const MAX_FINDINGS: usize = 50;

/// Before a client goes to another broker; the creator of topics makes one at each.
const RETRY: Duration = Duration::from_millis(10);
const CREATOR_RETRY: Duration = Duration::from_millis(400);

/// Who serves a run.
#[derive(Debug)]
enum Target {
    Broker(SocketAddr),
    Cluster(Addresses),
}

/// What the threads of a run share.
#[derive(Debug)]
pub struct Run {
    target: Target,
    /// What was sent and answered.
    pub ledger: Arc<Ledger>,
    /// Set before the broker is killed: from then on connections may break.
    over: AtomicBool,
    findings: Mutex<Vec<String>>,
}

impl Run {
    fn is_in_cluster(&self) -> bool {
        matches!(self.target, Target::Cluster(_))
    }

    /// Runs a client; in a cluster again and again.
    fn keep_up(&self, pause: Duration, mut client: impl FnMut(&Run)) {
        client(self);
        while self.is_in_cluster() && !self.is_over() {
            std::thread::sleep(pause);
            client(self);
        }
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }

    fn find(&self, who: &str, problem: &str) {
        let mut findings = self.findings.lock();
        if findings.len() < MAX_FINDINGS {
            findings.push(format!("{who}: {problem}"));
        }
    }

    /// Connects; nothing if the broker was killed before.
    fn connect(&self, who: &str) -> Option<Connection> {
        let address = match &self.target {
            Target::Broker(address) => *address,
            Target::Cluster(addresses) => *addresses.lock().values().choose(&mut rand::rng())?,
        };
        self.ok(who, Connection::open(address))
    }

    /// The answer; nothing if there is none because the broker was killed, or if it is a finding.
    fn ok<T>(&self, who: &str, result: Result<T, ClientError>) -> Option<T> {
        match result {
            Ok(_) if self.is_in_cluster() && self.is_over() => None,
            Ok(answer) => Some(answer),
            Err(problem) if self.is_in_cluster() && comes_of_absence(&problem) => None,
            Err(problem) => {
                // The kernel may tell of the end before the killer's thread goes on; it set the flag before.
                if !(self.is_over() && problem.is_unknown()) {
                    self.find(who, &problem.to_string());
                }
                None
            }
        }
    }
}

/// The clients of a campaign. They outlive the broker: writers remember what was not answered.
#[derive(Debug)]
pub struct Load {
    ledger: Arc<Ledger>,
    writers: Vec<Writer>,
    committers: Vec<Committer>,
    creator: Option<Creator>,
    reader: Reader,
    /// Knows no moments: only for brokers that are killed.
    churn: Option<Churn>,
}

impl Load {
    /// Clients that have done nothing yet; `seed` decides what they will do.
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
            creator: Some(Creator::new(WRITERS.len() as u32 + 1, random.random())),
            reader: Reader::new(partitions, random.random()),
            churn: None,
        }
    }

    /// Clients for a cluster: each partition has a writer of its own, which stays with its leader. All wait for acks=all, since
    /// the next leader may lack anything else.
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

    /// Without topics that are made meanwhile.
    pub fn without_creator(mut self) -> Self {
        self.creator = None;
        self
    }

    /// With topics that come and go. What of them must be there is known after a kill, not after a cut of the power at a
    /// moment before.
    pub fn with_churn(mut self, seed: u64) -> Self {
        self.churn = Some(Churn::new(seed));
        self
    }

    /// Creates the topics to which everything is written.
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

    /// Runs all clients for a while; then `end` ends the broker, and they end too. Returns what they met that no end of a
    /// broker explains.
    pub fn run(&mut self, address: SocketAddr, lasting: Duration, end: impl FnOnce()) -> Vec<String> {
        self.run_at(Target::Broker(address), || std::thread::sleep(lasting), end)
    }

    /// The same, for as long as `meanwhile` takes.
    pub fn run_during(&mut self, address: SocketAddr, meanwhile: impl FnOnce(), end: impl FnOnce()) -> Vec<String> {
        self.run_at(Target::Broker(address), meanwhile, end)
    }

    /// Runs all clients while something is done to a cluster. Returns what they met that no change of leaders explains.
    pub fn run_in_cluster(&mut self, addresses: Addresses, meanwhile: impl FnOnce()) -> Vec<String> {
        self.run_at(Target::Cluster(addresses), meanwhile, || ())
    }

    fn run_at(&mut self, target: Target, meanwhile: impl FnOnce(), end: impl FnOnce()) -> Vec<String> {
        let run = Run {
            target,
            ledger: self.ledger.clone(),
            over: AtomicBool::new(false),
            findings: Mutex::default(),
        };
        std::thread::scope(|scope| {
            let run = &run;
            for writer in &mut self.writers {
                scope.spawn(move || run.keep_up(RETRY, |run| writer.run(run)));
            }
            for committer in &mut self.committers {
                scope.spawn(move || run.keep_up(RETRY, |run| committer.run(run)));
            }
            if let Some(creator) = &mut self.creator {
                scope.spawn(move || run.keep_up(CREATOR_RETRY, |run| creator.run(run)));
            }
            scope.spawn(|| run.keep_up(RETRY, |run| self.reader.run(run)));
            if let Some(churn) = &mut self.churn {
                scope.spawn(move || churn.run(run));
            }
            // The clients have to end after a panic, too.
            let done = catch_unwind(AssertUnwindSafe(meanwhile));
            run.over.store(true, Ordering::Release);
            end();
            done.unwrap_or_else(|panic| resume_unwind(panic));
        });
        run.findings.into_inner()
    }
}

/// Whether a broker that is away, or a lead that has moved, explains it.
fn comes_of_absence(problem: &ClientError) -> bool {
    const INVALID_REPLICATION_FACTOR: i16 = 38;
    let too_few = matches!(
        problem,
        ClientError::Refused {
            code: INVALID_REPLICATION_FACTOR,
            ..
        }
    );
    too_few || problem.is_unknown() || problem.is_retriable()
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

/// The timestamp of a record that is written now.
pub fn now_ms() -> i64 {
    let since = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
