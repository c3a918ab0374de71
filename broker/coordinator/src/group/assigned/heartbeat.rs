//! What the heartbeats of all families have in common: how they are read, how the first makes its group, and when they are answered.

use kafka_protocol::ResponseError;

use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::records::Part;
use crate::group::runtime::{Response, Token};
use crate::group::shard::Shard;

/// The rebalance timeout of a request that does not say it.
pub(crate) const NO_TIMEOUT: i32 = -1;

/// Whether Kafka takes a name for empty: Java's `trim` leaves nothing of it.
pub(crate) fn is_blank(name: &str) -> bool {
    name.bytes().all(|byte| byte <= b' ')
}

impl Shard {
    /// Puts a group that was made aside in its place, and writes it. A classic group that had this id goes in the same batch, and who
    /// waits in that is told `error`.
    pub(in crate::group) fn install_group(&mut self, group_id: &str, made: Kind, error: ResponseError) {
        let tombstone = self.has_group(group_id).then_some((Part::Classic, None));
        self.group_or_new(group_id);
        let group = self.groups.get_mut(group_id).expect("it has just been made sure of");
        group.turn_into(made, error, &mut self.runtime);
        group.write(tombstone.into_iter().collect(), &mut self.runtime);
    }

    /// Writes what a heartbeat has changed, and answers once all that the group has written is committed. A refusal rests on nothing,
    /// and is answered at once.
    pub(in crate::group) fn answer_heartbeat<R: From<GroupError>>(
        &mut self,
        group_id: &str,
        token: Token,
        result: Result<R, GroupError>,
        as_response: fn(R) -> Response,
    ) {
        let runtime = &mut self.runtime;
        match (result, self.groups.get_mut(group_id)) {
            (Ok(response), Some(group)) => {
                group.write(Vec::new(), runtime);
                group.answer_when_stored(token, as_response(response), runtime);
            }
            (result, _) => runtime.respond(token, as_response(result.unwrap_or_else(R::from))),
        }
    }
}
