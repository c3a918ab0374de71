//! ListTransactions, versions 0 to 2: the transactional ids of this node's coordinators that match the filters.
//!
//! If any coordinator is loading, the whole request fails with COORDINATOR_LOAD_IN_PROGRESS.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use kafka_protocol::protocol::StrBytes;
use regex::{Regex, RegexBuilder};
use weir_coordinator::transaction::{Status, Transaction};
use weir_network::connection::{Outcome, Request};

use crate::api::response_budget::check_count;
use crate::api::{Context, reply};

/// States that Kafka accepts as filters, but in which no id is ever listed.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The size limit of a compiled pattern.
const MAX_REGEX_BYTES: usize = 1 << 20;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ListTransactionsRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.state_filters.len()));
    let context = context.clone();
    Outcome::large(move || {
        let response = match list(&context, &body) {
            Ok(mut states) => {
                let authorizer = context.authorizer(&request).unaudited();
                states.retain(|state| authorizer.check_transactional_id(&state.transactional_id).is_ok());
                let is_known = |state: &str| {
                    TRANSIENT_STATES.contains(&state) || Status::ALL.iter().any(|status| status.name() == state)
                };
                let unknown: BTreeSet<_> = body.state_filters.iter().filter(|state| !is_known(state)).collect();
                ListTransactionsResponse::default()
                    .with_unknown_state_filters(unknown.into_iter().cloned().collect())
                    .with_transaction_states(states)
            }
            Err(error) => ListTransactionsResponse::default().with_error_code(error.code()),
        };
        reply(&request, &response, response.error_code != 0)
    })
}

fn list(context: &Context, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>, ResponseError> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|it| !it.is_empty());
    let pattern = pattern.map(anchored_regex).transpose()?;
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let is_requested = |status: &Status| {
        request.state_filters.is_empty()
            || request
                .state_filters
                .iter()
                .any(|state| state.as_str() == status.name())
    };
    let states: Vec<Status> = Status::ALL.into_iter().filter(is_requested).collect();
    let now_ms = context.node.clock().wall_ms();
    let passes = |stored: &Transaction| {
        (producers.is_empty() || producers.contains(&stored.producer.id))
            && states.contains(&stored.status)
            && (request.duration_filter < 0 || now_ms.saturating_sub(stored.started_ms) > request.duration_filter)
    };
    let mut listed = Vec::new();
    for coordinator in context.coordinators.transactions.all() {
        // Matching can be slow, so it runs outside the coordinator's lock.
        let found = coordinator.read(|shard| {
            let found = shard.all().filter(|(_, stored)| passes(stored));
            let brief = found.map(|(id, stored)| (id.clone(), stored.producer.id, stored.status));
            brief.collect::<Vec<_>>()
        });
        let found = match found {
            Err(ResponseError::NotCoordinator) => continue,
            found => found?.into_iter(),
        };
        let matching = found.filter(|(id, ..)| pattern.as_ref().is_none_or(|pattern| pattern.is_match(id)));
        listed.extend(matching.map(|(id, producer_id, status)| {
            TransactionState::default()
                .with_transactional_id(StrBytes::from_string(id.to_string()).into())
                .with_producer_id(producer_id.into())
                .with_transaction_state(StrBytes::from_static_str(status.name()))
        }));
    }
    Ok(listed)
}

/// Compiles a pattern that must match the entire id.
fn anchored_regex(pattern: &str) -> Result<Regex, ResponseError> {
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build();
    // Compile the bare pattern first: unbalanced parentheses could close the enclosing group.
    let built = build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
    built.map_err(|_| ResponseError::InvalidRegularExpression)
}
