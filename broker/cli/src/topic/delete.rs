//! `weir topic delete`.

use clap::Args;
use clap_complete::ArgValueCompleter;

use crate::cluster_args::{ClientArgs, with_topic_hint};
use crate::confirm::confirm;
use crate::dynamic_completion;
use crate::error::{ToolError, explain};
use crate::outcomes::{Outcome, Outcomes};
use client::ErrorCode;

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Topic names
    #[arg(required = true, value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::topics))]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Ignore topics that do not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &DeleteArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let list = args.names.join(", ");
    confirm(args.yes, &format!("Delete {list} and all records?"))?;
    let names: Vec<&str> = args.names.iter().map(String::as_str).collect();
    let mut outcomes = Outcomes::new("topic", "deleted");
    for (name, outcome) in names.iter().zip(cluster.delete_topics(&names).await?) {
        let is_missing = |code| code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        outcomes.push(match outcome {
            Ok(()) => Outcome::done(name),
            Err(problem) if args.if_exists && is_missing(problem.code()) => Outcome::skipped(name, "does not exist"),
            // For a single topic, return the error with a hint instead of a table.
            Err(problem) if names.len() == 1 => return Err(with_topic_hint(&cluster, name, problem).await),
            Err(problem) => Outcome::failed(name, explain(&problem)),
        });
    }
    outcomes.show(&args.client.output)
}
