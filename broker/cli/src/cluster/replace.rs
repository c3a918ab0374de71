//! `weir cluster replace`: the disk of a node is lost, and the next empty one takes its place.

use clap::Args;
use serde::Serialize;

use super::status::{self, named};
use super::unknown_node;
use crate::cluster_args::ClusterArgs;
use crate::confirm::confirm;
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report};

#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// Id of the stopped node
    #[arg(value_name = "NODE")]
    node: i32,
    /// Do not ask for confirmation, even if data is lost
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct ReplaceReport {
    node: i32,
    /// Whether it had replicas or a reserved vote, which the next empty directory takes over.
    to_be_replaced: bool,
}

impl Report for ReplaceReport {
    fn draw(&self, page: &mut Page) {
        let id = self.node;
        page.line(Cell::plain(match self.to_be_replaced {
            true => format!(
                "the data of node {id} is discarded: start node {id} with an empty --data-dir and the same --cluster to take over its \
                 replicas and its vote"
            ),
            false => format!("node {id} had no replicas and was removed from the cluster"),
        }));
    }
}

pub(super) async fn run(args: &ReplaceArgs) -> Result<(), ToolError> {
    let before = status::ask(&args.cluster).await?;
    let node = before.nodes.iter().find(|node| node.id == args.node);
    let node = node.ok_or_else(|| unknown_node(args.node, before.nodes.iter().map(|node| node.id)))?;
    if !node.lives && node.needed_by.is_empty() && !node.not_spread.is_empty() {
        let question = format!(
            "{} cannot elect a leader without the data of node {}, except by `weir cluster recover`. Discard that data?",
            named(&node.not_spread),
            args.node
        );
        confirm(args.yes, &question)?;
    }
    let stays = node.replicas > 0 || before.quorum.reserved_voters.contains(&args.node);
    args.cluster.connect().await?.unregister(args.node).await?;
    args.output.show(&ReplaceReport {
        node: args.node,
        to_be_replaced: stays,
    })
}
