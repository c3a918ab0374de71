//! `weir acl check`: runs the broker's authorizer locally, with the cluster's ACLs and a broker's settings.

use std::net::IpAddr;

use clap::Args;
use client::Cluster;
use client::admin::Resource;
use security::Principal;
use security::acl::{Authorizer, CLUSTER, Caller, Operation, Pattern, Policy, ResourceType, Verdict};
use serde::Serialize;

use super::AclEntry;
use super::parse::{self, ResourcePattern};
use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report};

#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// User name; unauthenticated clients are ANONYMOUS
    #[arg(value_parser = parse::user)]
    user: Principal,
    /// Operation, such as read
    #[arg(value_parser = parse::operation)]
    operation: Operation,
    /// Resource, such as topic:orders or cluster
    #[arg(value_parser = parse::resources)]
    resource: ResourcePattern,
    /// IP address that the user connects from
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    host: IpAddr,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct CheckResult {
    allowed: bool,
    reason: String,
    rule: Option<AclEntry>,
}

impl Report for CheckResult {
    fn draw(&self, page: &mut Page) {
        page.line(match self.allowed {
            true => Cell::good(format!("allowed: {}", self.reason)),
            false => Cell::bad(format!("denied: {}", self.reason)),
        });
    }
}

pub(super) async fn run(args: &CheckArgs) -> Result<(), ToolError> {
    let ResourcePattern { kind, name, pattern } = &args.resource;
    if *pattern == Pattern::Prefixed || args.operation == Operation::All {
        return Err(ToolError::usage(
            "specify one operation and one resource, such as: read topic:orders",
        ));
    }
    let cluster = args.client.connect().await?;
    let rules = cluster.rules().await?;
    let mut authorizer = Authorizer::new(fetch_policy(&cluster).await.unwrap_or_else(|| {
        eprintln!("weir: the broker does not report super.users and allow.everyone.if.no.acl.found, so only the ACLs are checked");
        Policy::default()
    }));
    rules.into_iter().for_each(|rule| authorizer.insert(rule));
    let caller = Caller {
        principal: &args.user,
        address: args.host,
    };
    let mut verdict = authorizer.decide(caller, args.operation, *kind, name);
    // Create or Delete permission on the cluster covers every topic.
    if !verdict.allows()
        && *kind == ResourceType::Topic
        && matches!(args.operation, Operation::Create | Operation::Delete)
    {
        let on_cluster = authorizer.decide(caller, args.operation, ResourceType::Cluster, CLUSTER);
        verdict = if on_cluster.allows() { on_cluster } else { verdict };
    }
    let rule = match verdict {
        Verdict::By(rule) => Some(rule.into()),
        _ => None,
    };
    args.client.show(&CheckResult {
        allowed: verdict.allows(),
        reason: verdict.to_string(),
        rule,
    })?;
    ToolError::fail_silently_if(!verdict.allows())
}

/// Returns `None` if this user may not read the broker's settings, or if the broker hides them, as Kafka does.
async fn fetch_policy(cluster: &Cluster) -> Option<Policy> {
    let id = cluster.nodes().await.first()?.id;
    let settings = cluster.configs(&Resource::broker(id), false).await.ok()?;
    let value = |name: &str| match settings.iter().find(|it| it.name == name) {
        Some(setting) if setting.sensitive => None,
        setting => Some(setting.and_then(|it| it.value.as_deref()).unwrap_or_default().trim()),
    };
    let mut super_users = Policy::read_super_users(value("super.users")?).ok()?;
    super_users.extend(
        value("weir.admin.user")
            .filter(|name| !name.is_empty())
            .map(Principal::user),
    );
    let is_open_without_rules = value("allow.everyone.if.no.acl.found")?.eq_ignore_ascii_case("true");
    Some(Policy {
        super_users,
        is_open_without_rules,
    })
}
