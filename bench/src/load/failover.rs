//! Measures the time from killing a leader until every partition accepts a record again.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use storage::compression::Codec;

use super::Problem;
use super::admin::{ADMIN_TIMEOUT, Admin};
use super::basic::Target;
use super::layout::Layout;
use super::produce::{Batch, Produce};
use super::workload::Workload;

const ACKS_ALL: i16 = -1;
/// Requests in flight when the leader is killed, so that its followers' logs may differ.
const IN_FLIGHT: i32 = 5;
/// A SYN sent while a listener closes can go unanswered, and is retransmitted only after a second. Kafka's clients connect without
/// blocking and refresh their metadata meanwhile, so that wait is not part of the outage.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// Options of `failover`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: Target,
    /// Broker ID and process ID; repeat for each broker. The leader of partition 0 is killed
    #[arg(long, value_name = "ID=PID", value_parser = parse_broker_pid, required = true)]
    broker: Vec<(i32, Pid)>,
    /// Milliseconds between retries; the default matches `retry.backoff.ms` in Kafka's clients
    #[arg(long, default_value_t = 100)]
    backoff_ms: u64,
}

fn parse_broker_pid(text: &str) -> Result<(i32, Pid), String> {
    let read = text.split_once('=').and_then(|(id, pid)| {
        // Zero and negative pids would signal whole process groups.
        let pid = pid.parse().ok().filter(|pid| *pid > 0)?;
        Some((id.parse().ok()?, Pid::from_raw(pid)?))
    });
    read.ok_or_else(|| "expected BROKER_ID=PID".to_owned())
}

/// The id of the killed broker and the length of the outage.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    killed: i32,
    outage_ms: f64,
}

impl Options {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let Target {
            server,
            topic,
            partitions,
        } = &self.target;
        let mut admin = Admin::connect(server)?;
        Layout::await_in_sync(&mut admin, topic, *partitions)?;
        self.produce_to_all(&mut admin)?;

        let layout = Layout::await_in_sync(&mut admin, topic, *partitions)?;
        let killed = layout.partitions[&0].leader;
        let named = self.broker.iter().find(|(id, _)| *id == killed);
        let (_, pid) = named.ok_or(Problem::Unexpected("no --broker names the leader's process"))?;
        let other = layout.brokers.iter().find(|(id, _)| **id != killed);
        let (_, other) = other.ok_or(Problem::Unexpected("there is no other broker"))?;
        let (mut survivor, mut leader) = (Admin::connect(other)?, Admin::connect(layout.leader_of(0)?)?);
        let mut producer = self.producer(0)?;
        leader.api_versions()?;
        for correlation in 0..IN_FLIGHT {
            leader.send(&producer.next_request(correlation, Instant::now()))?;
        }

        let began = Instant::now();
        kill_process(*pid, Signal::KILL)?;
        // Wait for the disconnect, as a client would. Responses from the old leader do not count.
        while leader.receive().is_ok() {}
        self.produce_to_all(&mut survivor)?;
        let outage_ms = began.elapsed().as_secs_f64() * 1e3;
        Ok(Report { killed, outage_ms })
    }

    /// Refreshes metadata and retries until every partition has accepted a record.
    fn produce_to_all(&self, admin: &mut Admin) -> Result<(), Problem> {
        let began = Instant::now();
        let mut left: Vec<i32> = (0..self.target.partitions).collect();
        while began.elapsed() < ADMIN_TIMEOUT {
            let layout = Layout::fetch(admin, &self.target.topic)?;
            left.retain(|partition| !matches!(self.produce(&layout, *partition), Ok(0)));
            if left.is_empty() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(self.backoff_ms));
        }
        Err(Problem::Unexpected("a partition accepts no writes"))
    }

    /// Produces one record and returns the error code.
    fn produce(&self, layout: &Layout, partition: i32) -> Result<i16, Problem> {
        let mut leader = Admin::connect_within(layout.leader_of(partition)?, CONNECT_TIMEOUT)?;
        let mut producer = self.producer(partition)?;
        let now = Instant::now();
        leader.send(&producer.next_request(0, now))?;
        producer.on_bytes(&leader.receive()?);
        Ok(producer.on_response(now, now, None)?.error)
    }

    fn producer(&self, partition: i32) -> Result<Produce, Problem> {
        let batch = Batch::new(100, 0, Codec::None)?;
        Produce::new(&self.target.topic, [partition].into(), batch, ACKS_ALL, (0, 1))
    }
}
