//! `weir link …`.

mod create_alter;
mod promote;
mod report;

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use client::Cluster;
use client::admin::ConfigChange;
use link::Status;
use link::definition::COPIED_RULE;

use super::cluster_args::{ClusterArgs, block_on};
use super::error::{ToolError, did_you_mean};
use super::output::OutputArgs;
use create_alter::{AlterArgs, CreateArgs};
use promote::PromoteArgs;
use report::{LinkConfig, LinkList, StatusReport};

/// Between two questions to the brokers.
const PAUSE: Duration = Duration::from_millis(100);
/// So long the controller's next look is waited for; then its last one is shown.
const FRESH_WITHIN: Duration = Duration::from_secs(5);
/// So many notes of access rules are removed by one request.
const NOTES_AT_ONCE: usize = 1_000;

/// Arguments of `weir link`.
#[derive(Debug, Args)]
pub struct LinkArgs {
    #[command(subcommand)]
    command: LinkCommand,
}

#[derive(Debug, Subcommand)]
enum LinkCommand {
    /// Start mirroring topics from another cluster, with their offsets, settings, groups and ACLs
    ///
    /// Mirror topics serve consumers, but are read-only until the link is promoted.
    Create(CreateArgs),
    /// Change a link's topics, groups, rate limit or credentials
    Alter(AlterArgs),
    /// List links
    List(ClientArgs),
    /// Show each topic's lag, the differences from the source, and whether it is safe to switch
    Status(NamedLinkArgs),
    /// Wait until the mirror has caught up and the source is idle, then end the link and make its topics writable
    Promote(PromoteArgs),
    /// Delete a link that is promoted or has no topics, including its credentials
    Delete(NamedLinkArgs),
}

#[derive(Debug, Args)]
struct ClientArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
struct NamedLinkArgs {
    /// Link name
    name: String,
    #[command(flatten)]
    common: ClientArgs,
}

/// Runs `weir link …`.
pub(super) fn run(args: &LinkArgs) -> Result<(), ToolError> {
    block_on(async {
        match &args.command {
            LinkCommand::Create(args) => create_alter::create(args).await,
            LinkCommand::Alter(args) => create_alter::alter(args).await,
            LinkCommand::List(common) => list(common).await,
            LinkCommand::Status(named) => {
                let cluster = named.connect().await?;
                named
                    .show(&cluster, fresh(&cluster, &named.name, FRESH_WITHIN).await?)
                    .await
            }
            LinkCommand::Promote(args) => promote::run(args).await,
            LinkCommand::Delete(named) => {
                delete(&*named.connect().await?, &named.name).await?;
                named.common.output.tell(&format!("deleted link {}", named.name));
                Ok(())
            }
        }
    })
}

impl NamedLinkArgs {
    /// The cluster, if it has the link.
    async fn connect(&self) -> Result<std::sync::Arc<Cluster>, ToolError> {
        let cluster = self.common.cluster.connect().await?;
        let names = link::names(&cluster).await?;
        if !names.contains(&self.name) {
            let (name, near) = (&self.name, did_you_mean(&self.name, names.iter().map(String::as_str)));
            return Err(ToolError::Failed(format!(
                "link {name} does not exist{near}\n  list the links with `weir link list`"
            )));
        }
        Ok(cluster)
    }

    async fn show(&self, cluster: &Cluster, status: Status) -> Result<(), ToolError> {
        let link = LinkConfig::of(cluster, &self.name).await?;
        self.common.output.show(&StatusReport::new(link, status))
    }
}

async fn list(common: &ClientArgs) -> Result<(), ToolError> {
    let cluster = common.cluster.connect().await?;
    let mut links = Vec::new();
    for name in link::names(&cluster).await? {
        links.push(LinkConfig::of(&cluster, &name).await?);
    }
    if links.is_empty() {
        common.output.tell("no links");
    }
    common.output.show(&LinkList(links))
}

/// Whether the controller has begun its look after a moment.
fn is_after(status: &Status, moment: Duration) -> bool {
    status.age_ms.is_some_and(|age| u128::from(age) < moment.as_millis())
}

/// How a link stands by a look that begins after this call, if that comes in time.
async fn fresh(cluster: &Cluster, name: &str, within: Duration) -> Result<Status, ToolError> {
    let began = Instant::now();
    loop {
        let asked = began.elapsed();
        let mut status = Status::of(&link::reports(cluster, name).await?);
        if is_after(&status, asked) {
            return Ok(status);
        }
        if asked >= within {
            (status.obstacles).push(
                "the controller is slow to compare the clusters, so this status is from an earlier check".to_owned(),
            );
            return Ok(status);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The names of all that is set on a link.
async fn settings_of(cluster: &Cluster, name: &str) -> Result<Vec<String>, ToolError> {
    let entries = cluster
        .controller()
        .await?
        .configs(&link::resource(name), false)
        .await?;
    Ok(entries
        .into_iter()
        .filter(|it| !it.read_only)
        .map(|it| it.name)
        .collect())
}

/// The rules that it has made stay.
async fn delete(cluster: &Cluster, name: &str) -> Result<(), ToolError> {
    let (resource, mut all) = (link::resource(name), settings_of(cluster, name).await?);
    // The notes go first, and only those that one request has no room for: whether it may go at all is said at the last.
    all.sort_by_key(|setting| !setting.starts_with(COPIED_RULE));
    let all: Vec<_> = all.into_iter().map(ConfigChange::Unset).collect();
    if all.len() > NOTES_AT_ONCE && !LinkConfig::of(cluster, name).await?.promoted {
        return Err(ToolError::Failed(format!(
            "promote the link first with `weir link promote {name}`"
        )));
    }
    for some in all.rchunks(NOTES_AT_ONCE).rev() {
        cluster.alter_configs(&resource, some, false).await?;
    }
    Ok(())
}
