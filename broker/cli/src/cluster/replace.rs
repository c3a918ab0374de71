//! `weir cluster replace`: the disk of a node is lost, and the next empty one takes its place.

use clap::Args;
use serde::Serialize;

use super::status::{self, named};
use crate::cluster_args::{ClusterArgs, block_on};
use crate::confirm::confirm;
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report};

#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// The id of the node, which has stopped
    #[arg(value_name = "NODE")]
    node: i32,
    /// Do not ask first, whatever is lost with it
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct Replaced {
    node: i32,
    /// Whether it had replicas, which the next empty directory takes over.
    to_be_replaced: bool,
}

impl Report for Replaced {
    fn draw(&self, page: &mut Page) {
        let id = self.node;
        page.line(Cell::plain(match self.to_be_replaced {
            true => format!(
                "the data of node {id} is given up: start node {id} with an empty --data-dir and the same --cluster, and it takes over \
                 the replicas"
            ),
            false => format!("node {id} held nothing, and has left the cluster"),
        }));
    }
}

pub(super) fn run(args: &ReplaceArgs) -> Result<(), ToolError> {
    block_on(async {
        let before = status::ask(&args.cluster).await?;
        let node = before.nodes.iter().find(|node| node.id == args.node);
        let Some(node) = node else {
            let known: Vec<String> = before.nodes.iter().map(|node| node.id.to_string()).collect();
            return Err(ToolError::Failed(format!(
                "there is no node {}: the cluster has {}",
                args.node,
                known.join(", ")
            )));
        };
        if !node.lives && node.needed_by.is_empty() && !node.not_spread.is_empty() {
            let question = format!(
                "{} get no leader without the data of node {}, unless `weir cluster recover` has them go on with what is left. Give it up?",
                named(&node.not_spread),
                args.node
            );
            confirm(args.yes, &question)?;
        }
        let has_replicas = node.replicas > 0;
        args.cluster.connect().await?.unregister(args.node).await?;
        args.output.show(&Replaced {
            node: args.node,
            to_be_replaced: has_replicas,
        })
    })
}
