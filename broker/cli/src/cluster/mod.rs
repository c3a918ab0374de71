//! `weir cluster` and its subcommands.

mod drain;
pub(super) mod health;
mod peer_links;
mod ready;
mod rebalance;
mod recover;
mod replace;
mod replicate;
mod safe_to_stop;
pub(super) mod status;
mod upgrade;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::cluster_args::{ClientArgs, block_on};
use super::error::{ToolError, failed};
use super::output::{Cell, Page, Report, Table};

/// Arguments of `weir cluster`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ClusterCommandArgs {
    #[command(subcommand)]
    command: Option<ClusterCommand>,
    /// Also list the API versions that the broker supports
    #[arg(long)]
    apis: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Check for corruption, missing leaders, replicas and brokers, and full disks
    ///
    /// The exit status is 0 if there are no problems (there may be warnings), and 1 if an operator must act.
    #[command(after_help = super::EXIT_STATUS_HELP)]
    Health(health::HealthArgs),
    /// Show each node's state and whether it is safe to stop
    ///
    /// Run this before you stop or replace each node. Works with Weir only.
    Status(status::StatusArgs),
    /// Replace a node whose disk is lost: the next empty node with its id takes over its replicas
    ///
    /// A node without replicas is removed from the cluster.
    Replace(replace::ReplaceArgs),
    /// Raise the replication factor of topics, and wait until the new replicas are in sync
    ///
    /// Use this after a standalone or restored broker has become part of a cluster.
    Replicate(replicate::ReplicateArgs),
    /// Move a node's leaderships and replicas to other nodes, as far as possible
    Drain(drain::DrainArgs),
    /// Even out replicas, bytes and leaders over the brokers, and empty cordoned and dead brokers
    ///
    /// The controller runs the rebalance, so it continues after Ctrl-C and after a controller failover. If one is running, this command
    /// follows it. The exit status is 1 if it is cancelled or incomplete. Works with Weir only.
    Rebalance(rebalance::RebalanceArgs),
    /// Recover partitions that have permanently lost their majority (unclean recovery)
    ///
    /// Each partition continues from its most complete surviving replica. Records that only the lost replicas had are gone, and their
    /// offsets are reused. Without --accept-loss, only prints the plan. If the cluster has no controller, start with --data-dir.
    Recover(recover::RecoverArgs),
    /// Raise Kafka's feature levels, which select the transaction and group protocols
    Upgrade(upgrade::UpgradeArgs),
}

#[derive(Debug, Serialize)]
struct ClusterDescription {
    cluster_id: Option<String>,
    controller: Option<i32>,
    brokers: Vec<Broker>,
    topics: usize,
    partitions: usize,
    partitions_without_leader: usize,
    partitions_not_in_sync: usize,
    /// Partitions that a broker hosts but cannot serve. Only Weir reports these.
    partitions_out_of_service: usize,
    features: Vec<Feature>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    apis: Vec<ApiVersionRange>,
}

#[derive(Debug, Serialize)]
struct Broker {
    id: i32,
    host: String,
    port: u16,
    rack: Option<String>,
    leads: usize,
    replicas: usize,
}

#[derive(Debug, Serialize)]
struct Feature {
    name: String,
    level: i16,
}

#[derive(Debug, Serialize)]
struct ApiVersionRange {
    key: i16,
    name: String,
    min: i16,
    max: i16,
}

impl Report for ClusterDescription {
    fn draw(&self, page: &mut Page) {
        page.fields([
            ("cluster", Cell::or_dash(self.cluster_id.as_ref())),
            ("controller", Cell::or_dash(self.controller)),
            ("topics", Cell::plain(self.topics)),
            ("partitions", Cell::plain(self.partitions)),
            (
                "without a leader",
                Cell::problem_count(self.partitions_without_leader as u64),
            ),
            (
                "under-replicated",
                Cell::problem_count(self.partitions_not_in_sync as u64),
            ),
            (
                "out of service",
                Cell::problem_count(self.partitions_out_of_service as u64),
            ),
        ]);
        page.heading("brokers");
        Table::of(&self.brokers)
            .column(">id", |it| Cell::strong(it.id))
            .column("host", |it| Cell::plain(&it.host))
            .column(">port", |it| Cell::plain(it.port))
            .column("rack", |it| Cell::or_dash(it.rack.as_ref()))
            .column(">leads", |it| Cell::plain(it.leads))
            .column(">replicas", |it| Cell::plain(it.replicas))
            .draw(page);
        if !self.features.is_empty() {
            page.heading("features");
            let row = |it: &Feature| vec![Cell::plain(&it.name), Cell::plain(it.level)];
            page.table(&["feature", ">level"], self.features.iter().map(row).collect());
        }
        if !self.apis.is_empty() {
            page.heading("APIs");
            let versions = |it: &ApiVersionRange| match it.min == it.max {
                true => it.max.to_string(),
                false => format!("{} to {}", it.min, it.max),
            };
            Table::of(&self.apis)
                .column(">key", |it| Cell::plain(it.key))
                .column("api", |it| Cell::plain(&it.name))
                .column("versions", |it| Cell::plain(versions(it)))
                .draw(page);
        }
    }
}

pub(super) fn run(args: &ClusterCommandArgs) -> Result<(), ToolError> {
    match &args.command {
        Some(ClusterCommand::Health(args)) => health::run(args),
        Some(ClusterCommand::Status(args)) => block_on(status::run(args)),
        Some(ClusterCommand::Replace(args)) => block_on(replace::run(args)),
        Some(ClusterCommand::Drain(args)) => block_on(drain::run(args)),
        Some(ClusterCommand::Rebalance(args)) => block_on(rebalance::run(args)),
        Some(ClusterCommand::Recover(args)) => recover::run(args),
        Some(ClusterCommand::Replicate(args)) => block_on(replicate::run(args)),
        Some(ClusterCommand::Upgrade(args)) => block_on(upgrade::run(args)),
        None => block_on(describe(args)),
    }
}

async fn describe(args: &ClusterCommandArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let topics = cluster.topics().await?;
    let info = cluster.describe().await?;
    let disks = cluster.disks().await?;
    let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
    let broker = |node: client::cluster::Node| Broker {
        id: node.id,
        host: node.address.host,
        port: node.address.port,
        rack: node.rack,
        leads: partitions().filter(|it| it.leader == Some(node.id)).count(),
        replicas: partitions().filter(|it| it.replicas.contains(&node.id)).count(),
    };
    let api = |api: client::admin::ApiRange| ApiVersionRange {
        key: api.key,
        name: api.name,
        min: api.min,
        max: api.max,
    };
    let feature = |feature: client::admin::Feature| Feature {
        name: feature.name,
        level: feature.level,
    };
    let without_leader = partitions().filter(|it| it.leader.is_none()).count();
    let out_of_service = disks.faults.len();
    args.client.show(&ClusterDescription {
        cluster_id: info.id,
        controller: info.controller,
        topics: topics.len(),
        partitions: partitions().count(),
        partitions_without_leader: without_leader,
        partitions_not_in_sync: partitions().filter(|it| it.isr.len() < it.replicas.len()).count(),
        partitions_out_of_service: out_of_service,
        brokers: info.nodes.into_iter().map(broker).collect(),
        features: info.features.into_iter().map(feature).collect(),
        apis: info.apis.into_iter().filter(|_| args.apis).map(api).collect(),
    })?;
    if without_leader + out_of_service + disks.silent.len() > 0 {
        args.client.note("the cluster has problems: run `weir cluster health`");
    }
    Ok(())
}

fn unknown_node_error(id: i32, known: impl Iterator<Item = i32>) -> ToolError {
    let known = known.map(|id| id.to_string()).collect::<Vec<_>>().join(", ");
    failed!("node {id} does not exist; the cluster has nodes {known}")
}
