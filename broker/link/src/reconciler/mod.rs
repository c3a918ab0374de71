//! The reconciler: runs in rounds on the controller. It compares both clusters, updates this one to match, and reports the result.
//!
//! It changes this cluster as a client does, and nothing at the source. A step that is refused holds up only what is unsafe without it.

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
use crate::report::{Survey, reports};
use groups::{Groups, Offsets};
use tombstones::Tombstones;

const LOG_TARGET: &str = "link::steward";

/// Between two rounds, unless somebody asks.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// The same at least, and between two looks whether this node is the controller.
const LEAST_PAUSE: Duration = Duration::from_millis(100);
/// After a round that took long the pause is so many times as long, up to [`LONGEST_PAUSE`].
const REST: u32 = 4;
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// So many questions are under way at a time.
const AT_ONCE: usize = 16;

/// State kept between rounds. Losing it is harmless.
#[derive(Default)]
struct Reconciler {
    source: Option<Arc<Cluster>>,
    here: Option<Arc<Cluster>>,
    groups: Groups,
    tombstones: Tombstones,
    /// The ends of the source's partitions, and since when they are these.
    ends: Option<(Offsets, Instant)>,
}

/// Does its rounds while this node is the controller, until it is dropped.
pub(crate) async fn run(link: Arc<Link>) {
    tokio::join!(reconcile(&link), relay_survey(&link));
}

/// Health checks reach only brokers, so the first broker fetches the survey of a dedicated controller.
async fn relay_survey(link: &Link) {
    loop {
        sleep(INTERVAL).await;
        let (image, controller) = (link.node.image().clone(), link.node.metadata_partition().known_leader());
        let mut survey = None;
        if controller.is_some_and(|(id, _)| !image.hosts_replicas(id))
            && image.replica_hosts().map(|it| it.id).min() == Some(link.node.meta().node_id)
            && let Ok(here) = link.home.client().await
            && let Ok(reports) = reports(&here, &link.definition.name).await
        {
            survey = reports.into_iter().find_map(|it| it.survey);
        }
        *link.relayed.lock() = survey;
    }
}

async fn reconcile(link: &Link) {
    let mut reconciler = Reconciler::default();
    loop {
        sleep(LEAST_PAUSE).await;
        if !link.node.is_controller() {
            (reconciler, *link.survey.lock()) = (Reconciler::default(), None);
            continue;
        }
        let (began, mut survey) = (Instant::now(), Survey::default());
        survey.failure = reconciler.round(link, &mut survey).await.err();
        let failed_before = link.survey.lock().as_ref().is_some_and(|(it, _)| it.failure.is_some());
        match &survey.failure {
            Some(problem) if !failed_before => {
                tracing::warn!(target: LOG_TARGET, link = link.definition.name, problem, "link failed")
            }
            None if failed_before => tracing::info!(target: LOG_TARGET, link = link.definition.name, "link recovered"),
            _ => {}
        }
        if survey.failure.is_some() {
            (reconciler.source, reconciler.here, reconciler.ends) = (None, None, None);
        }
        let is_promoting = link.definition.is_promoted && !survey.topics.is_empty();
        *link.survey.lock() = Some((survey, began));
        if !is_promoting {
            let pause = (began.elapsed() * REST).clamp(INTERVAL, LONGEST_PAUSE);
            let _ = tokio::time::timeout(pause, link.asked.notified()).await;
        }
    }
}

impl Reconciler {
    async fn round(&mut self, link: &Link, survey: &mut Survey) -> Result<(), String> {
        let of_here = |problem| format!("cannot query this cluster: {problem}");
        let here = match &self.here {
            Some(here) => here.clone(),
            None => self.here.insert(link.home.client().await.map_err(of_here)?).clone(),
        };
        if link.definition.is_promoted {
            return promote::round(link, &here, survey).await.map_err(of_here);
        }
        let of_source = |problem| format!("cannot mirror the source: {problem}");
        let source = match &self.source {
            Some(source) => source.clone(),
            None => self.source.insert(link.source().await.map_err(of_source)?).clone(),
        };
        let both = (&*source, &*here);
        let mut acls = Ok(());
        if link.definition.has_rules
            && let Err(problem) = acls::follow(link, both, survey).await
        {
            problem.code().ok_or_else(|| of_source(problem.to_string()))?;
            acls = Err(format!(
                "{problem}: allow the link to describe the source cluster, or skip ACLs with --acls false"
            ));
        }
        // No mirror is created before the ACLs that deny access to it.
        let followed = compare::topics(link, both, acls.is_ok(), survey)
            .await
            .map_err(of_source)?;
        let (asked_at, asked_ms) = (Instant::now(), link.node.clock().wall_ms());
        let (theirs, ours) = compare::ends(&followed, both, survey).await.map_err(of_source)?;
        let ends = (&theirs, &ours, asked_ms);
        self.tombstones.watch((link, &here), &followed, ends, survey).await;
        match &self.ends {
            Some((ends, since)) if *ends == theirs => survey.quiet_ms = (asked_at - *since).as_millis() as u64,
            _ => self.ends = Some((theirs, Instant::now())),
        }
        if !link.definition.groups.is_empty()
            && let Err(problem) = self.groups.follow(&link.definition, both, &ours, survey).await
        {
            survey.has_failed_groups = true;
            survey.obstacles.push(format!("cannot mirror groups: {problem}"));
        }
        if link.definition.groups.is_empty() {
            (survey.differences).push("no group offsets are mirrored: select groups with --groups".to_owned());
        }
        acls
    }
}
