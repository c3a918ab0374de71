//! `weir group …`.

mod delete;
mod describe;
mod list;
mod reset;

use clap::{Args, Subcommand};

use super::error::{ToolError, did_you_mean, failed};
use client::{ClientError, Cluster, ErrorCode};

/// The group type of share groups.
const SHARE_GROUP_TYPE: &str = "share";

/// Arguments of `weir group`.
#[derive(Debug, Args)]
pub struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List groups
    List(list::ListArgs),
    /// Describe groups: state, members, committed offsets and lag
    Describe(describe::DescribeArgs),
    /// Reset a group's offsets; without --execute, only print the plan
    Reset(reset::ResetArgs),
    /// Delete groups and their committed offsets
    Delete(delete::DeleteArgs),
}

pub(super) async fn run(args: &GroupArgs) -> Result<(), ToolError> {
    match &args.command {
        GroupCommand::List(args) => list::run(args).await,
        GroupCommand::Describe(args) => describe::run(args).await,
        GroupCommand::Reset(args) => reset::run(args).await,
        GroupCommand::Delete(args) => delete::run(args).await,
    }
}

/// Converts a client error, suggesting a similar name if the group does not exist.
async fn with_group_hint(cluster: &Cluster, name: &str, problem: ClientError) -> ToolError {
    if problem.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) {
        return problem.into();
    }
    let groups = cluster.groups().await.unwrap_or_default();
    let near = did_you_mean(name, groups.iter().map(|group| group.name.as_str()));
    failed!("group {name} does not exist{near}\n  list the groups with `weir group list`")
}
