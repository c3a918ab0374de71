//! Authorization and auditing of Kafka requests.
//!
//! [`permissions`] lists what each API requires. If that is one cluster permission for the whole request, it is checked before the
//! handler runs ([`denied`]). Other handlers check each resource with their [`Authorizer`], which takes the operation from that list.
//! [`audit_events`] extracts the operations of admin requests, and [`auditor`] logs them.
//!
//! Invariants: an API that [`permissions`] does not list is not served. A forwarded request is authorized and audited
//! on the node that executes it.

mod audit_events;
mod auditor;
mod authorizer;
mod denied;
mod permissions;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(super) use authorizer::{Authorizer, denial_message};

use weir_network::connection::{Outcome, Request};

use super::{Context, Handler, handlers};
use auditor::Auditor;

/// Wraps a handler if its API needs a cluster-level check or auditing. Returns `None` for an API without a policy.
pub(super) fn guarded_handler(context: &Context, key: i16, handler: Handler) -> Option<Handler> {
    let policy = permissions::policy(key)?;
    let is_checked = policy.deny.is_some() && context.access.is_on();
    let is_audited = policy.events.is_some() && context.audit.target().is_some();
    Some(if is_checked || is_audited { handle } else { handler })
}

fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let key = request.header.api.key;
    let found = permissions::policy(key).zip(handlers().find(|(own, _)| *own == key));
    let (policy, (_, handler)) = found.expect("a guarded API has a policy and a handler");
    if let Some(deny) = policy.deny
        && context.authorizer(&request).check_cluster().is_err()
    {
        return deny(context, &request).unwrap_or_else(|close| close);
    }
    let is_audited = context.audit.target().is_some() && !request.connection.identity().is_node();
    match policy
        .events
        .filter(|_| is_audited)
        .and_then(|read| read(context, &request))
    {
        Some(events) => Auditor::new(context, &request, events).record_outcome(handler(context, request)),
        None => handler(context, request),
    }
}
