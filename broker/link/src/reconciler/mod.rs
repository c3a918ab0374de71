//! The reconciler: runs in rounds on the controller. It compares both clusters, updates this one to match, and reports the result.
//!
//! It changes the local cluster through the client API, and never modifies the source. A failed step blocks only the
//! steps that would be unsafe without it.

pub(crate) mod acls;
mod compare;
pub(crate) mod groups;
mod promote;
pub(crate) mod tombstones;
pub(crate) mod topics;

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::Cluster;
use tokio::time::sleep;

use crate::links::Link;
use crate::report::{Comparison, reports};
use groups::{Offsets, SyncedGroupOffsets};
use tombstones::TombstoneLossDetector;

/// The pause between rounds, unless a status request ends it early.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// The minimum pause between rounds, and the interval for checking whether this node is the controller.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// After a slow round, pause for this multiple of its duration, up to [`MAX_PAUSE`].
const SLOW_ROUND_PAUSE_FACTOR: u32 = 4;
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Maximum number of concurrent requests.
const CONCURRENCY: usize = 16;

/// State kept between rounds. Losing it is safe.
#[derive(Default)]
struct Reconciler {
    source: Option<Arc<Cluster>>,
    local: Option<Arc<Cluster>>,
    groups: SyncedGroupOffsets,
    tombstones: TombstoneLossDetector,
    /// The source's end offsets, and when they last changed.
    ends: Option<(Offsets, Instant)>,
    /// When the last round began that has compared the topics.
    compared_ms: Option<i64>,
}

/// Runs reconciliation rounds whenever this node is the controller, until the future is dropped.
pub(crate) async fn run(link: Arc<Link>) {
    tokio::join!(reconcile(&link), poll_controller_comparison(&link));
}

/// Health checks reach only brokers, so the broker with the lowest id fetches a dedicated controller's comparison.
async fn poll_controller_comparison(link: &Link) {
    loop {
        sleep(INTERVAL).await;
        let (image, controller) = (link.node.image().clone(), link.node.metadata_partition().known_leader());
        let mut result = None;
        if controller.is_some_and(|(id, _)| !image.hosts_replicas(id))
            && image.replica_hosts().map(|it| it.id).min() == Some(link.node.meta().node_id)
            && let Ok(local) = link.home.client().await
            && let Ok(reports) = reports(&local, &link.definition.name).await
        {
            result = reports.into_iter().find_map(|it| it.survey);
        }
        *link.relayed.lock() = result;
    }
}

async fn reconcile(link: &Link) {
    let mut reconciler = Reconciler::default();
    loop {
        sleep(MIN_PAUSE).await;
        if !link.node.is_controller() {
            (reconciler, *link.comparison.lock()) = (Reconciler::default(), None);
            continue;
        }
        let (began, mut result) = (Instant::now(), Comparison::default());
        result.failure = reconciler.run_round(link, &mut result).await.err();
        let failed_before = link
            .comparison
            .lock()
            .as_ref()
            .is_some_and(|(it, _)| it.failure.is_some());
        match &result.failure {
            Some(problem) if !failed_before => {
                tracing::warn!(link = link.definition.name, problem, "link failed")
            }
            None if failed_before => tracing::info!(link = link.definition.name, "link recovered"),
            _ => {}
        }
        if result.failure.is_some() {
            (reconciler.source, reconciler.local, reconciler.ends) = (None, None, None);
        }
        let is_promoting = link.definition.is_promoted && !result.topics.is_empty();
        *link.comparison.lock() = Some((result, began));
        if !is_promoting {
            let pause = (began.elapsed() * SLOW_ROUND_PAUSE_FACTOR).clamp(INTERVAL, MAX_PAUSE);
            let _ = tokio::time::timeout(pause, link.status_requested.notified()).await;
        }
    }
}

impl Reconciler {
    async fn run_round(&mut self, link: &Link, result: &mut Comparison) -> Result<(), String> {
        let local_error = |problem| format!("cannot query this cluster: {problem}");
        let local = match &self.local {
            Some(local) => local,
            None => self.local.insert(link.home.client().await.map_err(local_error)?),
        };
        if link.definition.is_promoted {
            return promote::run_round(link, local, result).await.map_err(local_error);
        }
        let source_error = |problem| format!("cannot mirror the source: {problem}");
        let source = match &self.source {
            Some(source) => source,
            None => self.source.insert(link.connect_source().await.map_err(source_error)?),
        };
        let both = (&**source, &**local);
        let mut acls = Ok(());
        if link.definition.mirrors_acls
            && let Err(problem) = acls::sync(link, both, result).await
        {
            problem.code().ok_or_else(|| source_error(problem.to_string()))?;
            acls = Err(format!(
                "{problem}: allow the link to describe the source cluster, or skip ACLs with --acls false"
            ));
        }
        // No mirror is created before the ACLs that deny access to it.
        let began_ms = link.node.clock().wall_ms();
        let mirrored = compare::sync_topics(link, both, acls.is_ok(), self.compared_ms, result)
            .await
            .map_err(source_error)?;
        self.compared_ms = Some(began_ms);
        let (queried_at, queried_ms) = (Instant::now(), link.node.clock().wall_ms());
        let (source_ends, local_ends) = compare::end_offsets(&mirrored, both, result)
            .await
            .map_err(source_error)?;
        let ends = (&source_ends, &local_ends, queried_ms);
        self.tombstones.check((link, local), &mirrored, ends, result).await;
        match &self.ends {
            Some((ends, since)) if *ends == source_ends => result.quiet_ms = (queried_at - *since).as_millis() as u64,
            _ => self.ends = Some((source_ends, Instant::now())),
        }
        if !link.definition.groups.is_empty()
            && let Err(problem) = self.groups.sync(&link.definition, both, &local_ends, result).await
        {
            result.has_failed_groups = true;
            result.obstacles.push(format!("cannot mirror groups: {problem}"));
        }
        if link.definition.groups.is_empty() {
            (result.differences).push("no group offsets are mirrored: select groups with --groups".to_owned());
        }
        acls
    }
}
