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

use super::cluster_args::ClientArgs;
use super::error::{ToolError, bail, did_you_mean};
use create_alter::{AlterArgs, CreateArgs};
use promote::PromoteArgs;
use report::{LinkConfig, StatusReport};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the controller's next check of a link, before showing the previous one.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// A link stores one setting per copied ACL, so deleting it can take several requests.
const MAX_UNSETS_PER_REQUEST: usize = 1_000;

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
struct NamedLinkArgs {
    /// Link name
    name: String,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &LinkArgs) -> Result<(), ToolError> {
    match &args.command {
        LinkCommand::Create(args) => create_alter::create(args).await,
        LinkCommand::Alter(args) => create_alter::alter(args).await,
        LinkCommand::List(client) => list(client).await,
        LinkCommand::Status(named) => {
            let cluster = named.connect().await?;
            named
                .show(&cluster, fresh_status(&cluster, &named.name, STATUS_TIMEOUT).await?)
                .await
        }
        LinkCommand::Promote(args) => promote::run(args).await,
        LinkCommand::Delete(named) => {
            delete(&*named.connect().await?, &named.name).await?;
            named.client.note(&format!("deleted link {}", named.name));
            Ok(())
        }
    }
}

impl NamedLinkArgs {
    /// Connects, and fails if the link does not exist.
    async fn connect(&self) -> Result<std::sync::Arc<Cluster>, ToolError> {
        let cluster = self.client.connect().await?;
        let names = link::names(&cluster).await?;
        if !names.contains(&self.name) {
            let (name, near) = (&self.name, did_you_mean(&self.name, names.iter().map(String::as_str)));
            bail!("link {name} does not exist{near}\n  list the links with `weir link list`");
        }
        Ok(cluster)
    }

    async fn show(&self, cluster: &Cluster, status: Status) -> Result<(), ToolError> {
        let link = LinkConfig::fetch(cluster, &self.name).await?;
        self.client.show(&StatusReport::new(link, status))
    }
}

async fn list(client: &ClientArgs) -> Result<(), ToolError> {
    let cluster = client.connect().await?;
    let mut links = Vec::new();
    for name in link::names(&cluster).await? {
        links.push(LinkConfig::fetch(&cluster, &name).await?);
    }
    client.output.show_list(&links, "no links")
}

/// Whether the controller started its check less than `max_age` ago.
fn is_fresh(status: &Status, max_age: Duration) -> bool {
    status.age_ms.is_some_and(|age| u128::from(age) < max_age.as_millis())
}

/// Returns a link's status from a check that starts after this call, or the previous status after the timeout.
async fn fresh_status(cluster: &Cluster, name: &str, timeout: Duration) -> Result<Status, ToolError> {
    let started = Instant::now();
    loop {
        let elapsed = started.elapsed();
        let mut status = Status::of(&link::reports(cluster, name).await?);
        if is_fresh(&status, elapsed) {
            return Ok(status);
        }
        if elapsed >= timeout {
            (status.obstacles).push(
                "the controller is slow to compare the clusters, so this status is from an earlier check".to_owned(),
            );
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn setting_names(cluster: &Cluster, name: &str) -> Result<Vec<String>, ToolError> {
    let controller = cluster.controller().await?;
    let entries = controller.configs(&link::resource(name), false).await?.into_iter();
    Ok(entries.filter(|it| !it.read_only).map(|it| it.name).collect())
}

/// Deletes a link. The ACLs that it copied remain.
async fn delete(cluster: &Cluster, name: &str) -> Result<(), ToolError> {
    let (resource, mut all) = (link::resource(name), setting_names(cluster, name).await?);
    // The broker validates the deletion only in the last request, which empties the link. So that request is filled
    // first, and earlier ones remove only the copied-ACL settings that do not fit in it.
    all.sort_by_key(|setting| !setting.starts_with(COPIED_RULE));
    let all: Vec<_> = all.into_iter().map(ConfigChange::Unset).collect();
    if all.len() > MAX_UNSETS_PER_REQUEST && !LinkConfig::fetch(cluster, name).await?.promoted {
        bail!("promote the link first with `weir link promote {name}`");
    }
    for chunk in all.rchunks(MAX_UNSETS_PER_REQUEST).rev() {
        cluster.alter_configs(&resource, chunk, false).await?;
    }
    Ok(())
}
