//! `weir acl …`.

mod add;
mod check;
mod list_remove;
mod parse;

use clap::{Args, Subcommand};
use security::acl::{Pattern, Permission, Rule};
use serde::Serialize;

use super::error::ToolError;
use super::output::{Cell, Page, Report, Table};

/// Arguments of `weir acl`.
#[derive(Debug, Args)]
pub struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
}

#[derive(Debug, Subcommand)]
enum AclCommand {
    /// Allow a user to perform operations on resources
    Allow(add::AddArgs),
    /// Deny a user operations on resources; overrides ACLs that allow them
    Deny(add::AddArgs),
    /// List ACLs
    List(list_remove::ListArgs),
    /// Remove the ACLs that `list` shows with the same options
    Remove(list_remove::RemoveArgs),
    /// Check whether a user may perform an operation, and show the deciding ACL
    ///
    /// The exit status is 1 if the operation is denied.
    Check(check::CheckArgs),
}

pub(super) async fn run(args: &AclArgs) -> Result<(), ToolError> {
    match &args.command {
        AclCommand::Allow(args) => add::run(args, Permission::Allow).await,
        AclCommand::Deny(args) => add::run(args, Permission::Deny).await,
        AclCommand::List(args) => list_remove::list(args).await,
        AclCommand::Remove(args) => list_remove::remove(args).await,
        AclCommand::Check(args) => check::run(args).await,
    }
}

#[derive(Debug, Serialize)]
struct AclEntry {
    permission: &'static str,
    principal: String,
    operation: &'static str,
    resource: &'static str,
    name: String,
    prefixed: bool,
    host: String,
}

impl From<&Rule> for AclEntry {
    fn from(rule: &Rule) -> Self {
        AclEntry {
            permission: rule.permission.name(),
            principal: rule.principal.clone(),
            operation: rule.operation.name(),
            resource: rule.resource.name(),
            name: rule.name.clone(),
            prefixed: rule.pattern == Pattern::Prefixed,
            host: rule.host.clone(),
        }
    }
}

fn acl_entries(rules: &[Rule]) -> Vec<AclEntry> {
    rules.iter().map(AclEntry::from).collect()
}

impl Report for Vec<AclEntry> {
    fn draw(&self, page: &mut Page) {
        let paint = |it: &AclEntry| match it.permission == Permission::Deny.name() {
            true => Cell::bad(it.permission),
            false => Cell::good(it.permission),
        };
        let resource = |it: &AclEntry| format!("{}:{}{}", it.resource, it.name, if it.prefixed { "*" } else { "" });
        Table::of(self)
            .column("permission", paint)
            .column("principal", |it| Cell::strong(&it.principal))
            .column("operation", |it| Cell::plain(it.operation))
            .column("resource", |it| Cell::plain(resource(it)))
            .column("host", |it| Cell::plain(&it.host))
            .draw(page);
    }
}
