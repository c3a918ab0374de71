//! Measures the time from spawning a broker to its first responses.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rand::{RngExt, SeedableRng};
use serde::Serialize;
use storage::compression::Codec;

use super::Problem;
use super::admin::Admin;
use super::basic::Target;
use super::produce::{Batch, Produce};
use super::workload::Workload;

const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_micros(500);
const ACKS_ALL: i16 = -1;

/// Options of `start`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: Target,
    /// Number of partitions that must respond
    #[arg(long, default_value_t = 100)]
    pick: usize,
    /// Random seed for choosing those partitions
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Create the topic first, as part of the measured time
    #[arg(long)]
    create: bool,
    /// Signal that stops the broker
    #[arg(long, value_enum, default_value = "term")]
    signal: Signal,
    /// Command that starts the broker
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// The signal that stops a broker.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Signal {
    /// Graceful shutdown
    Term,
    /// Immediate termination
    Kill,
}

/// Time until the first response and until the partitions accept records, and memory use at that point.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    first_ms: f64,
    ready_ms: f64,
    rss_anon: u64,
}

/// A broker process that is stopped on drop.
struct BrokerProcess {
    child: Child,
    signal: Signal,
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        let signal = match self.signal {
            Signal::Term => rustix::process::Signal::TERM,
            Signal::Kill => rustix::process::Signal::KILL,
        };
        let _ = rustix::process::kill_process(pid, signal);
        let _ = self.child.wait();
    }
}

impl Options {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let mut random = rand::rngs::StdRng::seed_from_u64(self.seed);
        let mut picked = BTreeSet::new();
        while picked.len() < self.pick.min(self.target.partitions as usize) {
            picked.insert(random.random_range(0..self.target.partitions));
        }
        let batch = Batch::new(100, 0, Codec::None)?;
        let (program, arguments) = self
            .command
            .split_first()
            .ok_or(Problem::Unexpected("missing command"))?;
        let began = Instant::now();
        let mut command = Command::new(program);
        let child = command
            .args(arguments)
            .stdout(Stdio::null())
            .stdin(Stdio::null())
            .spawn()?;
        let running = BrokerProcess {
            child,
            signal: self.signal,
        };
        let until = |what: &mut dyn FnMut() -> Result<(), Problem>| loop {
            match what() {
                Ok(()) => return Ok(()),
                Err(problem) if began.elapsed() > STARTUP_TIMEOUT => return Err(problem),
                Err(_) => std::thread::sleep(RETRY_INTERVAL),
            }
        };
        until(&mut || TcpStream::connect(&self.target.server).map(drop).map_err(Problem::from))?;
        let mut admin = Admin::connect(&self.target.server)?;
        until(&mut || admin.api_versions())?;
        let first_ms = began.elapsed().as_secs_f64() * 1e3;
        if self.create {
            admin.create_topic(&self.target.topic, self.target.partitions, 1, &[])?;
        }
        // Produce to all partitions at once, then retry the failed ones.
        let mut left: Vec<i32> = picked.into_iter().collect();
        while !left.is_empty() {
            left = self.produce(&mut admin, &left, &batch)?;
            if began.elapsed() > STARTUP_TIMEOUT {
                return Err(Problem::Unexpected("the partitions do not respond"));
            }
        }
        let ready_ms = began.elapsed().as_secs_f64() * 1e3;
        let rss_anon = crate::process::Process::new(running.child.id()).rss_anon()?;
        Ok(Report {
            first_ms,
            ready_ms,
            rss_anon,
        })
    }

    /// Pipelines one record to each partition. Returns the partitions that failed.
    fn produce(&self, admin: &mut Admin, partitions: &[i32], batch: &Batch) -> Result<Vec<i32>, Problem> {
        let producer =
            |partition| Produce::new(&self.target.topic, [partition].into(), batch.clone(), ACKS_ALL, (0, 1));
        for partition in partitions {
            admin.send(&producer(*partition)?.next_request(0, Instant::now()))?;
        }
        let mut refused = Vec::new();
        for partition in partitions {
            let mut producer = producer(*partition)?;
            producer.on_bytes(&admin.receive()?);
            if producer.on_response(Instant::now(), Instant::now(), None)?.error != 0 {
                refused.push(*partition);
            }
        }
        Ok(refused)
    }
}
