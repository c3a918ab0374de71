//! AlterClientQuotas, versions 0 and 1 (KIP-546). It is answered when the quotas are in force here.

use std::sync::Arc;

use kafka_protocol::messages::AlterClientQuotasRequest;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_names;
use super::{Context, answer};
use crate::controller::decide::alter_client_quotas;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterClientQuotasRequest = or_close!(request.decode());
    or_close!(check_names(&context.limits, body.entries.len()));
    let change = propose(context, &request, |decide| alter_client_quotas(decide.image, &body));
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.settled(&context.node, DEFAULT_TIMEOUT).await;
        if let Err(error) = result {
            for entry in response.entries.iter_mut().filter(|entry| entry.error_code == 0) {
                (entry.error_code, entry.error_message) = (error.code(), error.text());
            }
        }
        let failed = response.entries.iter().any(|entry| entry.error_code != 0);
        answer(&request, &response, failed)
    })
}
