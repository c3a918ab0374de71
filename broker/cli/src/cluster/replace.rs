//! `weir cluster replace`: lets an empty node take over from a node whose disk is lost.

use clap::Args;
use serde::Serialize;

use super::status;
use super::unknown_node_error;
use crate::cluster_args::ClientArgs;
use crate::confirm::confirm;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, short_list};

#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// Id of the stopped node
    #[arg(value_name = "NODE")]
    node: i32,
    /// Do not ask for confirmation, even if data is lost
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct ReplaceReport {
    node: i32,
    /// Whether the node had replicas or a reserved vote, which its replacement takes over.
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
    let before = status::fetch(&args.client.cluster).await?;
    let node = before.nodes.iter().find(|node| node.id == args.node);
    let node = node.ok_or_else(|| unknown_node_error(args.node, before.nodes.iter().map(|node| node.id)))?;
    if !node.lives && node.needed_by.is_empty() && !node.not_spread.is_empty() {
        let question = format!(
            "{} cannot elect a leader without the data of node {}, except by `weir cluster recover`. Discard that data?",
            short_list(&node.not_spread),
            args.node
        );
        confirm(args.yes, &question)?;
    }
    let stays = node.replicas > 0 || before.quorum.reserved_voters.contains(&args.node);
    args.client.connect().await?.unregister(args.node).await?;
    args.client.show(&ReplaceReport {
        node: args.node,
        to_be_replaced: stays,
    })
}
