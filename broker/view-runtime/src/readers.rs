//! Freshness of reads, and the state of views. Both work on a broker that has no replica of the view.
//!
//! A waiting read proceeds after the leader sees a *committed* checkpoint. The read is linearizable, so it sees that
//! checkpoint's rows.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Error, Result};
use tables::{Freshness, Task, ViewProblem, ViewService, redact_view_reason};
use tokio::time::{sleep, timeout};
use weir_view::{Description, PartitionStatus, ViewState};

use super::replica::Replica;
use super::rpc::{FreshnessGoal, MAX_WAIT, Query, to_json};
use super::{View, Views};

/// How long a partition's "running" status is cached for reads without a freshness requirement.
const STATUS_CACHE_MS: u64 = 1_000;
/// Backoff after a failed request to a leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How long a plain read waits for the leaders of its partitions.
const LEADER_WAIT: Duration = Duration::from_secs(10);

impl ViewService for Views {
    fn await_readable(
        self: Arc<Self>,
        view: String,
        keys: Option<Vec<Bytes>>,
        freshness: Freshness,
    ) -> Task<Result<()>> {
        Box::pin(async move {
            let view = self.view(&view).map_err(Error::Unavailable)?;
            // An invalid key is reported by the read itself.
            let of_keys = |keys: Vec<Bytes>| keys.iter().filter_map(|key| view.mapper.partition_of(key)).collect();
            let mut partitions: Vec<i32> = keys.map_or_else(|| view.partitions(), of_keys);
            partitions.sort_unstable();
            partitions.dedup();
            let started = Instant::now();
            self.await_source_view(&view, &freshness).await?;
            if !freshness.fresh && freshness.min_offsets.is_empty() {
                return if freshness.stale {
                    Ok(())
                } else {
                    self.check_running(&view, partitions, &freshness).await
                };
            }
            let reached = async {
                let goal = self.freshness_goal(&view, &freshness).await?;
                let is_readable =
                    |_, it: &PartitionStatus| goal.is_met(it) && (it.stopped.is_none() || !goal.needs_built);
                self.wait_for_partitions(&view, partitions, Some(&goal), is_readable, &mut String::new())
                    .await
            };
            timeout(freshness.timeout.saturating_sub(started.elapsed()), reached)
                .await
                .unwrap_or(Err(Error::Timeout))
        })
    }

    fn describe(self: Arc<Self>, view: String) -> Task<Result<Bytes>> {
        Box::pin(async move {
            let view = self.view(&view).map_err(Error::Unavailable)?;
            // Read the source's end offsets before the statuses, so that a caught-up view shows no lag.
            let ends = self.source_end_offsets(&view).await.ok();
            let statuses = self.statuses(&view, &view.partitions(), None).await;
            let definition = view.mapper.definition();
            let description = Description::new(&view.name, definition, &statuses, ends.as_deref(), self.now_ms());
            Ok(to_json(&description))
        })
    }

    fn problems(&self) -> Vec<ViewProblem> {
        let problem = |(replica, status): (Arc<Replica>, PartitionStatus)| {
            Some(ViewProblem {
                view: replica.view.name.to_string(),
                is_stopped: status.stopped.is_some(),
                reason: redact_view_reason(&status.stopped.or(status.paused)?).to_owned(),
            })
        };
        self.led_partitions().into_iter().filter_map(problem).collect()
    }
}

impl Views {
    /// The view partitions that this broker leads, in order.
    pub(super) fn led_partitions(&self) -> Vec<(Arc<Replica>, PartitionStatus)> {
        let mut replicas: Vec<_> = self.replicas.lock().values().cloned().collect();
        replicas.retain(|it| it.partition.leader_epoch().is_some());
        replicas.sort_by_key(|it| (it.view.name.clone(), it.partition.id.partition));
        replicas.into_iter().map(|it| (it.clone(), it.status(self))).collect()
    }

    /// The status of a partition that this broker leads, after waiting briefly for the goal.
    pub(super) async fn leader_status(
        &self,
        view: &View,
        index: i32,
        goal: Option<&FreshnessGoal>,
    ) -> Result<PartitionStatus, String> {
        let replica = self
            .replica(view, index)
            .filter(|it| it.partition.leader_epoch().is_some());
        let replica = replica.ok_or_else(|| format!("broker {} is not its leader yet", self.node.meta().node_id))?;
        let mut reports = replica.report.subscribe();
        let done = async {
            loop {
                reports.mark_unchanged();
                let is_done = |it: PartitionStatus| goal.is_none_or(|goal| goal.is_met(&it) || it.stopped.is_some());
                if self.status_if_reliable(&replica).is_some_and(is_done) {
                    return;
                }
                let _waiting = WaiterGuard::new(&replica);
                // Also poll, because catching up with an idle source writes no new checkpoint.
                let _ = timeout(RETRY_BACKOFF, reports.changed()).await;
            }
        };
        let _ = timeout(MAX_WAIT, done).await;
        self.status_if_reliable(&replica)
            .ok_or_else(|| "its leader is starting it".to_owned())
    }

    /// Returns `None` until the status is reliable. A leader must first read from the source to know that the view is
    /// not paused, and that its checkpoint is not ahead of a restored source.
    fn status_if_reliable(&self, replica: &Replica) -> Option<PartitionStatus> {
        let is_loaded = replica.report.borrow().is_loaded;
        let has_started = replica.stall.lock().has_started(Instant::now());
        let status = replica.status(self);
        let is_known = match status.state() {
            _ if replica.partition.leader_epoch().is_none() => false,
            ViewState::Running => has_started,
            ViewState::Building => is_loaded,
            _ => true,
        };
        is_known.then_some(status)
    }

    /// A view of a view is only as fresh and as healthy as its source.
    async fn await_source_view(self: &Arc<Self>, view: &View, freshness: &Freshness) -> Result<()> {
        let source = view.source(&self.node.image()).ok();
        let Some(source) = source.filter(|it| tables::is_view(&self.node.image(), &it.name)) else {
            return Ok(());
        };
        let mut freshness = freshness.clone();
        freshness.min_offsets.clear();
        self.clone()
            .await_readable(source.name.to_string(), None, freshness)
            .await
    }

    /// Fails if a partition is not running.
    async fn check_running(
        self: &Arc<Self>,
        view: &View,
        mut partitions: Vec<i32>,
        freshness: &Freshness,
    ) -> Result<()> {
        let now_ms = self.node.clock().monotonic_ms();
        let until_ms = |partition: &i32| &view.readable_until_ms[*partition as usize];
        partitions.retain(|it| until_ms(it).load(Ordering::Relaxed) <= now_ms);
        if partitions.is_empty() {
            return Ok(());
        }
        let mut problem = "its leaders do not respond".to_owned();
        let is_readable = |partition, status: &PartitionStatus| match status.state() {
            ViewState::Running => {
                until_ms(&partition).store(now_ms + STATUS_CACHE_MS, Ordering::Relaxed);
                true
            }
            ViewState::Building => freshness.allows_building,
            ViewState::Paused => freshness.allows_paused && status.is_built(),
            ViewState::Stopped | ViewState::Unavailable => false,
        };
        let checked = timeout(
            LEADER_WAIT,
            self.wait_for_partitions(view, partitions, None, is_readable, &mut problem),
        )
        .await;
        checked.map_err(|_| Error::Unavailable(format!("the state of view '{}' is unknown: {problem}", view.name)))?
    }

    /// Waits until all partitions are readable. Without a `goal`, an unreadable partition is an error. `problem`
    /// receives the last failure.
    async fn wait_for_partitions(
        self: &Arc<Self>,
        view: &View,
        mut partitions: Vec<i32>,
        goal: Option<&FreshnessGoal>,
        is_readable: impl Fn(i32, &PartitionStatus) -> bool,
        problem: &mut String,
    ) -> Result<()> {
        partitions.retain(|it| {
            let local = self
                .replica(view, *it)
                .and_then(|local| self.status_if_reliable(&local));
            !local.is_some_and(|status| is_readable(*it, &status))
        });
        while !partitions.is_empty() {
            let statuses = self.statuses(view, &partitions, goal).await;
            let has_failed = statuses.iter().any(Result::is_err);
            for (partition, status) in std::mem::take(&mut partitions).into_iter().zip(statuses) {
                match status {
                    Ok(status) if is_readable(partition, &status) => continue,
                    Ok(status) if status.stopped.is_some() || goal.is_none() => {
                        return Err(unreadable_error(view, &status));
                    }
                    Ok(_) => {}
                    Err(reason) => *problem = reason,
                }
                partitions.push(partition);
            }
            if has_failed {
                self.view_by_id(view.id)
                    .map_err(|_| Error::Unavailable(format!("view '{}' was deleted", view.name)))?;
                sleep(RETRY_BACKOFF).await;
            }
        }
        Ok(())
    }

    async fn freshness_goal(self: &Arc<Self>, view: &View, freshness: &Freshness) -> Result<FreshnessGoal> {
        let source = || view.source(&self.node.image()).map_err(Error::Unavailable);
        let unknown = |count: usize| freshness.min_offsets.iter().find(|(it, _)| *it as usize >= count);
        if freshness.fresh || unknown(source()?.partitions.len()).is_some() {
            // The source may have just gained partitions.
            self.tables.await_latest_metadata().await?;
        }
        let topic = source()?;
        if let Some((partition, _)) = unknown(topic.partitions.len()) {
            let reason = format!(
                "'min_offset': the source topic '{}' has no partition {partition}",
                topic.name
            );
            return Err(Error::invalid(reason));
        }
        let ends = freshness
            .min_offsets
            .iter()
            .map(|(it, offset)| (*it, offset.saturating_add(1)));
        let mut goal = FreshnessGoal {
            ends: ends.collect(),
            needs_built: !freshness.stale,
        };
        if freshness.fresh {
            goal.ends.extend(loop {
                match self.source_end_offsets(view).await {
                    Ok(ends) => break ends,
                    Err(_) => sleep(RETRY_BACKOFF).await,
                }
            });
        }
        Ok(goal)
    }

    async fn source_end_offsets(self: &Arc<Self>, view: &View) -> Result<Vec<(i32, i64)>, String> {
        let source = view.source(&self.node.image())?;
        let partitions: Vec<_> = (0..source.partitions.len() as i32).collect();
        let ends = self
            .query_leaders::<i64>(view, (&source, &partitions), Query::Ends)
            .await;
        (0..).zip(ends).map(|(partition, end)| Ok((partition, end?))).collect()
    }

    async fn statuses(
        self: &Arc<Self>,
        view: &View,
        partitions: &[i32],
        goal: Option<&FreshnessGoal>,
    ) -> Vec<Result<PartitionStatus, String>> {
        let Some(topic) = self.node.image().topic_by_id(view.id).cloned() else {
            return vec![Err("the view was deleted".to_owned()); partitions.len()];
        };
        let query = |partitions| Query::Status(partitions, goal.cloned());
        self.query_leaders(view, (&topic, partitions), query).await
    }
}

impl FreshnessGoal {
    fn is_met(&self, status: &PartitionStatus) -> bool {
        let checkpoint = status.checkpoint.as_ref();
        checkpoint.is_some_and(|it| it.has_reached(&self.ends) && (it.is_built || !self.needs_built))
    }
}

fn unreadable_error(view: &View, status: &PartitionStatus) -> Error {
    let name = &view.name;
    Error::Unavailable(match (&status.stopped, &status.paused) {
        (None, Some(reason)) if !status.is_built() => {
            format!("view '{name}' is not built yet, and is paused: {reason}")
        }
        (Some(reason), _) | (None, Some(reason)) => format!(
            "view '{name}' is {}: {}. `weir view describe {name}` shows how to continue; over HTTP, add `stale` to read it anyway",
            status.state().name(),
            redact_view_reason(reason)
        ),
        (None, None) => {
            format!(
                "view '{name}' is still building: run `weir view wait {name}`; over HTTP, add `fresh` to wait, or `stale` to read what it has so far"
            )
        }
    })
}

/// Registers a waiting reader until dropped, which makes the leader checkpoint immediately.
struct WaiterGuard<'a>(&'a Replica);

impl<'a> WaiterGuard<'a> {
    fn new(replica: &'a Replica) -> Self {
        replica.waiters.fetch_add(1, Ordering::AcqRel);
        replica.new_waiter.notify_one();
        WaiterGuard(replica)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiters.fetch_sub(1, Ordering::AcqRel);
    }
}
