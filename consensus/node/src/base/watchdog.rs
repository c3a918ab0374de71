//! Detects work that is pending and does not advance, whatever the cause. Pure.
//!
//! The caller regularly lists all pending work with its position. The code that does the work reports nothing, so a task that hangs,
//! or never starts, is noticed too.

use std::collections::BTreeMap;

/// A kind of work.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Work {
    /// The `kind` of the health finding.
    pub kind: &'static str,
    /// The symptom to report if the work stalls.
    pub symptom: &'static str,
    /// What the operator should do.
    pub advice: &'static str,
}

/// Identifies a piece of work on one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub work: &'static Work,
    /// The cluster link that it belongs to, whose name replaces `LINK` in the work's texts.
    pub link: Option<String>,
    pub topic: Option<String>,
    pub partition: Option<i32>,
}

/// A task that has something to do at the time of a sample.
#[derive(Debug, Clone)]
pub struct Pending {
    pub task: Task,
    /// Changes when the task advances.
    position: i64,
    delay_ms: u64,
    worker: u64,
    is_failing: bool,
}

/// A task that has not advanced.
#[derive(Debug, Clone)]
pub struct Stall {
    pub task: Task,
    /// Whether the timeout has passed. Before that, only failing tasks are reported.
    pub is_overdue: bool,
}

/// Detects stalled tasks. Keeps each pending task's last sample, and how long the task has not advanced.
#[derive(Debug, Default)]
pub struct Watchdog {
    waiting: BTreeMap<Task, (Pending, u64)>,
}

impl Work {
    /// Creates a pending task of this kind at `position`.
    pub fn at(&'static self, position: i64) -> Pending {
        Pending {
            task: Task {
                work: self,
                link: None,
                topic: None,
                partition: None,
            },
            position,
            delay_ms: 0,
            worker: 0,
            is_failing: false,
        }
    }
}

impl Pending {
    /// Associates the task with a partition.
    pub fn of(mut self, topic: &str, partition: i32) -> Self {
        (self.task.topic, self.task.partition) = (Some(topic.to_owned()), Some(partition));
        self
    }

    /// Extends the task's timeout by an expected delay, such as the interval of a periodic check.
    pub fn after(self, delay_ms: u64) -> Self {
        Pending {
            delay_ms: self.delay_ms.saturating_add(delay_ms),
            ..self
        }
    }

    /// Marks the task as queued for a worker whose `activity` changes while it is busy. The task stalls only if that
    /// worker is mostly idle.
    pub fn queued(self, activity: u64) -> Self {
        Pending {
            worker: activity,
            ..self
        }
    }

    /// Records that the task's last attempt failed.
    pub fn failing(self) -> Self {
        Pending {
            is_failing: true,
            ..self
        }
    }
}

impl Watchdog {
    /// Takes all work that is pending, `elapsed_ms` after the last sample, and returns the stalls, sorted by task.
    pub fn observe(&mut self, sample: Vec<Pending>, elapsed_ms: u64, timeout_ms: u64) -> Vec<Stall> {
        let before = std::mem::take(&mut self.waiting);
        for now in sample {
            let waited_ms = match before.get(&now.task) {
                None => 0,
                Some((last, _)) if (last.position, last.delay_ms) != (now.position, now.delay_ms) => 0,
                Some((last, waited_ms)) if last.worker != now.worker => waited_ms.saturating_sub(elapsed_ms),
                Some((_, waited_ms)) => waited_ms + elapsed_ms,
            };
            self.waiting.insert(now.task.clone(), (now, waited_ms));
        }
        let stalls = self.waiting.values().filter_map(|(pending, waited_ms)| {
            let late_ms = waited_ms.saturating_sub(pending.delay_ms);
            let is_overdue = late_ms >= timeout_ms;
            (is_overdue || (pending.is_failing && late_ms > 0)).then(|| Stall {
                task: pending.task.clone(),
                is_overdue,
            })
        });
        stalls.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORK: Work = Work {
        kind: "work",
        symptom: "",
        advice: "",
    };

    /// One character for each sample: nothing, a warning, or overdue.
    fn verdicts(sample: impl Fn(i64) -> Option<Pending>) -> String {
        let mut watchdog = Watchdog::default();
        let verdict = |tick| match watchdog.observe(Vec::from_iter(sample(tick)), 1, 3).first() {
            None => '.',
            Some(stall) if stall.is_overdue => 'X',
            Some(_) => 'w',
        };
        (0..10).map(verdict).collect()
    }

    #[test]
    fn task_stalls_only_if_continuously_pending_without_progress() {
        assert_eq!(verdicts(|tick| Some(WORK.at(tick / 3))), "..........");
        assert_eq!(verdicts(|tick| Some(WORK.at(tick / 5))), "...XX...XX");
        assert_eq!(verdicts(|tick| (tick != 4).then(|| WORK.at(0))), "...X....XX");
        assert_eq!(verdicts(|_| Some(WORK.at(0).after(4))), ".......XXX");
        assert_eq!(verdicts(|_| Some(WORK.at(0).failing())), ".wwXXXXXXX");
    }

    #[test]
    fn queued_task_stalls_only_if_worker_is_mostly_idle() {
        assert_eq!(verdicts(|tick| Some(WORK.at(0).queued(tick as u64 / 2))), "..........");
        assert_eq!(verdicts(|tick| Some(WORK.at(0).queued(tick as u64 / 5))), "...XXXXXXX");
    }
}
