//! Authorization and auditing of Kafka requests.
//!
//! [`permissions`] lists what each API requires. If that is one cluster permission for the whole request, it is checked before the
//! handler runs ([`denied`]). Other handlers check each resource with their [`Authorizer`], which takes the operation from that list.
//! [`audit_events`] extracts the operations of admin requests, and [`auditor`] logs them.
//!
//! Invariants: an API without a row is not served. A forwarded request is authorized and audited on the node that executes it.

mod audit_events;
mod auditor;
mod authorizer;
mod denied;
mod permissions;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(super) use authorizer::{Authorizer, Authorizer as Gate, words};

use weir_network::connection::{Outcome, Request};

use super::{Context, Handler, handlers};
use auditor::Auditor;

/// What answers an API in the place of its handler: that itself, where there is nothing to do before.
pub(super) fn before(context: &Context, key: i16, handler: Handler) -> Option<Handler> {
    let row = permissions::row(key)?;
    let is_checked = row.refusal.is_some() && context.access.is_on();
    let is_noted = row.events.is_some() && context.audit.target().is_some();
    Some(if is_checked || is_noted { handle } else { handler })
}

fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let key = request.header.api.key;
    let found = permissions::row(key).zip(handlers().find(|(own, _)| *own == key));
    let (row, (_, handler)) = found.expect("it stands only in the place of a handler that has a row");
    if let Some(refuse) = row.refusal
        && context.authorizer(&request).cluster().is_err()
    {
        return refuse(context, &request).unwrap_or_else(|close| close);
    }
    let is_noted = context.audit.target().is_some() && !request.connection.identity().is_node();
    match row.events.filter(|_| is_noted).and_then(|read| read(context, &request)) {
        Some(events) => Auditor::new(context, &request, events).watch(handler(context, request)),
        None => handler(context, request),
    }
}
