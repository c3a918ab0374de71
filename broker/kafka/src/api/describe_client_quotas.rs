//! DescribeClientQuotas, versions 0 and 1 (KIP-546).

use std::sync::Arc;

use kafka_protocol::messages::DescribeClientQuotasRequest;
use weir_network::connection::{Outcome, Request};

use super::{Context, reply};
use crate::controller::describe::describe_client_quotas;

/// With more entities than this, the response is built through [`Outcome::large`].
const MAX_INLINE_ENTITIES: usize = 100;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeClientQuotasRequest = or_close!(request.decode());
    let quotas = context.node.image().client_quotas().clone();
    let is_small = quotas.len() <= MAX_INLINE_ENTITIES;
    let build = move || {
        let response = describe_client_quotas(&quotas, &body);
        reply(&request, &response, response.error_code != 0)
    };
    if is_small { build() } else { Outcome::large(build) }
}
