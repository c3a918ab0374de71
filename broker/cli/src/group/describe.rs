//! `weir group describe`.

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use clap_complete::ArgValueCompleter;
use serde::Serialize;

use super::list::state_cell;
use super::{SHARE_GROUP_TYPE, with_group_hint};
use crate::cluster_args::ClientArgs;
use crate::dynamic_completion;
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report, Table};
use crate::partitions::available_offsets;
use client::Cluster;
use client::admin::{IfDeleted, OffsetSpec, TopicPartition};
use weir_health::{GroupOffset, GroupProgress, lag_of};

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Group names
    #[arg(required = true, value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::groups))]
    names: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct GroupDetails {
    name: String,
    state: String,
    kind: &'static str,
    assignor: String,
    /// The total lag over all partitions.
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

impl Report for Vec<GroupDetails> {
    fn draw(&self, page: &mut Page) {
        for group in self {
            page.heading(&format!("group {}", group.name));
            page.fields([
                ("state", state_cell(&group.state)),
                ("kind", Cell::plain(group.kind)),
                ("assignor", Cell::dash_if_empty(&group.assignor)),
                ("lag", lag_cell(group.lag)),
            ]);
            Table::of(&group.members)
                .column("member", |it| Cell::plain(&it.id))
                .column("instance", |it| Cell::or_dash(it.instance.as_ref()))
                .column("client", |it| Cell::plain(&it.client_id))
                .column("host", |it| Cell::plain(&it.host))
                .column(">partitions", |it| Cell::plain(it.partitions))
                .draw(page);
            let title = if group.kind == SHARE_GROUP_TYPE {
                ">start"
            } else {
                ">committed"
            };
            Table::of(&group.offsets)
                .column("topic", |it| Cell::strong(&it.topic))
                .column(">partition", |it| Cell::plain(it.partition))
                .column(title, |it| Cell::or_dash(it.committed))
                .column(">latest", |it| Cell::or_dash(it.latest))
                .column(">lag", |it| lag_cell(it.lag))
                .column("member", |it| match &it.members {
                    Some(members) if members.len() > 1 => Cell::plain(format!("{} members", members.len())),
                    _ => Cell::or_dash(it.member.as_ref()),
                })
                .draw(page);
        }
    }
}

pub(super) async fn run(args: &DescribeArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let mut all = Vec::with_capacity(args.names.len());
    for name in &args.names {
        all.push(describe(&cluster, name, &args.client.output).await?);
    }
    args.client.show(&all)
}

async fn describe(cluster: &Arc<Cluster>, name: &str, output: &OutputArgs) -> Result<GroupDetails, ToolError> {
    let group = match cluster.group(name).await {
        Ok(group) => group,
        Err(problem) => return Err(with_group_hint(cluster, name, problem).await),
    };
    let progress = GroupProgress::fetch(cluster, name, group.kind).await?;
    let assigned = group.members.iter().flat_map(|member| &member.partitions);
    let partitions: BTreeSet<&TopicPartition> = progress.partitions().chain(assigned).collect();
    // Committed offsets can outlive a deleted topic, which has no end offsets to query.
    let existing = cluster.partitions().await?;
    let wanted = partitions.iter().filter(|it| existing.contains(**it));
    let wanted: Vec<TopicPartition> = wanted.map(|it| (*it).clone()).collect();
    let latest = available_offsets(cluster, &wanted, OffsetSpec::Latest, IfDeleted::Skip, output).await?;
    let offsets = progress.offsets(&group.members, &latest);
    Ok(GroupDetails {
        name: name.to_owned(),
        state: group.state,
        kind: group.kind,
        assignor: group.assignor,
        lag: lag_of(&offsets, &existing),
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

fn lag_cell(lag: Option<i64>) -> Cell {
    if lag == Some(0) {
        Cell::good(0)
    } else {
        Cell::or_dash(lag)
    }
}
