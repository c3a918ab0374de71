//! What stands between a client and an API: the access rules, and the audit log.
//!
//! [`table`] names what each API needs. Where that is one right on the cluster for the whole request, the handler is not called without
//! it ([`refusals`]); all other handlers ask their [`Gate`] for each resource, and it takes the operation from the table. [`acts`] reads
//! from requests and answers what admins do.
//!
//! Invariants: an API without a row is not served. What is passed on is checked and noted where it is carried out.

mod acts;
mod gate;
mod refusals;
mod table;
mod witness;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(super) use gate::{Gate, words};

use weir_network::connection::{Outcome, Request};

use super::{Context, Handler, handlers};
use witness::Witness;

/// What answers an API in the place of its handler: that itself, where there is nothing to do before.
pub(super) fn before(context: &Context, key: i16, handler: Handler) -> Option<Handler> {
    let row = table::row(key)?;
    let is_checked = row.refusal.is_some() && context.access.is_on();
    let is_noted = row.acts.is_some() && context.audit.target().is_some();
    Some(if is_checked || is_noted { handle } else { handler })
}

fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let key = request.header.api.key;
    let found = table::row(key).zip(handlers().find(|(own, _)| *own == key));
    let (row, (_, handler)) = found.expect("it stands only in the place of a handler that has a row");
    if let Some(refuse) = row.refusal
        && context.gate(&request).cluster().is_err()
    {
        return refuse(context, &request).unwrap_or_else(|close| close);
    }
    let is_noted = context.audit.target().is_some() && !request.connection.identity().is_node();
    match row.acts.filter(|_| is_noted).and_then(|read| read(context, &request)) {
        Some(acts) => Witness::new(context, &request, acts).watch(handler(context, request)),
        None => handler(context, request),
    }
}
