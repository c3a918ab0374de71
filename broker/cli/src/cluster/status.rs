//! `weir cluster status`: each node's state, and whether it is safe to stop or replace.

use clap::Args;
use weir_health::status::{DegradedPartition, NodeStatus, QuorumStatus, Status};

use super::safe_to_stop::SafeToStopArgs;
use crate::cluster_args::{ClientArgs, ClusterArgs};
use crate::error::ToolError;
use crate::http_client::HttpClient;
use crate::output::{Cell, Page, Report, Table, id_list, short_list};

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    spare: SafeToStopArgs,
    #[command(flatten)]
    client: ClientArgs,
}

fn partition_note_cell(partition: &DegradedPartition) -> Cell {
    match partition.stranded.iter().find(|it| it.damaged) {
        Some(damaged) => Cell::bad(format!("corrupt on node {}", damaged.node)),
        None => Cell::plain(if partition.moving { "reassigning" } else { "" }),
    }
}

fn state_cell(node: &NodeStatus) -> Cell {
    match (node.lives, node.to_be_replaced) {
        (true, _) => Cell::good("alive"),
        (false, true) => Cell::bad("awaiting replacement"),
        (false, false) => Cell::bad("unreachable"),
    }
}

fn safe_to_stop_cell(node: &NodeStatus) -> Cell {
    match (&node.stop_blockers()[..], &node.interrupted[..]) {
        ([], []) => Cell::good("yes"),
        ([], alone) => Cell::plain(format!("yes, except for {}", short_list(alone))),
        (needed, _) => Cell::bad(format!("no: {}", short_list(needed))),
    }
}

fn voters_cell(quorum: &QuorumStatus) -> Cell {
    let voters = id_list(&quorum.voters);
    match quorum
        .listed_voters
        .as_ref()
        .filter(|listed| !listed.is_empty() && **listed != quorum.voters)
    {
        Some(listed) => Cell::plain(format!("{voters} (listed: {})", id_list(listed))),
        None => Cell::plain(voters),
    }
}

impl Report for Status {
    fn draw(&self, page: &mut Page) {
        let voters = (!self.quorum.voters.is_empty()).then(|| ("voters", voters_cell(&self.quorum)));
        page.fields(
            [("controller", Cell::or_dash(self.controller))]
                .into_iter()
                .chain(voters),
        );
        let roles = |node: &NodeStatus| self.quorum.roles.get(&node.id.to_string());
        let has_split_roles = self.quorum.roles.values().any(|roles| !roles.contains(','));
        page.heading("nodes");
        let mut table = Table::of(&self.nodes).column(">id", |it| Cell::strong(it.id));
        if has_split_roles {
            table = table.column("roles", |it| Cell::or_dash(roles(it)));
        }
        table
            .column("state", state_cell)
            .column(">leads", |it| Cell::plain(it.leads))
            .column(">replicas", |it| Cell::plain(it.replicas))
            .column("safe to stop", safe_to_stop_cell)
            .draw(page);
        if !self.lacking.is_empty() {
            page.heading("degraded partitions");

            Table::of(&self.lacking)
                .column("partition", |it| Cell::strong(it.name()))
                .column("leader", |it| it.leader.map_or_else(|| Cell::bad("none"), Cell::plain))
                .column("replicas", |it| Cell::plain(id_list(&it.replicas)))
                .column("in sync", |it| Cell::plain(id_list(&it.in_sync)))
                .column("", partition_note_cell)
                .draw(page);
        }
    }
}

/// Fetches the cluster status from a node over HTTP.
pub(crate) async fn fetch(cluster: &ClusterArgs) -> Result<Status, ToolError> {
    fetch_at(&HttpClient::new(cluster)?).await
}

pub(super) async fn fetch_at(http: &HttpClient) -> Result<Status, ToolError> {
    http.get("/cluster").await?.json()
}

pub(super) async fn run(args: &StatusArgs) -> Result<(), ToolError> {
    let (status, verdict) = args.spare.wait(&args.client.cluster).await?;
    args.client.show(&status)?;
    verdict
}
