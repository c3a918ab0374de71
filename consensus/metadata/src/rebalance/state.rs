//! The current or last rebalance: one JSON entry of the controller state, `job` in the section `rebalance`.

use serde::{Deserialize, Serialize};

use super::moves;
use super::report::Command;
use crate::Decision;
use crate::decide::{Refusal, RefusalKind};
use crate::image::Image;
use crate::record::Record;

const SECTION: &str = "rebalance";
const KEY: &str = "job";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Job {
    /// The metadata offset at which the job started.
    pub id: i64,
    /// Whether the controller started the job, and no operator has taken it over since.
    pub automatic: bool,
    pub state: JobState,
    /// Overrides `weir.rebalance.bytes.per.second`.
    pub bytes_per_second: Option<u64>,
    /// The amount copied so far.
    pub moved: Amount,
    /// The total amount: copied, in progress and still planned.
    pub planned: Amount,
    /// The brokers that must return, or be declared dead, before the job balances the others.
    pub waiting_for: Vec<i32>,
    /// The number of partitions that could not be moved, or whose preferred leader did not take over.
    pub unfinished: u64,
}

/// Whether a rebalance is running, or how it ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// Moving replicas or leaders, or waiting for a broker.
    #[default]
    Running,
    /// The whole plan was executed.
    Done,
    /// It ended with [`Job::unfinished`] partitions.
    Incomplete,
    /// An operator cancelled it, or disabled continuous rebalancing.
    Cancelled,
}

/// A number of replicas, and their size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub replicas: u64,
    pub bytes: u64,
}

impl Amount {
    pub(super) fn plus(self, other: Amount) -> Amount {
        Amount {
            replicas: self.replicas + other.replicas,
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

impl Job {
    /// The running rebalance, or else the last one.
    pub fn of(image: &Image) -> Option<Job> {
        serde_json::from_str(image.state(SECTION, KEY)?).ok()
    }

    /// The running rebalance.
    pub fn running(image: &Image) -> Option<Job> {
        Job::of(image).filter(Job::is_running)
    }

    /// The job that a record stores, if it is such a record.
    pub fn stored_by(record: &Record) -> Option<Job> {
        match record {
            Record::Config(entry) if record.is_state() && entry.resource_name == SECTION && entry.name == KEY => {
                serde_json::from_str(entry.value.as_deref()?).ok()
            }
            _ => None,
        }
    }

    pub fn is_running(&self) -> bool {
        self.state == JobState::Running
    }

    pub(super) fn new(image: &Image, automatic: bool) -> Job {
        Job {
            id: image.offset() + 1,
            automatic,
            ..Job::default()
        }
    }

    /// The record that stores this job, unless it is unchanged.
    pub(super) fn record(&self, image: &Image) -> Option<Record> {
        let value = serde_json::to_string(self).expect("numbers and strings always serialize");
        (image.state(SECTION, KEY) != Some(&value)).then(|| Record::state(SECTION, KEY, Some(&value)))
    }
}

/// Returns the records for an operator's command. Repeating a command changes nothing while the job runs or stays
/// cancelled.
pub fn carry_out(image: &Image, command: &Command) -> Decision<Result<(), Refusal>> {
    let reject = |message: &str| Decision::without_records(Err(Refusal::new(RefusalKind::Request, message)));
    let records = match *command {
        Command::Start {
            bytes_per_second: Some(0),
        } => return reject("the throttle must be at least 1 byte per second"),
        Command::Start { bytes_per_second } => {
            let mut job = Job::running(image).unwrap_or_else(|| Job::new(image, false));
            job.automatic = false;
            job.bytes_per_second = bytes_per_second.or(job.bytes_per_second);
            Vec::from_iter(job.record(image))
        }
        Command::Cancel => cancel(image),
    };
    Decision::new(records, Ok(()))
}

/// Ends the running job, and reverts its moves in progress in the same batch.
pub(super) fn cancel(image: &Image) -> Vec<Record> {
    let Some(mut job) = Job::running(image) else {
        return Vec::new();
    };
    job.state = JobState::Cancelled;
    job.waiting_for.clear();
    let mut records = moves::revert(image, |_| true);
    records.extend(job.record(image));
    records
}
