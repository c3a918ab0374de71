//! `weir view wait`, `resume` and `delete`.

use std::time::{Duration, Instant};

use clap::Args;
use client::admin::{ConfigChange, Resource};
use weir_view::{PartitionDescription, RESUME_SETTING, SETTING, ViewState};

use super::describe::{DescribeArgs, ViewInfo};
use super::parse_duration_ms;
use crate::cluster_args::{existing_topic, find_topic, topic_setting};
use crate::confirm::{confirm, warn};
use crate::error::{ToolError, bail};
use crate::outcomes::Outcome;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long `resume` waits for all partitions to reach the record, and then for the view to pass it.
const RESUME_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Fail after this time, such as 30s [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = parse_duration_ms)]
    max_wait: Option<i64>,
    #[command(flatten)]
    view: DescribeArgs,
}

#[derive(Debug, Args)]
pub(super) struct ResumeArgs {
    /// Confirm that the view may differ from its source from now on
    #[arg(long, required = true)]
    accept_loss: bool,
    #[command(flatten)]
    view: DescribeArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    view: DescribeArgs,
}

pub(super) async fn wait(args: &WaitArgs) -> Result<(), ToolError> {
    let (started, view) = (Instant::now(), &args.view);
    // If the source is a view too, it must catch up first. Names can form a cycle after a source was deleted.
    let (mut sources, mut next) = (Vec::new(), view.fetch("").await?);
    while !sources.contains(&next.source)
        && let Ok(source) = view.fetch_view(&next.source, "").await
    {
        sources.push(std::mem::replace(&mut next, source).source.clone());
    }
    for source in sources.iter().rev() {
        await_caught_up(args, source, started).await?;
    }
    view.output.show(&await_caught_up(args, &view.name, started).await?)
}

async fn await_caught_up(
    WaitArgs { max_wait, view }: &WaitArgs,
    name: &str,
    started: Instant,
) -> Result<ViewInfo, ToolError> {
    let mut goal: Option<Vec<i64>> = None;
    let mut has_reported_pause = false;
    loop {
        let described = view.fetch_view(name, "").await?;
        let reason = described.reason.as_ref().map_or(String::new(), |it| format!(": {it}"));
        // Wait for the first end offsets seen, because a busy source always has newer records.
        goal = goal.or_else(|| described.source_ends.clone());
        let has_reached = |offsets: &[i64]| {
            let is_beyond = |(index, end): (usize, &i64)| offsets.get(index).unwrap_or(&0) >= end;
            goal.as_ref().is_some_and(|ends| ends.iter().enumerate().all(is_beyond))
        };
        let mut partitions = described.partitions.iter();
        if described.state == ViewState::Running && partitions.all(|it| has_reached(&it.source_offsets)) {
            return Ok(described);
        }
        let timed_out = max_wait.is_some_and(|ms| started.elapsed().as_millis() >= ms as u128);
        match described.state {
            ViewState::Stopped => {
                bail!(
                    "view '{name}' is stopped{reason}\n  {}",
                    described.remedy().unwrap_or_default()
                )
            }
            state if timed_out => {
                let state = state.name();
                bail!("view '{name}' has not caught up; it is {state}{reason}");
            }
            ViewState::Paused if !has_reported_pause && started.elapsed() >= Duration::from_secs(1) => {
                has_reported_pause = true;
                warn(&format!("waiting for view '{name}', which is paused{reason}"));
            }
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

pub(super) async fn resume(ResumeArgs { view, .. }: &ResumeArgs) -> Result<(), ToolError> {
    let (described, name) = (view.fetch("").await?, &view.name);
    if described.state != ViewState::Stopped && described.awaited_schemas.is_empty() {
        return Outcome::skipped(name, "is not stopped").show("view", "resumed", &view.output);
    }
    let cluster = view.cluster.connect().await?;
    let source = find_topic(&cluster, &described.source).await?;
    if source.map(|it| node::topic_id::encode(it.id)).as_ref() != Some(&described.definition.source_id) {
        bail!("the source of view '{name}' was deleted: delete the view and create it again");
    }
    // A partition that has yet to reach the record would need another resume.
    let has_arrived = |it: &PartitionDescription| it.reason.is_some() || it.lag_offsets == Some(0);
    let halted = poll(view, |it| it.partitions.iter().all(has_arrived)).await?;
    let count = topic_setting(&cluster, name, RESUME_SETTING).await?;
    let count = count
        .and_then(|it| it.parse::<i64>().ok())
        .unwrap_or(0)
        .saturating_add(1);
    let change = ConfigChange::Set(RESUME_SETTING.to_owned(), count.to_string());
    cluster.alter_configs(&Resource::topic(name), &[change], false).await?;
    // The next command should not see the old state.
    poll(view, |it| match it.state {
        ViewState::Running => true,
        _ => it.reason != halted.reason && (it.state == ViewState::Stopped || !it.awaited_schemas.is_empty()),
    })
    .await?;
    Outcome::done(name).show("view", "resumed", &view.output)
}

/// Describes a view until it meets the condition, or for [`RESUME_WAIT`].
async fn poll(view: &DescribeArgs, is_done: impl Fn(&ViewInfo) -> bool) -> Result<ViewInfo, ToolError> {
    let started = Instant::now();
    loop {
        let described = view.fetch("").await?;
        if is_done(&described) || started.elapsed() >= RESUME_WAIT {
            return Ok(described);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn delete(DeleteArgs { yes, view }: &DeleteArgs) -> Result<(), ToolError> {
    let (cluster, name) = (view.cluster.connect().await?, &view.name);
    existing_topic(&cluster, name).await?;
    if topic_setting(&cluster, name, SETTING).await?.is_none() {
        bail!("'{name}' is not a view: use `weir topic delete`");
    }
    confirm(
        *yes,
        &format!("Delete view {name}? A new one sees only what its source still retains."),
    )?;
    for outcome in cluster.delete_topics(&[name]).await? {
        outcome?;
    }
    Outcome::done(name).show("view", "deleted", &view.output)
}
