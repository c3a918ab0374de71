//! `weir group delete`.

use clap::Args;
use clap_complete::ArgValueCompleter;

use super::with_group_hint;
use crate::cluster_args::ClientArgs;
use crate::confirm::confirm;
use crate::dynamic_completion;
use crate::error::{ToolError, explain};
use crate::outcomes::{Outcome, Outcomes};

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Group names
    #[arg(required = true, value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::groups))]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &DeleteArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let list = args.names.join(", ");
    confirm(args.yes, &format!("Delete {list} and all committed offsets?"))?;
    let mut outcomes = Outcomes::new("group", "deleted");
    for name in &args.names {
        outcomes.push(match cluster.delete_group(name).await {
            Ok(()) => Outcome::done(name),
            // For a single group, return the error with a hint instead of a table.
            Err(problem) if args.names.len() == 1 => return Err(with_group_hint(&cluster, name, problem).await),
            Err(problem) => Outcome::failed(name, explain(&problem)),
        });
    }
    outcomes.show(&args.client.output)
}
