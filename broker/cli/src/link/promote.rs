//! `weir link promote`. It makes a single config change: interrupting before that changes nothing, and after it the
//! brokers finish on their own.

use std::time::{Duration, Instant};

use clap::Args;
use client::Cluster;
use client::admin::ConfigChange;
use link::Status;
use link::definition::PROMOTED;

use super::report::LinkConfig;
use super::{NamedLinkArgs, POLL_INTERVAL, STATUS_TIMEOUT, fresh_status, is_fresh};
use crate::confirm::confirm;
use crate::error::{ToolError, bail};

const MIN_PRINT_INTERVAL: Duration = Duration::from_secs(2);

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
    if !LinkConfig::fetch(&cluster, name).await?.promoted {
        if args.force {
            let obstacles = fresh_status(&cluster, name, STATUS_TIMEOUT).await?.obstacles;
            obstacles.iter().for_each(|it| args.named.client.note(it));
            confirm(
                args.yes,
                &format!("Promote {name} now, without the data that has not been mirrored?"),
            )?;
        } else {
            wait_until_safe(&cluster, args).await?;
        }
        let promoted = ConfigChange::Set(PROMOTED.to_owned(), true.to_string());
        cluster.alter_configs(&link::resource(name), &[promoted], false).await?;
    }
    let started = Instant::now();
    loop {
        let elapsed = started.elapsed();
        let status = Status::of(&link::reports(&cluster, name).await?);
        if is_fresh(&status, elapsed) && status.is_released {
            return args.named.show(&cluster, status).await;
        }
        if elapsed >= cluster.timeout() {
            args.named.show(&cluster, status).await?;
            let problem = "the link is promoted, but not all topics are writable yet: they will be when their partitions have leaders";
            bail!("{problem}\n  see `weir cluster health`");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn wait_until_safe(cluster: &Cluster, args: &PromoteArgs) -> Result<(), ToolError> {
    let (started, mut printed, mut printed_at) = (Instant::now(), String::new(), Duration::ZERO);
    loop {
        let status = fresh_status(cluster, &args.named.name, cluster.timeout()).await?;
        if status.obstacles.is_empty() {
            return Ok(());
        }
        let obstacles = status.obstacles.join("\n  ");
        if args.wait.is_some_and(|seconds| started.elapsed().as_secs() >= seconds) {
            bail!("it is not safe to switch, and nothing was changed:\n  {obstacles}");
        }
        if obstacles != printed && (printed.is_empty() || started.elapsed() >= printed_at + MIN_PRINT_INTERVAL) {
            args.named.client.note(&format!("waiting:\n  {obstacles}"));
            (printed, printed_at) = (obstacles, started.elapsed());
        }
    }
}
