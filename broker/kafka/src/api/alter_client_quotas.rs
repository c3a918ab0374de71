//! AlterClientQuotas, versions 0 and 1 (KIP-546). Responds after the quotas take effect on this node.

use std::sync::Arc;

use kafka_protocol::messages::AlterClientQuotasRequest;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::alter_client_quotas;
use crate::error_fields::fail_remaining;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterClientQuotasRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.entries.len()));
    let change = propose(context, &request, |decide| alter_client_quotas(decide.image, &body));
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        let failed = fail_remaining(&mut response.entries, result);
        reply(&request, &response, failed)
    })
}
