//! `weir acl list` and `weir acl remove`, which share their filters.

use clap::Args;
use client::Cluster;
use security::Principal;
use security::acl::{Filter, Names, Operation, Permission, Rule};

use super::acl_entries;
use super::parse::{self, ResourcePattern};
use crate::cluster_args::ClientArgs;
use crate::confirm::confirm;
use crate::error::{ToolError, bail};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only ACLs for this user; * selects the ACLs for all users
    #[arg(long, value_parser = parse::user)]
    user: Option<Principal>,
    /// Only ACLs for this operation
    #[arg(long, value_parser = parse::operation)]
    operation: Option<Operation>,
    /// Only ACLs with exactly this resource pattern, such as topic:orders or group:billing-*
    #[arg(long, value_parser = parse::resources)]
    resource: Option<ResourcePattern>,
    /// Only ACLs that apply to this resource by name, prefix or wildcard
    #[arg(long, value_name = "RESOURCE", value_parser = parse::resources, conflicts_with = "resource")]
    about: Option<ResourcePattern>,
    /// Only ACLs for this host
    #[arg(long)]
    host: Option<String>,
    /// Only ACLs that allow
    #[arg(long)]
    allowing: bool,
    /// Only ACLs that deny
    #[arg(long, conflicts_with = "allowing")]
    denying: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
pub(super) struct RemoveArgs {
    #[command(flatten)]
    chosen: ListArgs,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl ListArgs {
    fn filter(&self) -> Filter {
        let pattern = self.resource.as_ref().or(self.about.as_ref());
        Filter {
            resource: pattern.map(|it| it.kind),
            name: pattern.map(|it| it.name.clone()),
            names: match (&self.resource, &self.about) {
                (Some(resources), _) => Names::Only(resources.pattern),
                (None, Some(_)) => Names::Covering,
                (None, None) => Names::Any,
            },
            principal: self.user.as_ref().map(Principal::to_string),
            host: self.host.clone(),
            operation: self.operation,
            permission: (self.allowing.then_some(Permission::Allow)).or(self.denying.then_some(Permission::Deny)),
        }
    }

    async fn matching_acls(&self, cluster: &Cluster) -> Result<Vec<Rule>, ToolError> {
        let (mut rules, filter) = (cluster.rules().await?, self.filter());
        rules.retain(|rule| filter.chooses(rule));
        Ok(rules)
    }
}

pub(super) async fn list(args: &ListArgs) -> Result<(), ToolError> {
    let rules = args.matching_acls(&*args.client.connect().await?).await?;
    args.client.output.show_list(&acl_entries(&rules), "no ACLs")
}

pub(super) async fn remove(RemoveArgs { chosen, yes }: &RemoveArgs) -> Result<(), ToolError> {
    if chosen.filter() == Filter::default() {
        return Err(ToolError::usage(
            "select the ACLs to remove, for example with --user or --resource",
        ));
    }
    let cluster = chosen.client.connect().await?;
    let rules = chosen.matching_acls(&cluster).await?;
    if rules.is_empty() {
        bail!("no ACL matches\n  list the ACLs with `weir acl list`");
    }
    let listed: String = rules
        .iter()
        .map(|rule| format!("{}\n", rule.to_string().escape_debug()))
        .collect();
    confirm(*yes, &format!("Remove these ACLs?\n{listed}"))?;
    cluster.delete_rules(&rules).await?;
    chosen.client.note("removed:");
    chosen.client.show(&acl_entries(&rules))
}
