//! The state of a view as operators see it: the JSON of `GET /views/NAME`, `weir view describe` and the console.

use serde::{Deserialize, Serialize};

use crate::{AwaitedSchema, Checkpoint, Definition, Skip};

/// The state of a view or one of its partitions, in order of severity. A view has the most severe state of its
/// partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ViewState {
    /// The view is following its source.
    Running,
    /// The view has not yet read everything that the source had when the view was created.
    Building,
    /// The view temporarily cannot make progress, and is retrying.
    Paused,
    /// A partition's leader cannot be reached.
    Unavailable,
    /// The view needs operator action to continue.
    Stopped,
}

/// What a replica reports about a view partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The id of the reporting broker.
    pub broker: i32,
    /// The last committed checkpoint.
    pub checkpoint: Option<Checkpoint>,
    /// The reason, if the partition is stopped.
    pub stopped: Option<String>,
    /// The reason, if the partition is paused.
    pub paused: Option<String>,
}

/// A view's definition and status, combined over all partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Description {
    pub name: String,
    /// The source topic.
    pub source: String,
    pub state: ViewState,
    /// Why the view is paused, unavailable or stopped.
    pub reason: Option<String>,
    /// The lag of the slowest partition, in committed source offsets. `None` if a leader is unreachable.
    pub lag_offsets: Option<i64>,
    /// The longest time since a lagging partition was last caught up; 0 without lag.
    pub lag_seconds: Option<i64>,
    /// The number of invalid source records skipped.
    pub skipped: u64,
    /// The number of source records dropped because their window had expired.
    pub late: u64,
    /// The number of Debezium placeholders that had no earlier value to fill in.
    pub unfilled: u64,
    /// The latest invalid records of each view partition.
    pub recent_skips: Vec<Skip>,
    /// The records at which the view waits for a schema.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_schemas: Vec<AwaitedSchema>,
    /// The last stable offset of each source partition, if all their leaders can be reached.
    pub source_ends: Option<Vec<i64>>,
    pub definition: Definition,
    pub partitions: Vec<PartitionDescription>,
}

/// The status of one view partition. See [`Description`] for the fields.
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
    pub const ALL: [Self; 5] = [
        Self::Running,
        Self::Building,
        Self::Paused,
        Self::Unavailable,
        Self::Stopped,
    ];

    /// The state's name in JSON.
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
        self.checkpoint.as_ref().is_some_and(|last| last.is_built)
    }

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
        let since_ms = self.checkpoint.as_ref().map_or(now_ms, |last| match last.caught_up_ms {
            0 => last.started_ms,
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
        let worst = partitions.iter().rev().max_by_key(|p| p.state);
        let largest = |field: fn(&PartitionDescription) -> Option<i64>| {
            partitions.iter().try_fold(0, |largest, p| Some(field(p)?.max(largest)))
        };
        let checkpoints = || statuses.iter().flatten().filter_map(|p| p.checkpoint.as_ref());
        let mut recent_skips: Vec<_> = checkpoints().flat_map(|p| p.recent_skips.clone()).collect();
        recent_skips.sort_by_key(|p| (p.partition, p.offset));
        let mut awaited_schemas: Vec<_> = checkpoints().flat_map(|p| p.awaited_schemas.clone()).collect();
        awaited_schemas.sort_by_key(|p| (p.partition, p.offset));
        awaited_schemas.dedup();
        Description {
            awaited_schemas,
            name: name.to_owned(),
            source: definition.source.clone(),
            state: worst.map_or(ViewState::Unavailable, |p| p.state),
            reason: worst.and_then(|p| p.reason.clone()),
            lag_offsets: largest(|p| p.lag_offsets),
            lag_seconds: largest(|p| p.lag_seconds),
            skipped: checkpoints().map(|p| p.skipped).sum(),
            late: checkpoints().map(|p| p.late).sum(),
            unfilled: checkpoints().map(|p| p.unfilled).sum(),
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
        let checkpoint = status.and_then(|p| p.checkpoint.as_ref());
        let next = |partition| checkpoint.map_or(0, |p| p.next_offset(partition));
        let lag = |ends: &[(i32, i64)]| ends.iter().map(|(p, end)| (end - next(*p)).max(0)).sum::<i64>();
        let lag_offsets = status.and(source_ends).map(lag);
        PartitionDescription {
            partition,
            leader: status.map(|p| p.broker),
            state: status.map_or(ViewState::Unavailable, PartitionStatus::state),
            reason: match report {
                Ok(status) => status.stopped.clone().or_else(|| status.paused.clone()),
                Err(reason) => Some(reason.clone()),
            },
            lag_offsets,
            lag_seconds: status.map(|p| {
                if lag_offsets == Some(0) {
                    0
                } else {
                    p.seconds_behind(now_ms)
                }
            }),
            source_offsets: (0..checkpoint.map_or(0, |p| p.positions.len() as i32))
                .map(next)
                .collect(),
        }
    }
}
