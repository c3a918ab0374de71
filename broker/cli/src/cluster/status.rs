//! `weir cluster status`: how each node stands, and whether it may be stopped or replaced now.

use clap::Args;
use serde::{Deserialize, Serialize};

use super::spare::SpareArgs;
use crate::cluster_args::{ClusterArgs, block_on};
use crate::door::{Asked, Door};
use crate::error::ToolError;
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

/// How a cluster stands, as one of its nodes says.
#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    pub controller: Option<i32>,
    pub nodes: Vec<Node>,
    pub lacking: Vec<Lacking>,
    #[serde(default)]
    pub relayed: Vec<Relayed>,
    /// Pairs of running nodes of which the second does not hear the first. Known only if several nodes were asked.
    #[serde(skip)]
    pub unheard: Vec<(i32, i32)>,
}

/// A link between two nodes that does not work, and the node that relays for it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Relayed {
    pub from: i32,
    pub to: i32,
    pub through: i32,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Node {
    pub id: i32,
    pub lives: bool,
    pub to_be_replaced: bool,
    pub leads: usize,
    pub replicas: usize,
    pub needed_by: Vec<String>,
    pub not_spread: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Lacking {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    in_sync: Vec<i32>,
    moving: bool,
    /// The replicas that cannot go on, the one that has most first.
    #[serde(default)]
    pub(super) stranded: Vec<Stranded>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Stranded {
    pub(super) node: i32,
    pub(super) end: i64,
    pub(super) damaged: bool,
}

impl Lacking {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    fn remark(&self) -> Cell {
        match self.stranded.iter().find(|it| it.damaged) {
            Some(damaged) => Cell::bad(format!("damaged on node {}", damaged.node)),
            None => Cell::plain(if self.moving { "replicas move" } else { "" }),
        }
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

impl Node {
    fn state(&self) -> Cell {
        match (self.lives, self.to_be_replaced) {
            (true, _) => Cell::good("alive"),
            (false, true) => Cell::bad("waits for an empty node"),
            (false, false) => Cell::bad("not heard"),
        }
    }

    /// Whether the cluster goes on without it.
    fn may_go(&self) -> Cell {
        match (&self.needed_by[..], &self.not_spread[..]) {
            ([], []) => Cell::good("yes"),
            ([], alone) => Cell::plain(format!("yes, but for {}", named(alone))),
            (needed, _) => Cell::bad(format!("no: {}", named(needed))),
        }
    }
}

impl Report for Status {
    fn draw(&self, page: &mut Page) {
        page.facts([("controller", Cell::some(self.controller))]);
        page.heading("nodes");
        let row = |it: &Node| {
            let (leads, replicas) = (Cell::plain(it.leads), Cell::plain(it.replicas));
            vec![Cell::strong(it.id), it.state(), leads, replicas, it.may_go()]
        };
        let columns = [">id", "state", ">leads", ">replicas", "can be spared"];
        page.table(&columns, self.nodes.iter().map(row).collect());
        if !self.lacking.is_empty() {
            page.heading("partitions that lack something");
            let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
            let row = |it: &Lacking| {
                let leader = it.leader.map_or_else(|| Cell::bad("none"), Cell::plain);
                vec![
                    Cell::strong(it.name()),
                    leader,
                    Cell::plain(list(&it.replicas)),
                    Cell::plain(list(&it.in_sync)),
                    it.remark(),
                ]
            };
            let columns = ["partition", "leader", "replicas", "in sync", ""];
            page.table(&columns, self.lacking.iter().map(row).collect());
        }
    }
}

/// Asks a node how the cluster stands.
pub(crate) async fn ask(cluster: &ClusterArgs) -> Result<Status, ToolError> {
    ask_at(&Door::new(cluster)?).await
}

/// The same at this door.
pub(super) async fn ask_at(door: &Door) -> Result<Status, ToolError> {
    let answer = door.ask(Asked {
        path: "/cluster".to_owned(),
        ..Asked::default()
    });
    let unreadable = |problem| ToolError::Failed(format!("the answer of the broker cannot be read: {problem}"));
    serde_json::from_slice(&answer.await?.body).map_err(unreadable)
}

pub(super) fn run(args: &StatusArgs) -> Result<(), ToolError> {
    block_on(async {
        let (status, verdict) = args.spare.awaited(&args.cluster).await?;
        args.output.show(&status)?;
        verdict
    })
}
