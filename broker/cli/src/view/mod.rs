//! `weir view …`.

mod create;
mod describe;
mod manage;
mod sample;

use clap::{Args, Subcommand};

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;

pub(crate) use describe::{ViewInfo, views_of};

/// Arguments of `weir view`.
#[derive(Debug, Args)]
pub struct ViewArgs {
    #[command(subcommand)]
    command: ViewCommand,
}

#[derive(Debug, Subcommand)]
enum ViewCommand {
    /// Create a view: a read-only table with the latest value of each key of a topic, or with aggregates of its records
    Create(Box<create::CreateArgs>),
    /// Show a view's definition, state, lag and skipped records
    Describe(describe::DescribeArgs),
    /// List views with their state and lag
    List(ClientArgs),
    /// Wait until a view has all records that its source has now
    Wait(manage::WaitArgs),
    /// Continue a view past the record or the gap at which it has stopped, or past a schema that it waits for
    Resume(manage::ResumeArgs),
    /// Delete a view; its source is not changed
    Delete(manage::DeleteArgs),
}

pub(super) async fn run(args: &ViewArgs) -> Result<(), ToolError> {
    match &args.command {
        ViewCommand::Create(args) => create::run(args).await,
        ViewCommand::Describe(args) => describe::describe(args).await,
        ViewCommand::List(args) => describe::list(args).await,
        ViewCommand::Wait(args) => manage::wait(args).await,
        ViewCommand::Resume(args) => manage::resume(args).await,
        ViewCommand::Delete(args) => manage::delete(args).await,
    }
}

/// Parses a duration such as `500ms`, `1m` or `7d` into milliseconds. A day has 24 hours.
fn parse_duration_ms(text: &str) -> Result<i64, String> {
    let days = jiff::SpanRelativeTo::days_are_24_hours();
    let duration = text.parse::<jiff::Span>().and_then(|span| span.to_duration(days)).ok();
    let ms = duration
        .and_then(|it| i64::try_from(it.as_millis()).ok())
        .filter(|ms| *ms > 0);
    ms.ok_or_else(|| "expected a duration such as 500ms, 30s, 1m, 12h or 7d".to_owned())
}
