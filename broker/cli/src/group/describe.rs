//! `weir group describe`.

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use clap_complete::ArgValueCompleter;
use serde::Serialize;

use super::list::state_cell;
use super::{SHARE, with_group_hint};
use crate::cluster_args::ClusterArgs;
use crate::complete;
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report};
use crate::partitions::offsets_at_hand;
use client::Cluster;
use client::admin::{OffsetSpec, TopicPartition};
use weir_health::{GroupOffset, GroupProgress, lag_of};

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Group names
    #[arg(required = true, value_name = "NAME", add = ArgValueCompleter::new(complete::groups))]
    names: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct GroupDetails {
    name: String,
    state: String,
    kind: &'static str,
    assignor: String,
    /// Records between what is committed and the end, over all partitions.
    lag: Option<i64>,
    members: Vec<Member>,
    offsets: Vec<GroupOffset>,
}

#[derive(Debug, Serialize)]
struct Member {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    instance: Option<String>,
    client_id: String,
    host: String,
    partitions: usize,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct GroupDetailsList(Vec<GroupDetails>);

impl Report for GroupDetailsList {
    fn draw(&self, page: &mut Page) {
        for group in &self.0 {
            page.heading(&format!("group {}", group.name));
            page.facts([
                ("state", state_cell(&group.state)),
                ("kind", Cell::plain(group.kind)),
                (
                    "assignor",
                    Cell::some(Some(&group.assignor).filter(|name| !name.is_empty())),
                ),
                (
                    "lag",
                    match group.lag {
                        Some(0) => Cell::good(0),
                        lag => Cell::some(lag),
                    },
                ),
            ]);
            let row = |it: &Member| {
                vec![
                    Cell::plain(&it.id),
                    Cell::some(it.instance.as_ref()),
                    Cell::plain(&it.client_id),
                    Cell::plain(&it.host),
                    Cell::plain(it.partitions),
                ]
            };
            let columns = ["member", "instance", "client", "host", ">partitions"];
            page.table(&columns, group.members.iter().map(row).collect());
            let row = |it: &GroupOffset| {
                vec![
                    Cell::strong(&it.topic),
                    Cell::plain(it.partition),
                    Cell::some(it.committed),
                    Cell::some(it.latest),
                    it.lag.map_or_else(
                        || Cell::dim("-"),
                        |lag| if lag == 0 { Cell::good(lag) } else { Cell::plain(lag) },
                    ),
                    match &it.members {
                        Some(members) if members.len() > 1 => Cell::plain(format!("{} members", members.len())),
                        _ => Cell::some(it.member.as_ref()),
                    },
                ]
            };
            let reached = if group.kind == SHARE { ">start" } else { ">committed" };
            let columns = ["topic", ">partition", reached, ">latest", ">lag", "member"];
            page.table(&columns, group.offsets.iter().map(row).collect());
        }
    }
}

pub(super) async fn run(args: &DescribeArgs) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    let mut all = Vec::with_capacity(args.names.len());
    for name in &args.names {
        all.push(describe(&cluster, name, &args.output).await?);
    }
    args.output.show(&GroupDetailsList(all))
}

async fn describe(cluster: &Arc<Cluster>, name: &str, output: &OutputArgs) -> Result<GroupDetails, ToolError> {
    let group = match cluster.group(name).await {
        Ok(group) => group,
        Err(problem) => return Err(with_group_hint(cluster, name, problem).await),
    };
    let reached = GroupProgress::ask(cluster, name, group.kind).await?;
    let assigned = group.members.iter().flat_map(|member| &member.partitions);
    let partitions: BTreeSet<&TopicPartition> = reached.partitions().chain(assigned).collect();
    // A topic that was deleted has no end, and what was committed for it may still be there.
    let there = cluster.partitions().await?;
    let asked = partitions.iter().filter(|it| there.contains(**it));
    let asked: Vec<TopicPartition> = asked.map(|it| (*it).clone()).collect();
    let latest = offsets_at_hand(cluster, &asked, OffsetSpec::Latest, output).await?;
    let offsets = reached.offsets(&group.members, &latest);
    Ok(GroupDetails {
        name: name.to_owned(),
        state: group.state,
        kind: group.kind,
        assignor: group.assignor,
        lag: lag_of(&offsets, &there),
        members: (group.members.iter())
            .map(|member| Member {
                id: member.id.clone(),
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                host: member.host.clone(),
                partitions: member.partitions.len(),
            })
            .collect(),
        offsets,
    })
}
