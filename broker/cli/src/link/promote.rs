//! `weir link promote`. Before its one change of the link it can be interrupted; after that the brokers finish by themselves.

use std::time::{Duration, Instant};

use clap::Args;
use client::Cluster;
use client::admin::ConfigChange;
use link::Status;
use link::definition::PROMOTED;

use super::report::LinkConfig;
use super::{FRESH_WITHIN, NamedLinkArgs, PAUSE, fresh, is_after};
use crate::confirm::confirm;
use crate::error::ToolError;

/// What is waited for is told no more often.
const TOLD_EACH: Duration = Duration::from_secs(2);

/// Arguments of `weir link promote`.
#[derive(Debug, Args)]
pub(super) struct PromoteArgs {
    /// Give up after this long without changing anything [default: never]
    #[arg(long, value_name = "SECONDS", conflicts_with = "force")]
    wait: Option<u64>,
    /// Promote without waiting, for example if the source is lost; unmirrored records are left behind and open transactions are
    /// aborted
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation of --force
    #[arg(long, short = 'y')]
    yes: bool,
    #[command(flatten)]
    named: NamedLinkArgs,
}

pub(super) async fn run(args: &PromoteArgs) -> Result<(), ToolError> {
    let (name, cluster) = (&args.named.name, args.named.connect().await?);
    if !LinkConfig::of(&cluster, name).await?.promoted {
        if args.force {
            let obstacles = fresh(&cluster, name, FRESH_WITHIN).await?.obstacles;
            obstacles.iter().for_each(|it| args.named.common.output.tell(it));
            confirm(
                args.yes,
                &format!("Promote {name} now, without the data that has not been mirrored?"),
            )?;
        } else {
            until_safe(&cluster, args).await?;
        }
        let promoted = ConfigChange::Set(PROMOTED.to_owned(), true.to_string());
        cluster.alter_configs(&link::resource(name), &[promoted], false).await?;
    }
    let began = Instant::now();
    loop {
        let asked = began.elapsed();
        let status = Status::of(&link::reports(&cluster, name).await?);
        if is_after(&status, asked) && status.is_released {
            return args.named.show(&cluster, status).await;
        }
        if asked >= cluster.timeout() {
            args.named.show(&cluster, status).await?;
            let problem = "the link is promoted, but not all topics are writable yet: they will be when their partitions have leaders";
            return Err(ToolError::Failed(format!("{problem}\n  see `weir cluster health`")));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn until_safe(cluster: &Cluster, args: &PromoteArgs) -> Result<(), ToolError> {
    let (began, mut told, mut told_at) = (Instant::now(), String::new(), Duration::ZERO);
    loop {
        let status = fresh(cluster, &args.named.name, cluster.timeout()).await?;
        if status.obstacles.is_empty() {
            return Ok(());
        }
        let obstacles = status.obstacles.join("\n  ");
        if args.wait.is_some_and(|seconds| began.elapsed().as_secs() >= seconds) {
            return Err(ToolError::Failed(format!(
                "it is not safe to switch, and nothing was changed:\n  {obstacles}"
            )));
        }
        if obstacles != told && (told.is_empty() || began.elapsed() >= told_at + TOLD_EACH) {
            args.named.common.output.tell(&format!("waiting:\n  {obstacles}"));
            (told, told_at) = (obstacles, began.elapsed());
        }
    }
}
