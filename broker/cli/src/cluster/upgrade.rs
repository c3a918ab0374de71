//! `weir cluster upgrade`: raises Kafka's feature levels.

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report};
use client::admin::Feature;
use node::metadata::features::SUPPORTED;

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
        if self.features.is_empty() {
            page.line(Cell::plain("all feature levels are up to date"));
        }
    }
}

pub(super) async fn run(args: &UpgradeArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let info = cluster.describe().await?;
    let level = |name: &str| info.features.iter().find(|it| it.name == name).map_or(0, |it| it.level);
    let is_raised = |it: &&Feature| SUPPORTED.iter().any(|own| own.name == it.name) && level(&it.name) < it.level;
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
