//! `weir cluster status`: how each node stands, and whether it may be stopped or replaced now.

use clap::Args;
use weir_health::status::{DegradedPartition, NodeStatus, Status};

use super::safe_to_stop::SpareArgs;
use crate::cluster_args::{ClusterArgs, block_on};
use crate::error::ToolError;
use crate::http_client::{HttpClient, HttpRequest};
use crate::output::{Cell, OutputArgs, Page, Report};

/// Partitions that a line names.
const MAX_NAMED: usize = 4;

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    spare: SpareArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn remark(partition: &DegradedPartition) -> Cell {
    match partition.stranded.iter().find(|it| it.damaged) {
        Some(damaged) => Cell::bad(format!("corrupt on node {}", damaged.node)),
        None => Cell::plain(if partition.moving { "reassigning" } else { "" }),
    }
}

/// Some names, and how many more there are.
pub(crate) fn named(names: &[String]) -> String {
    let shown = names
        .iter()
        .take(MAX_NAMED)
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join(", ");
    match names.len().saturating_sub(MAX_NAMED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn state(node: &NodeStatus) -> Cell {
    match (node.lives, node.to_be_replaced) {
        (true, _) => Cell::good("alive"),
        (false, true) => Cell::bad("awaiting replacement"),
        (false, false) => Cell::bad("unreachable"),
    }
}

/// Whether the cluster goes on without it.
fn safe_to_stop(node: &NodeStatus) -> Cell {
    match (&node.needed_by[..], &node.not_spread[..]) {
        ([], []) => Cell::good("yes"),
        ([], alone) => Cell::plain(format!("yes, except for {}", named(alone))),
        (needed, _) => Cell::bad(format!("no: {}", named(needed))),
    }
}

impl Report for Status {
    fn draw(&self, page: &mut Page) {
        page.facts([("controller", Cell::some(self.controller))]);
        page.heading("nodes");
        let row = |it: &NodeStatus| {
            let (leads, replicas) = (Cell::plain(it.leads), Cell::plain(it.replicas));
            vec![Cell::strong(it.id), state(it), leads, replicas, safe_to_stop(it)]
        };
        let columns = [">id", "state", ">leads", ">replicas", "safe to stop"];
        page.table(&columns, self.nodes.iter().map(row).collect());
        if !self.lacking.is_empty() {
            page.heading("degraded partitions");
            let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
            let row = |it: &DegradedPartition| {
                let leader = it.leader.map_or_else(|| Cell::bad("none"), Cell::plain);
                vec![
                    Cell::strong(it.name()),
                    leader,
                    Cell::plain(list(&it.replicas)),
                    Cell::plain(list(&it.in_sync)),
                    remark(it),
                ]
            };
            let columns = ["partition", "leader", "replicas", "in sync", ""];
            page.table(&columns, self.lacking.iter().map(row).collect());
        }
    }
}

/// Asks a node how the cluster stands.
pub(crate) async fn ask(cluster: &ClusterArgs) -> Result<Status, ToolError> {
    ask_at(&HttpClient::new(cluster)?).await
}

/// The same, with this client.
pub(super) async fn ask_at(http: &HttpClient) -> Result<Status, ToolError> {
    let answer = http.ask(HttpRequest::get("/cluster".to_owned()));
    let unreadable = |problem| ToolError::Failed(format!("cannot decode the broker's response: {problem}"));
    serde_json::from_slice(&answer.await?.body).map_err(unreadable)
}

pub(super) fn run(args: &StatusArgs) -> Result<(), ToolError> {
    block_on(async {
        let (status, verdict) = args.spare.awaited(&args.cluster).await?;
        args.output.show(&status)?;
        verdict
    })
}
