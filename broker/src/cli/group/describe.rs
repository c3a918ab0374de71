//! `weir group describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clap::Args;
use clap_complete::ArgValueCompleter;
use serde::Serialize;

use super::list::state_cell;
use super::{SHARE, with_group_hint};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::complete;
use crate::cli::error::ToolError;
use crate::cli::output::{Cell, OutputArgs, Page, Report};
use crate::cli::partitions::offsets_at_hand;
use client::Cluster;
use client::admin::{OffsetSpec, TopicPartition};

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Names of the groups
    #[arg(required = true, value_name = "NAME", add = ArgValueCompleter::new(complete::groups))]
    names: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct Described {
    name: String,
    state: String,
    kind: &'static str,
    assignor: String,
    /// Records between what is committed and the end, over all partitions.
    lag: Option<i64>,
    members: Vec<Member>,
    offsets: Vec<Offset>,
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
struct Offset {
    topic: String,
    partition: i32,
    /// The next offset to read, or the first that a share group is not done with; absent if there is none.
    committed: Option<i64>,
    latest: Option<i64>,
    lag: Option<i64>,
    /// The member that reads it; the first of them, where several do.
    member: Option<String>,
    /// In a share group: all that read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<Vec<String>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    metadata: String,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct AllDescribed(Vec<Described>);

impl Report for AllDescribed {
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
            let row = |it: &Offset| {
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
    args.output.show(&AllDescribed(all))
}

async fn describe(cluster: &Arc<Cluster>, name: &str, output: &OutputArgs) -> Result<Described, ToolError> {
    let group = match cluster.group(name).await {
        Ok(group) => group,
        Err(problem) => return Err(with_group_hint(cluster, name, problem).await),
    };
    let (committed, shared) = match group.kind {
        SHARE => (BTreeMap::new(), cluster.share_offsets(name).await?),
        _ => (cluster.committed(name).await?, BTreeMap::new()),
    };
    let mut owners: BTreeMap<TopicPartition, Vec<String>> = BTreeMap::new();
    for member in &group.members {
        for partition in &member.partitions {
            owners.entry(partition.clone()).or_default().push(member.id.clone());
        }
    }
    let partitions: BTreeSet<&TopicPartition> = committed.keys().chain(shared.keys()).chain(owners.keys()).collect();
    // A topic that was deleted has no end, and what was committed for it may still be there.
    let there = cluster.partitions().await?;
    let asked = partitions.iter().filter(|it| there.contains(**it));
    let asked: Vec<TopicPartition> = asked.map(|it| (*it).clone()).collect();
    let latest = offsets_at_hand(cluster, &asked, OffsetSpec::Latest, output).await?;
    let offsets = partitions.iter().map(|partition| {
        let committed = committed.get(*partition);
        let latest = latest.get(*partition).copied();
        let behind = |offset: i64| Some((latest? - offset).max(0));
        let (reached, lag) = match shared.get(*partition) {
            Some(it) => (it.start, it.lag),
            None => (
                committed.map(|it| it.offset),
                committed.and_then(|it| behind(it.offset)),
            ),
        };
        let owners = owners.get(*partition).cloned().unwrap_or_default();
        Offset {
            topic: partition.0.clone(),
            partition: partition.1,
            committed: reached,
            latest,
            lag,
            member: owners.first().cloned(),
            members: (group.kind == SHARE).then_some(owners),
            metadata: committed.map(|it| it.metadata.clone()).unwrap_or_default(),
        }
    });
    let offsets: Vec<Offset> = offsets.collect();
    Ok(Described {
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

/// How much the group has not read; `None` where it has not committed how far it is in a partition that has records, or nobody
/// knows where one of those that are there ends.
fn lag_of(offsets: &[Offset], there: &BTreeSet<TopicPartition>) -> Option<i64> {
    let is_gone = |offset: &Offset| !there.contains(&(offset.topic.clone(), offset.partition));
    let is_known = |offset: &Offset| offset.lag.is_some() || offset.latest == Some(0) || is_gone(offset);
    let is_whole = !offsets.is_empty() && offsets.iter().all(is_known);
    is_whole.then(|| {
        let lags = offsets.iter().filter_map(|offset| offset.lag);
        lags.fold(0, i64::saturating_add)
    })
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, Offset};

    #[test]
    fn a_lag_that_nobody_knows_is_not_0() {
        let there = BTreeSet::from([("t".to_owned(), 0)]);
        let lag_of = |offsets: &[Offset]| super::lag_of(offsets, &there);
        let offset = |committed: Option<i64>, latest: Option<i64>| Offset {
            topic: "t".to_owned(),
            partition: 0,
            committed,
            latest,
            lag: committed.zip(latest).map(|(committed, latest)| latest - committed),
            member: None,
            members: None,
            metadata: String::new(),
        };
        assert_eq!(lag_of(&[]), None);
        assert_eq!(lag_of(&[offset(None, Some(2))]), None);
        assert_eq!(lag_of(&[offset(Some(1), Some(3)), offset(None, Some(2))]), None);
        // Nothing is there to be read.
        assert_eq!(lag_of(&[offset(Some(1), Some(3)), offset(None, Some(0))]), Some(2));
        // It is out of service, or was deleted.
        assert_eq!(lag_of(&[offset(Some(5), None)]), None);
        let deleted = Offset {
            partition: 1,
            ..offset(Some(5), None)
        };
        assert_eq!(lag_of(&[deleted]), Some(0));
    }
}
