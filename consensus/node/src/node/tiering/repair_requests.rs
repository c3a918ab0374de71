//! Handles the requests of `weir remote repair`. A partition's repair runs in its leader's task, so never concurrently
//! with a round.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use storage::journal::GroupId;
use tiered_storage::Lane;

use super::{TaskError, Tiering, not_configured};
use crate::metadata::remote_repair::{Options, Reply, Report, Request};
use crate::node::Node;

/// Each partition's latest repair, until its result is fetched. The key `None` is the repair of the store itself.
pub(super) type Repairs = BTreeMap<Option<GroupId>, Repair>;

pub(super) struct Repair {
    options: Options,
    /// The operator's acceptance of data loss is valid only in this leader epoch.
    epoch: i32,
    is_started: bool,
    outcome: Option<Reply>,
}

impl Node {
    /// Starts a repair, or reports on it. It does not wait for the store.
    pub fn repair_remote(&self, request: &Request) -> Reply {
        let Some(tiering) = self.tiering.get() else {
            return Reply::Failed(not_configured().to_string());
        };
        let (topic, index, options) = match request {
            Request::Store(options) => return tiering.request_store_repair(self, *options),
            Request::Partition(topic, index, options) => (topic, *index, Some(*options)),
            Request::Pointer(topic, index) => (topic, *index, None),
        };
        let partition = self.topics().partition(topic, index);
        let Some((epoch, partition)) = partition.and_then(|it| Some((it.established_epoch()?, it))) else {
            return Reply::NotLeader;
        };
        let is_tiered = partition.remote_rules().is_enabled || partition.remote_state().is_some();
        let Some(options) = options else {
            return match tiering.divergence_check_result(partition.id, epoch) {
                None if is_tiered => Reply::Running,
                Some(Err(difference)) => Reply::Failed(difference),
                _ => Reply::Pointer(partition.last_pointer().map(|it| it.encode())),
            };
        };
        if !is_tiered {
            return Reply::Failed("it is not tiered".to_owned());
        }
        let reply = tiering.poll_repair(Some(partition.id), epoch, options);
        if let Some(led) = tiering.leaderships.lock().get_mut(&partition.id) {
            led.due_ms = 0;
        }
        tiering.next_scan_ms.store(0, Ordering::Relaxed);
        reply
    }
}

impl Tiering {
    fn divergence_check_result(&self, group: GroupId, epoch: i32) -> Option<Result<(), String>> {
        let all = self.leaderships.lock();
        let led = all.get(&group).filter(|it| it.epoch == epoch)?;
        led.progress.lock().comparison.clone()
    }

    fn request_store_repair(self: &Arc<Self>, node: &Node, options: Options) -> Reply {
        let Some((epoch, node)) = node.hosted.metadata().established_epoch().zip(self.node.upgrade()) else {
            return Reply::NotLeader;
        };
        let reply = self.poll_repair(None, epoch, options);
        if let Some(options) = self.start_repair(None, epoch) {
            let this = self.clone();
            let task = async move { this.end_repair(None, epoch, this.repair_store(&node, options).await) };
            self.runtime.spawn(Lane::Background, Box::pin(task));
        }
        reply
    }

    fn poll_repair(&self, subject: Option<GroupId>, epoch: i32, options: Options) -> Reply {
        let mut all = self.repairs.lock();
        match all.get_mut(&subject).filter(|it| it.epoch == epoch) {
            Some(running) if running.outcome.is_none() => match running.options == options {
                true => Reply::Running,
                false => Reply::Failed("another repair is running: wait for it to end".to_owned()),
            },
            Some(ended) if ended.options == options => {
                all.remove(&subject).and_then(|it| it.outcome).expect("checked above")
            }
            _ => {
                let repair = Repair {
                    options,
                    epoch,
                    is_started: false,
                    outcome: None,
                };
                all.insert(subject, repair);
                Reply::Running
            }
        }
    }

    /// The repair that was requested of this leader, if it has not started yet.
    pub(super) fn start_repair(&self, subject: Option<GroupId>, epoch: i32) -> Option<Options> {
        let mut all = self.repairs.lock();
        let repair = all.get_mut(&subject).filter(|it| it.epoch == epoch && !it.is_started)?;
        repair.is_started = true;
        Some(repair.options)
    }

    pub(super) fn end_repair(&self, subject: Option<GroupId>, epoch: i32, outcome: Result<Report, TaskError>) {
        if let Some(repair) = self.repairs.lock().get_mut(&subject).filter(|it| it.epoch == epoch) {
            repair.outcome = Some(match outcome {
                Ok(report) => Reply::Ended(report),
                Err(TaskError::Deposed) => Reply::NotLeader,
                Err(error) => Reply::Failed(error.to_string()),
            });
        }
    }
}
