//! `weir cluster upgrade`: raises feature levels after all nodes run this release.

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::{ToolError, failed};
use crate::output::{Cell, Page, Report};
use client::Cluster;
use client::admin::{ClusterInfo, Feature};
use node::metadata::features::{
    GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION, WEIR_VERSION,
};

/// All except `metadata.version` and `weir.version` can be downgraded again.
const UPGRADABLE_FEATURES: [&str; 6] = [
    GROUP_VERSION,
    METADATA_VERSION,
    SHARE_VERSION,
    STREAMS_VERSION,
    TRANSACTION_VERSION,
    WEIR_VERSION,
];

#[derive(Debug, Args)]
pub(super) struct UpgradeArgs {
    /// Only show which feature levels would be raised
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct UpgradeReport {
    dry_run: bool,
    features: Vec<FeatureChange>,
}

#[derive(Debug, Serialize)]
struct FeatureChange {
    name: String,
    from: i16,
    to: i16,
}

impl Report for UpgradeReport {
    fn draw(&self, page: &mut Page) {
        let done = if self.dry_run { "would be raised" } else { "was raised" };
        for FeatureChange { name, from, to } in &self.features {
            page.line(Cell::plain(format!("{name} {done} from {from} to {to}")));
        }
        if self.features.iter().any(|it| it.name == WEIR_VERSION) {
            let then = if self.dry_run {
                "after the upgrade,"
            } else {
                "from now on,"
            };
            page.line(Cell::plain(format!(
                "{then} no node can be downgraded to an earlier release"
            )));
        }
        if self.features.is_empty() {
            page.line(Cell::plain("all feature levels are up to date"));
        }
    }
}

pub(super) async fn run(args: &UpgradeArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let info = cluster.describe().await?;
    check_same_release(&cluster, &info).await?;
    let level = |name: &str| info.features.iter().find(|it| it.name == name).map_or(0, |it| it.level);
    let is_raised = |it: &&Feature| UPGRADABLE_FEATURES.contains(&it.name.as_str()) && level(&it.name) < it.level;
    let raised: Vec<Feature> = info.supported.iter().filter(is_raised).cloned().collect();
    if !raised.is_empty() {
        cluster.raise_features(&raised, args.dry_run).await?;
    }
    let features = raised.into_iter().map(|it| FeatureChange {
        from: level(&it.name),
        to: it.level,
        name: it.name,
    });
    args.client.show(&UpgradeReport {
        dry_run: args.dry_run,
        features: features.collect(),
    })
}

/// Fails if some nodes run an older release, because such a node would report nothing to upgrade. Unreachable nodes are
/// left to the controller, which requires a response from every node.
async fn check_same_release(cluster: &Cluster, info: &ClusterInfo) -> Result<(), ToolError> {
    let mut levels = Vec::new();
    for node in &info.nodes {
        let level = cluster.supported_level(node.id, WEIR_VERSION).await;
        levels.extend(level.map(|level| (node.id, level)));
    }
    // A standalone broker reports no level.
    let min_level = i16::from(info.nodes.len() > 1);
    let newest = levels.iter().map(|(_, level)| *level).fold(min_level, i16::max);
    let behind = levels.iter().filter(|(_, level)| *level < newest);
    let behind: Vec<String> = behind
        .map(|(id, _)| format!("node {id} runs an earlier release"))
        .collect();
    match behind.is_empty() {
        true => Ok(()),
        false => Err(failed!("{}\n  upgrade every node first", behind.join(", "))),
    }
}
