//! The state of a view as operators see it: the JSON of `GET /views/NAME`, `weir view describe` and the console.

use serde::{Deserialize, Serialize};

use crate::{Checkpoint, Definition, Skip};

/// The state of a view or of one partition. A view has the greatest state of its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ViewState {
    /// It follows its source.
    Running,
    /// It has not yet read everything that the source had when the view was created.
    Building,
    /// It cannot make progress at the moment, and retries.
    Paused,
    /// A partition's leader cannot be reached.
    Unavailable,
    /// It needs an operator.
    Stopped,
}

/// What a replica reports about a view partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The broker that reports.
    pub broker: i32,
    /// The last committed checkpoint.
    pub checkpoint: Option<Checkpoint>,
    /// Why it is stopped.
    pub stopped: Option<String>,
    /// Why it is paused.
    pub paused: Option<String>,
}

/// A view.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Description {
    /// Its name.
    pub name: String,
    /// The source topic.
    pub source: String,
    /// Its state.
    pub state: ViewState,
    /// Why it is paused, unavailable or stopped.
    pub reason: Option<String>,
    /// Committed source offsets that its slowest partition has not read. `None` if a leader cannot be reached.
    pub lag_offsets: Option<i64>,
    /// The time since that partition was last caught up; 0 without lag.
    pub lag_seconds: Option<i64>,
    /// Invalid source records.
    pub skipped: u64,
    /// Source records whose window had expired.
    pub late: u64,
    /// Debezium placeholders for which there was no earlier value.
    pub unfilled: u64,
    /// The latest invalid records of each view partition.
    pub recent_skips: Vec<Skip>,
    /// The last stable offset of each source partition, if all their leaders can be reached.
    pub source_ends: Option<Vec<i64>>,
    /// Its definition.
    pub definition: Definition,
    /// Its partitions.
    pub partitions: Vec<PartitionDescription>,
}

/// One partition of a view. The fields mean what those of [`Description`] mean.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PartitionDescription {
    pub partition: i32,
    pub leader: Option<i32>,
    pub state: ViewState,
    pub reason: Option<String>,
    pub lag_offsets: Option<i64>,
    pub lag_seconds: Option<i64>,
    /// The next offset to read in each source partition.
    pub source_offsets: Vec<i64>,
}

impl ViewState {
    /// All states.
    pub const ALL: [Self; 5] = [
        Self::Running,
        Self::Building,
        Self::Paused,
        Self::Unavailable,
        Self::Stopped,
    ];

    /// Its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Building => "building",
            Self::Paused => "paused",
            Self::Unavailable => "unavailable",
            Self::Stopped => "stopped",
        }
    }
}

impl PartitionStatus {
    /// Whether the partition has finished building.
    pub fn is_built(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|it| it.is_built)
    }

    /// The partition's state.
    pub fn state(&self) -> ViewState {
        match (&self.stopped, &self.paused) {
            (Some(_), _) => ViewState::Stopped,
            (None, Some(_)) => ViewState::Paused,
            (None, None) if self.is_built() => ViewState::Running,
            (None, None) => ViewState::Building,
        }
    }

    /// The time since the partition was last caught up.
    pub fn seconds_behind(&self, now_ms: i64) -> i64 {
        let since_ms = self.checkpoint.as_ref().map_or(now_ms, |it| match it.caught_up_ms {
            0 => it.started_ms,
            caught_up_ms => caught_up_ms,
        });
        (now_ms - since_ms).max(0) / 1000
    }
}

impl Description {
    /// Combines the reports of all partitions' leaders. `source_ends` are the source's last stable offsets, if all are known.
    pub fn new(
        name: &str,
        definition: &Definition,
        statuses: &[Result<PartitionStatus, String>],
        source_ends: Option<&[(i32, i64)]>,
        now_ms: i64,
    ) -> Self {
        let describe = |(partition, status)| PartitionDescription::new(partition, status, source_ends, now_ms);
        let partitions: Vec<_> = (0..).zip(statuses).map(describe).collect();
        let worst = partitions.iter().rev().max_by_key(|it| it.state);
        let largest = |of: fn(&PartitionDescription) -> Option<i64>| {
            partitions.iter().try_fold(0, |largest, it| Some(of(it)?.max(largest)))
        };
        let checkpoints = || statuses.iter().flatten().filter_map(|it| it.checkpoint.as_ref());
        let mut recent_skips: Vec<_> = checkpoints().flat_map(|it| it.recent_skips.clone()).collect();
        recent_skips.sort_by_key(|it| (it.partition, it.offset));
        Description {
            name: name.to_owned(),
            source: definition.source.clone(),
            state: worst.map_or(ViewState::Unavailable, |it| it.state),
            reason: worst.and_then(|it| it.reason.clone()),
            lag_offsets: largest(|it| it.lag_offsets),
            lag_seconds: largest(|it| it.lag_seconds),
            skipped: checkpoints().map(|it| it.skipped).sum(),
            late: checkpoints().map(|it| it.late).sum(),
            unfilled: checkpoints().map(|it| it.unfilled).sum(),
            recent_skips,
            source_ends: source_ends.map(|ends| ends.iter().map(|(_, end)| *end).collect()),
            definition: definition.clone(),
            partitions,
        }
    }
}

impl PartitionDescription {
    fn new(
        partition: i32,
        report: &Result<PartitionStatus, String>,
        source_ends: Option<&[(i32, i64)]>,
        now_ms: i64,
    ) -> Self {
        let status = report.as_ref().ok();
        let checkpoint = status.and_then(|it| it.checkpoint.as_ref());
        let next = |partition| checkpoint.map_or(0, |it| it.next_offset(partition));
        let lag = |ends: &[(i32, i64)]| ends.iter().map(|(it, end)| (end - next(*it)).max(0)).sum::<i64>();
        let lag_offsets = status.and(source_ends).map(lag);
        PartitionDescription {
            partition,
            leader: status.map(|it| it.broker),
            state: status.map_or(ViewState::Unavailable, PartitionStatus::state),
            reason: match report {
                Ok(status) => status.stopped.clone().or_else(|| status.paused.clone()),
                Err(reason) => Some(reason.clone()),
            },
            lag_offsets,
            lag_seconds: status.map(|it| {
                if lag_offsets == Some(0) {
                    0
                } else {
                    it.seconds_behind(now_ms)
                }
            }),
            source_offsets: (0..checkpoint.map_or(0, |it| it.positions.len() as i32))
                .map(next)
                .collect(),
        }
    }
}
