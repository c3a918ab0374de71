//! Initialize-, Read-, Write- and DeleteShareGroupState, and ReadShareGroupStateSummary: the APIs of the share coordinator.
//!
//! A request without a group, or with a topic without partitions, gets an empty response, as in Kafka.
//!
//! Deviation: a write never moves the start offset back, or makes completed records available again.

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::ApiKey;
use weir_coordinator::codec::share_state;
use weir_coordinator::service::share::persister;
use weir_coordinator::share::state::Span;
use weir_coordinator::share::{Key, Refused};
use weir_network::connection::{Outcome, Request};
use weir_wire::{Part, Response};

use crate::api::Context;
use crate::api::group_response::without_client_id;
use crate::api::response_budget::{ResponseBudget, TOO_LARGE, TOO_LARGE_MESSAGE, check_count, weighted_count};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = without_client_id(&request.header);
    let key = ApiKey::try_from(header.api.key).expect("the codec knows the keys of these APIs");
    let (group, mut topics) = or_close!(share_state::decode_request(key, header.api_version, &request.body));
    let count = topics.iter().map(|(_, all)| all.len()).sum();
    or_close!(check_count(&context.limits, weighted_count(&group, count)));
    if group.is_empty() || topics.iter().any(|(_, partitions)| partitions.is_empty()) {
        topics.clear();
    }
    let allowed = context.authorizer(&request).check_cluster();
    let pending = topics.into_iter().map(|(topic_id, partitions)| {
        let pending = partitions.into_iter().map(|(partition, operation)| {
            let key = Key {
                group: group.clone(),
                topic_id,
                partition,
            };
            let pending = allowed.map(|()| persister::call_local_coordinator(&**context, &key, operation));
            async move { (partition, async { pending?.await }.await) }
        });
        let result = join_all(pending);
        async move { (topic_id, result.await) }
    });
    let (result, limits) = (join_all(pending), context.limits.clone());
    Outcome::later(async move {
        let mut topics = result.await;
        let (mut budget, mut failed) = (ResponseBudget::new(&limits), false);
        for (_, result) in topics.iter_mut().flat_map(|(_, partitions)| partitions) {
            budget.consume(result.as_ref().map_or(0, |it| it.spans.len() * size_of::<Span>()));
            if budget.is_exhausted() {
                *result = Err(Refused::new(TOO_LARGE, TOO_LARGE_MESSAGE));
            }
            failed |= result.is_err();
        }
        let body = share_state::encode_response(key, header.api_version, &topics);
        let response = Response::from_parts(&header, vec![Part::Bytes(body)]);
        response.map(|response| response.failed(failed)).into()
    })
}
