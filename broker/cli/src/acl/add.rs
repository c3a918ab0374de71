//! `weir acl allow` and `weir acl deny`.

use clap::Args;
use security::Principal;
use security::acl::{ALL, Permission, Rule};

use super::acl_entries;
use super::parse::{self, Operations, ResourcePattern};
use crate::cluster_args::ClientArgs;
use crate::error::ToolError;

#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// User name, or * for all users
    #[arg(value_parser = parse::user)]
    user: Principal,
    /// Comma-separated operations, such as read, read,write or all
    #[arg(value_parser = parse::operations)]
    operations: Operations,
    /// Resources, such as topic:orders, group:billing-* (prefix), transactional-id:* (all) or cluster
    #[arg(required = true, value_name = "RESOURCE", value_parser = parse::resources)]
    resources: Vec<ResourcePattern>,
    /// Apply only to clients at this IP address or in this range, such as 10.0.0.0/8
    #[arg(long, default_value = ALL, value_parser = parse::host)]
    host: String,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &AddArgs, permission: Permission) -> Result<(), ToolError> {
    let mut rules = Vec::new();
    for resources in &args.resources {
        rules.extend(args.operations.0.iter().map(|operation| Rule {
            resource: resources.kind,
            name: resources.name.clone(),
            pattern: resources.pattern,
            principal: args.user.to_string(),
            host: args.host.clone(),
            operation: *operation,
            permission,
        }));
    }
    args.client.connect().await?.create_rules(&rules).await?;
    args.client.show(&acl_entries(&rules))
}
