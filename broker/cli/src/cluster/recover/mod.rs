//! `weir cluster recover`: unclean recovery of partitions that have lost their majority.

mod groups;
mod metadata;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use client::{ClientError, Cluster};
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;
use serde::Serialize;

use super::status;
use crate::cluster_args::{ClientArgs, ClusterArgs, block_on};
use crate::error::{ToolError, bail, failed};
use crate::log::KeyArgs;
use crate::output::{Cell, Page, Report, Table, short_list};
use weir_health::status::{DegradedPartition, OfflineReplica, Status};

/// How long to wait for nodes to report their leaderless replicas, and later the new leaders.
const STATUS_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Topics, or partitions as shown by `weir cluster status` [default: all without a leader]
    #[arg(value_name = "TOPIC[-N]")]
    names: Vec<String>,
    /// Perform the recovery, even though records may be lost
    #[arg(long)]
    accept_loss: bool,
    /// Recover from this node's replicas, even if others are more complete
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Recover the cluster metadata instead, from the data directory of a stopped node
    #[arg(long, value_name = "DIR", conflicts_with_all = ["names", "node"])]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    key: KeyArgs,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct RecoveryPlan {
    /// Whether the plan was executed.
    done: bool,
    partitions: Vec<PartitionRecovery>,
}

#[derive(Debug, Serialize)]
struct PartitionRecovery {
    topic: String,
    partition: i32,
    /// The replica to recover from.
    survivor: Option<OfflineReplica>,
    /// Live nodes that have not reported the state of their replica.
    silent: Vec<i32>,
}

impl PartitionRecovery {
    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    fn advice_text(&self) -> String {
        match (self.survivor, self.silent.first()) {
            (Some(it), _) if it.damaged => {
                "corrupt: afterwards, stop that node and run `weir log repair --accept-loss`".to_owned()
            }
            (Some(_), _) => String::new(),
            (None, Some(node)) => {
                format!(
                    "node {node} has not reported its replica: run `weir cluster health`, or choose a node with --node"
                )
            }
            (None, None) => {
                "no replica is running: start one, or start an empty node after `weir cluster replace`".to_owned()
            }
        }
    }
}

impl Report for RecoveryPlan {
    fn draw(&self, page: &mut Page) {
        if self.partitions.is_empty() {
            return page.line(Cell::plain("all partitions have a leader"));
        }
        Table::of(&self.partitions)
            .column("partition", |step| Cell::strong(step.name()))
            .column(">surviving node", |step| Cell::or_dash(step.survivor.map(|it| it.node)))
            .column(">end offset", |step| Cell::or_dash(step.survivor.map(|it| it.end)))
            .column("", |step| Cell::plain(step.advice_text()))
            .draw(page);
        page.line(Cell::plain(match self.done {
            true => "these partitions have one replica until the lost nodes are replaced (`weir cluster replace`)",
            false => "nothing was changed: --accept-loss discards the records that only other replicas have, starting at these offsets, \
                and aborts the transactions that are open there",
        }));
    }
}

fn matches_name(partition: &DegradedPartition, name: &str) -> bool {
    partition.topic == name || partition.name() == name
}

fn leaderless_partitions(status: &Status) -> impl Iterator<Item = &DegradedPartition> {
    status.lacking.iter().filter(|it| it.leader.is_none())
}

/// Chooses each partition's surviving replica. Chooses none until all live replicas have reported, because one may have
/// more records.
fn plan_recovery(status: &Status, names: &[String], node: Option<i32>) -> Vec<PartitionRecovery> {
    let is_selected = |it: &&DegradedPartition| names.is_empty() || names.iter().any(|name| matches_name(it, name));
    let is_allowed = |id: i32| node.is_none_or(|node| node == id);
    let step = |it: &DegradedPartition| {
        let running = status.nodes.iter().filter(|node| node.lives).map(|node| node.id);
        let is_silent = |id: &i32| {
            is_allowed(*id) && it.replicas.contains(id) && it.stranded.iter().all(|replica| replica.node != *id)
        };
        let silent: Vec<i32> = running.filter(is_silent).collect();
        let best = it.stranded.iter().copied().find(|replica| is_allowed(replica.node));
        PartitionRecovery {
            topic: it.topic.clone(),
            partition: it.partition,
            survivor: best.filter(|_| silent.is_empty()),
            silent,
        }
    };
    leaderless_partitions(status).filter(is_selected).map(step).collect()
}

/// Polls the cluster status until `is_done` or the timeout, and returns the last status.
async fn poll_status(cluster: &ClusterArgs, is_done: impl Fn(&Status) -> bool) -> Result<Status, ToolError> {
    let started = Instant::now();
    loop {
        let status = status::fetch(cluster).await?;
        if is_done(&status) || started.elapsed() >= STATUS_TIMEOUT {
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Asks the controller to recover the partitions that have a survivor.
async fn request_recovery(brokers: &Cluster, steps: &[PartitionRecovery]) -> Result<(), ClientError> {
    let mut requests: BTreeMap<(&str, i32), Vec<i32>> = BTreeMap::new();
    for (step, survivor) in steps.iter().filter_map(|step| Some((step, step.survivor?))) {
        requests
            .entry((&step.topic, survivor.node))
            .or_default()
            .push(step.partition);
    }
    for ((topic, node), partitions) in requests {
        for chunk in partitions.chunks(MAX_RECORDS_PER_OPERATION) {
            brokers.recover(topic, chunk, node).await?;
        }
    }
    Ok(())
}

/// Recovers the partitions, and returns the problems that are left to the operator.
async fn recover_partitions(cluster: &ClusterArgs, steps: &mut [PartitionRecovery]) -> Result<Vec<String>, ToolError> {
    let recovered = steps.iter().filter(|it| it.survivor.is_some());
    let recovered: BTreeSet<_> = recovered.map(|it| (it.topic.clone(), it.partition)).collect();
    // An abort completes only after the recovery, and blocks its connection until then.
    let (brokers, coordinators) = (cluster.connect().await?, cluster.connect().await?);
    let ongoing = transactions::ongoing_in(&coordinators, &recovered).await;
    let (requested, mut aborted) = tokio::join!(request_recovery(&brokers, steps), async {
        transactions::abort(&coordinators, ongoing?).await
    });
    requested?;
    let left = |status: &Status| {
        let without: BTreeSet<String> = leaderless_partitions(status).map(DegradedPartition::name).collect();
        steps.iter().filter(move |step| without.contains(&step.name()))
    };
    let is_done = |status: &Status| left(status).all(|step| step.survivor.is_none_or(|it| it.damaged));
    let leaderless: Vec<_> = left(&poll_status(cluster, is_done).await?)
        .map(PartitionRecovery::name)
        .collect();
    if aborted.is_err() || recovered.iter().any(|(topic, _)| topic == TRANSACTION_STATE_TOPIC) {
        let ongoing = transactions::ongoing_in(&coordinators, &recovered).await;
        aborted = async { transactions::abort(&coordinators, ongoing?).await }.await;
    }
    if let Err(error) = aborted {
        eprintln!(
            "weir: cannot abort the open transactions ({error}): one that wrote to these partitions can commit in part; see `weir \
             transaction list --open`"
        );
    }
    let mut problems = Vec::new();
    if !leaderless.is_empty() {
        problems.push(format!("still without a leader: {}", short_list(&leaderless)));
    }
    if let Err(error) = find_remote_ends(&brokers, steps, &leaderless).await {
        eprintln!("weir: cannot ask where tiered partitions continue ({error}): it may differ from the offset shown");
    }
    let ends = steps.iter().filter_map(|step| {
        let survivor = step.survivor.filter(|it| !it.damaged)?;
        Some(((step.topic.clone(), step.partition), survivor.end))
    });
    let ends: BTreeMap<_, _> = ends.collect();
    if !ends.is_empty() {
        match groups::rewind_offsets(&brokers, &ends).await {
            Ok(failed) => problems.extend(failed),
            Err(error) => eprintln!(
                "weir: cannot check consumer groups ({error}): a group that has committed a later offset than shown will skip records; \
                 see `weir group describe`"
            ),
        }
    }
    Ok(problems)
}

/// A tiered partition continues at the end of its remote log if the survivor's log ends earlier. Partitions in
/// `leaderless` may still be waiting for the store.
async fn find_remote_ends(
    brokers: &Cluster,
    steps: &mut [PartitionRecovery],
    leaderless: &[String],
) -> Result<(), ClientError> {
    let topics = Vec::from_iter(steps.iter().map(|it| it.topic.as_str()).collect::<BTreeSet<_>>());
    let mut tiered = brokers.setting_of_topics(&topics, "remote.storage.enable").await?;
    tiered.retain(|_, value| value == "true");
    for step in steps.iter_mut().filter(|it| tiered.contains_key(&it.topic)) {
        let name = step.name();
        match &mut step.survivor {
            Some(it) if !it.damaged && leaderless.contains(&name) => {
                eprintln!(
                    "weir: {name} is tiered, and continues once the remote store has answered; see `weir cluster health`"
                );
            }
            Some(it) if !it.damaged => {
                it.end = brokers
                    .recovered_end(&step.topic, step.partition)
                    .await?
                    .unwrap_or(it.end)
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn run(args: &RecoverArgs) -> Result<(), ToolError> {
    if let Some(dir) = &args.data_dir {
        return args.client.show(&metadata::recover(dir, &args.key, args.accept_loss)?);
    }
    block_on(async {
        let steps = |status: &Status| plan_recovery(status, &args.names, args.node);
        let all_reported = |status: &Status| steps(status).iter().all(|step| step.silent.is_empty());
        let status = poll_status(&args.client.cluster, all_reported).await?;
        if status.controller.is_none() {
            bail!(
                "the cluster has no controller: restart the missing nodes. If they are permanently lost, stop the others and run `weir \
                 cluster recover --data-dir DIR`"
            );
        }
        if let Some(name) = args
            .names
            .iter()
            .find(|name| !leaderless_partitions(&status).any(|it| matches_name(it, name)))
        {
            bail!("{name} matches no partition without a leader; `weir cluster status` lists those");
        }
        let mut partitions = steps(&status);
        let problems = match args.accept_loss {
            true => recover_partitions(&args.client.cluster, &mut partitions).await?,
            false => Vec::new(),
        };
        args.client.show(&RecoveryPlan {
            done: args.accept_loss,
            partitions,
        })?;
        match problems.is_empty() {
            true => Ok(()),
            false => Err(failed!("{}", problems.join("\n  "))),
        }
    })
}
