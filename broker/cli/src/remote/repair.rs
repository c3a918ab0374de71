//! `weir remote repair`: asks the controller to repair the store, then each leader to repair its remote log.

use clap::Args;
use client::Cluster;
use node::metadata::remote_repair::{Options, Reply, Request};
use serde::Serialize;

use crate::cluster_args::{ClientArgs, unknown_topic_error};
use crate::error::{ToolError, explain};
use crate::output::{Cell, Page, Report};

#[derive(Debug, Args)]
pub(super) struct RepairArgs {
    /// Topics, or partitions as shown by `weir remote verify` [default: only the store's owner object]
    #[arg(value_name = "TOPIC[-N]")]
    names: Vec<String>,
    /// Repair even if records are lost by it
    #[arg(long)]
    accept_loss: bool,
    /// Download every segment, to find corruption inside it
    #[arg(long)]
    deep: bool,
    /// After `weir cluster recover --data-dir`: the topics' settings are right, so remote records may be deleted by them again
    #[arg(long)]
    confirm_recovery: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct Repairs {
    store: Repair,
    partitions: Vec<Repair>,
}

#[derive(Debug, Default, Serialize)]
struct Repair {
    name: String,
    problems: Vec<String>,
    /// What the repair discards.
    losses: Vec<String>,
    repaired: bool,
    /// Why the repair failed.
    error: Option<String>,
}

impl Repair {
    fn is_ok(&self) -> bool {
        self.error.is_none() && (self.repaired || self.problems.is_empty())
    }
}

impl Report for Repairs {
    fn draw(&self, page: &mut Page) {
        for it in [&self.store].into_iter().chain(&self.partitions) {
            let name = &it.name;
            it.problems
                .iter()
                .for_each(|problem| page.line(Cell::plain(format!("{name}: {problem}"))));
            let verb = if it.repaired { "discarded" } else { "would discard" };
            it.losses
                .iter()
                .for_each(|loss| page.line(Cell::bad(format!("{name}: {verb}: {loss}"))));
            page.line(match &it.error {
                Some(error) => Cell::bad(format!("{name}: {error}")),
                None if it.repaired => Cell::good(format!("{name}: repaired")),
                None if it.problems.is_empty() => Cell::good(format!("{name}: nothing to repair")),
                None if it.losses.is_empty() => Cell::bad(format!("{name}: nothing was changed")),
                None => Cell::bad(format!(
                    "{name}: nothing was changed; to repair it with this loss, add --accept-loss"
                )),
            });
        }
    }
}

pub(super) async fn run(args: &RepairArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let partitions = resolve_names(&cluster, &args.names).await?;
    let mut options = Options::default();
    (options.run, options.is_deep) = (rand::random(), args.deep);
    (options.accepts_loss, options.confirms_recovery) = (args.accept_loss, args.confirm_recovery);
    let mut repairs = Repairs {
        store: repair(&cluster, "store".to_owned(), Request::Store(options)).await,
        partitions: Vec::new(),
    };
    if repairs.store.is_ok() {
        for (topic, index) in partitions {
            let (name, request) = (format!("{topic}-{index}"), Request::Partition(topic, index, options));
            repairs.partitions.push(repair(&cluster, name, request).await);
        }
    }
    args.client.show(&repairs)?;
    ToolError::fail_silently_if(!repairs.store.is_ok() || !repairs.partitions.iter().all(Repair::is_ok))
}

async fn repair(cluster: &Cluster, name: String, request: Request) -> Repair {
    let mut repair = Repair {
        name,
        ..Repair::default()
    };
    match cluster.repair_remote(&request).await {
        Ok(Some(Reply::Ended(it))) => {
            (repair.problems, repair.losses, repair.repaired) = (it.problems, it.losses, it.repaired)
        }
        Ok(Some(Reply::Failed(reason))) => repair.error = Some(reason),
        Ok(_) => repair.error = Some("the broker is not a Weir release with tiered storage".to_owned()),
        Err(problem) => repair.error = Some(explain(&problem)),
    }
    repair
}

/// Resolves `TOPIC` and `TOPIC-N` arguments. An ambiguous name is treated as a topic.
async fn resolve_names(cluster: &Cluster, names: &[String]) -> Result<Vec<(String, i32)>, ToolError> {
    let (all, mut named) = (cluster.partitions().await?, Vec::new());
    for name in names {
        let mut found: Vec<_> = all.iter().filter(|(topic, _)| topic == name).collect();
        if found.is_empty() {
            found.extend(all.iter().find(|(topic, index)| format!("{topic}-{index}") == *name));
        }
        if found.is_empty() {
            return Err(unknown_topic_error(cluster, name).await);
        }
        named.extend(found.into_iter().cloned());
    }
    Ok(named)
}
