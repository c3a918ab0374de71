//! `weir cluster replicate --tie-breakers`: adds the third copy to partitions with two replicas that lack it.

use client::Cluster;
use client::admin::{IfDeleted, TieBreakerChange, TopicPartition};
use serde::Serialize;

use super::{PARTITIONS_PER_REQUEST, POLL_INTERVAL, ReplicateArgs};
use crate::error::{ToolError, bail};
use crate::output::{Cell, Page, Report, human_bytes};

#[derive(Debug, Serialize)]
struct TieBreakerReport {
    /// The number of partitions that had no tie-breaker.
    partitions: usize,
    /// Their total size; unknown if a broker does not respond.
    bytes: Option<u64>,
    dry_run: bool,
}

impl Report for TieBreakerReport {
    fn draw(&self, page: &mut Page) {
        let (partitions, bytes) = match self.dry_run {
            true => ("tie-breakers to add", "data to copy"),
            false => ("tie-breakers added", "data copied"),
        };
        page.fields([
            (partitions, Cell::plain(self.partitions)),
            (bytes, Cell::or_dash(self.bytes.map(human_bytes))),
        ]);
    }
}

pub(super) async fn run(args: &ReplicateArgs, cluster: &Cluster) -> Result<(), ToolError> {
    let (topics, existing) = (cluster.topics().await?, cluster.tie_breakers().await?);
    let leaving = cluster.reassigned().await?;
    let mut targets: Vec<(TopicPartition, Vec<i32>)> = Vec::new();
    for topic in topics.iter().filter(|topic| args.selects(topic)) {
        for partition in &topic.partitions {
            let name = (topic.name.clone(), partition.index);
            let state = existing.get(&name);
            // During a reassignment, use its target replicas, so that adding a tie-breaker does not change them.
            let mut listed = state.map_or(&partition.replicas, |it| &it.listed).clone();
            listed.retain(|id| leaving.get(&name).is_none_or(|leaving| !leaving.contains(id)));
            if listed.len() == 2 && state.is_none_or(|it| it.broker.is_none()) {
                targets.push((name, listed));
            }
        }
    }
    let sizes = cluster.disks().await?.sizes;
    let bytes = sizes.map(|sizes| targets.iter().filter_map(|(name, _)| sizes.get(name)).sum());
    if !args.dry_run && !targets.is_empty() {
        for chunk in targets.chunks(PARTITIONS_PER_REQUEST) {
            cluster
                .start_reassignment(chunk, Some(TieBreakerChange::Add), args.if_deleted())
                .await?;
        }
        args.client
            .note("waiting for the tie-breakers to catch up; Ctrl-C does not cancel the copying");
        await_tie_breakers(cluster, &mut targets, args.if_deleted()).await?;
    }
    args.client.show(&TieBreakerReport {
        partitions: targets.len(),
        bytes,
        dry_run: args.dry_run,
    })
}

async fn await_tie_breakers(
    cluster: &Cluster,
    targets: &mut Vec<(TopicPartition, Vec<i32>)>,
    if_deleted: IfDeleted,
) -> Result<(), ToolError> {
    /// How many polls may miss a tie-breaker, because a broker's metadata can lag behind the controller's.
    const MAX_STALE_POLLS: usize = 50;
    let mut stale_polls = 0;
    loop {
        let states = cluster.tie_breakers().await?;
        if if_deleted == IfDeleted::Skip {
            let existing = cluster.partitions().await?;
            targets.retain(|(name, _)| existing.contains(name));
        }
        let is_added = |name: &TopicPartition| states.get(name).is_some_and(|it| it.broker.is_some());
        match targets.iter().find(|(name, _)| !is_added(name)) {
            Some(((topic, index), _)) if stale_polls == MAX_STALE_POLLS => {
                bail!("{topic}-{index} has no tie-breaker: it was changed meanwhile");
            }
            Some(_) => stale_polls += 1,
            None if targets.iter().any(|(name, _)| states[name].is_moving) => {}
            None => return Ok(()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
