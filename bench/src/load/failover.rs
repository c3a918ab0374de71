//! From the death of a leader until each partition has taken a record again.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use storage::compression::Codec;

use super::Problem;
use super::admin::{Admin, PATIENCE};
use super::dialogue::Dialogue;
use super::layout::Layout;
use super::produce::{Batch, Produce};
use super::steady::Target;

const ALL: i16 = -1;
/// Requests that are on their way to the leader when it is killed, so that its followers need not have the same.
const IN_FLIGHT: i32 = 5;

/// Of a failover.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: Target,
    /// A broker's id and its process, once for each; the one that leads partition 0 is killed
    #[arg(long, value_name = "ID=PID", value_parser = process, required = true)]
    broker: Vec<(i32, Pid)>,
    /// Milliseconds between two tries; the default is that of `retry.backoff.ms` in Kafka's clients
    #[arg(long, default_value_t = 100)]
    backoff_ms: u64,
}

fn process(text: &str) -> Result<(i32, Pid), String> {
    let read = text.split_once('=').and_then(|(id, pid)| {
        // Other numbers name whole groups of processes.
        let pid = pid.parse().ok().filter(|pid| *pid > 0)?;
        Some((id.parse().ok()?, Pid::from_raw(pid)?))
    });
    read.ok_or_else(|| "it is not a broker's id, '=', and the id of a process".to_owned())
}

/// Who was killed, and how long it took.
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
        Layout::once_whole(&mut admin, topic, *partitions)?;
        self.produce_to_all(&mut admin)?;

        let layout = Layout::once_whole(&mut admin, topic, *partitions)?;
        let killed = layout.partitions[&0].leader;
        let named = self.broker.iter().find(|(id, _)| *id == killed);
        let (_, pid) = named.ok_or(Problem::Unexpected("no --broker names the leader's process"))?;
        let other = layout.brokers.iter().find(|(id, _)| **id != killed);
        let (_, other) = other.ok_or(Problem::Unexpected("there is no other broker"))?;
        let (mut survivor, mut leader) = (Admin::connect(other)?, Admin::connect(layout.leader_of(0)?)?);
        let mut dialogue = self.dialogue(0)?;
        leader.api_versions()?;
        for correlation in 0..IN_FLIGHT {
            leader.send(&dialogue.ask(correlation, Instant::now()))?;
        }

        let began = Instant::now();
        kill_process(*pid, Signal::KILL)?;
        // As a client learns of it. No answer of the old leader counts.
        while leader.receive().is_ok() {}
        self.produce_to_all(&mut survivor)?;
        let outage_ms = began.elapsed().as_secs_f64() * 1e3;
        Ok(Report { killed, outage_ms })
    }

    /// Asks who leads and sends a record there, until each partition has taken one.
    fn produce_to_all(&self, admin: &mut Admin) -> Result<(), Problem> {
        let began = Instant::now();
        let mut left: Vec<i32> = (0..self.target.partitions).collect();
        while began.elapsed() < PATIENCE {
            let layout = Layout::ask(admin, &self.target.topic)?;
            left.retain(|partition| !matches!(self.produce(&layout, *partition), Ok(0)));
            if left.is_empty() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(self.backoff_ms));
        }
        Err(Problem::Unexpected("a partition takes no records"))
    }

    /// The error code of the answer.
    fn produce(&self, layout: &Layout, partition: i32) -> Result<i16, Problem> {
        let (mut leader, mut dialogue) = (Admin::connect(layout.leader_of(partition)?)?, self.dialogue(partition)?);
        let now = Instant::now();
        leader.send(&dialogue.ask(0, now))?;
        dialogue.hear(&leader.receive()?);
        Ok(dialogue.heard(now, now, None)?.error)
    }

    fn dialogue(&self, partition: i32) -> Result<Produce, Problem> {
        let batch = Batch::new(100, 0, Codec::None)?;
        Produce::new(&self.target.topic, [partition].into(), batch, ALL, (0, 1))
    }
}
