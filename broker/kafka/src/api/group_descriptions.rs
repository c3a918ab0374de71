//! What the handlers that describe groups share: each group is described by its own coordinator, in the order of the request, for as
//! long as the answer has room.

use kafka_protocol::ResponseError;
use weir_coordinator::group::Shard;
use weir_network::connection::Outcome;

use super::Context;
use super::group_response::check_group_id;
use super::response_budget::{ResponseBudget, TOO_LARGE, TOO_LARGE_MESSAGE, check_names};

/// What is told of a group in the place of its description, which would show topics.
pub(super) const HIDDEN_TOPICS: &str = "The group has topics that this client is not authorized to describe.";

/// A description for each id. `refused` makes one of an error and its words; `bytes` is what one takes of the answer's room.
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
    check_names(&context.limits, group_ids.len())?;
    let mut budget = ResponseBudget::new(&context.limits);
    let described = group_ids.iter().map(|group_id| {
        if budget.is_spent() {
            return refused(group_id, TOO_LARGE.code(), Some(TOO_LARGE_MESSAGE));
        }
        let group = describe(group_id).unwrap_or_else(|error| refused(group_id, error.code(), None));
        budget.take(bytes(&group));
        group
    });
    Ok(described.collect())
}

/// Looks at the shard of a group that the coordinator assigns for. No such group has the empty id.
pub(super) fn look_at<T>(
    context: &Context,
    group_id: &str,
    look: impl FnOnce(&Shard) -> T,
) -> Result<T, ResponseError> {
    check_group_id(group_id)?;
    context.coordinators.find(group_id)?.read(look)
}
