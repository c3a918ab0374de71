//! `weir topic …`.

mod add_partitions;
mod alter;
pub(crate) mod create;
mod delete;
mod describe;
mod list;

use clap::{Args, Subcommand};

use super::error::ToolError;

/// Arguments of `weir topic`.
#[derive(Debug, Args)]
pub struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
}

#[derive(Debug, Subcommand)]
enum TopicCommand {
    /// Create topics
    Create(create::CreateArgs),
    /// List topics
    List(list::ListArgs),
    /// Describe topics: partitions, leaders, offsets and non-default settings
    Describe(describe::DescribeArgs),
    /// Delete topics and all their records
    Delete(delete::DeleteArgs),
    /// Change a topic's settings
    Alter(alter::AlterArgs),
    /// Increase a topic's partition count
    AddPartitions(add_partitions::AddPartitionsArgs),
}

pub(super) async fn run(args: &TopicArgs) -> Result<(), ToolError> {
    match &args.command {
        TopicCommand::Create(args) => create::run(args).await,
        TopicCommand::List(args) => list::run(args).await,
        TopicCommand::Describe(args) => describe::run(args).await,
        TopicCommand::Delete(args) => delete::run(args).await,
        TopicCommand::Alter(args) => alter::run(args).await,
        TopicCommand::AddPartitions(args) => add_partitions::run(args).await,
    }
}
