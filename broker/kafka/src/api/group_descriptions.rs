//! Helpers for the APIs that describe groups. Each group is described by its own coordinator, in request order, until
//! the response budget is used up.

use kafka_protocol::ResponseError;
use weir_network::connection::Outcome;

use super::Context;
use super::response_budget::{ResponseBudget, TOO_LARGE, TOO_LARGE_MESSAGE, check_count};

/// The error message that replaces a description that would reveal unauthorized topics.
pub(super) const UNAUTHORIZED_TOPICS_MESSAGE: &str =
    "The group has topics that this client is not authorized to describe.";

/// Describes each group. `refused` builds an entry from an error code and message; `bytes` returns an entry's cost in
/// the response budget.
///
/// # Errors
/// The request names too many groups, and its connection is closed.
pub(super) fn describe_each<Id, Described>(
    context: &Context,
    group_ids: &[Id],
    describe: impl Fn(&Id) -> Result<Described, ResponseError>,
    refused: impl Fn(&Id, i16, Option<&'static str>) -> Described,
    bytes: impl Fn(&Described) -> usize,
) -> Result<Vec<Described>, Outcome> {
    check_count(&context.limits, group_ids.len())?;
    let mut budget = ResponseBudget::new(&context.limits);
    let described = group_ids.iter().map(|group_id| {
        if budget.is_exhausted() {
            return refused(group_id, TOO_LARGE.code(), Some(TOO_LARGE_MESSAGE));
        }
        let group = describe(group_id).unwrap_or_else(|error| refused(group_id, error.code(), None));
        budget.consume(bytes(&group));
        group
    });
    Ok(described.collect())
}
