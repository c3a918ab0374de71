//! Heartbeat steps shared by consumer, share and streams groups: validation, creating the group, and responding.

use kafka_protocol::ResponseError;

use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::records::GroupRecordKey;
use crate::group::runtime::{Response, Token};
use crate::group::shard::Shard;

/// The rebalance timeout of a request that omits it.
pub(crate) const NO_TIMEOUT: i32 = -1;

/// Whether Kafka considers a name blank, that is, empty after Java's `trim`.
pub(crate) fn is_blank(name: &str) -> bool {
    name.bytes().all(|byte| byte <= b' ')
}

impl Shard {
    /// Inserts a newly built group and appends its records. A classic group with the same id is tombstoned in the same
    /// batch, and its waiting requests fail with `error`.
    pub(in crate::group) fn install_group(&mut self, group_id: &str, new_group: Kind, error: ResponseError) {
        let tombstone = self.has_group(group_id).then_some((GroupRecordKey::Classic, None));
        self.get_or_create_group(group_id);
        let group = self.groups.get_mut(group_id).expect("the group exists");
        group.replace_kind(new_group, error, &mut self.runtime);
        group.append_changes(tombstone.into_iter().collect(), &mut self.runtime);
    }

    /// Appends a heartbeat's changes, and responds after all of the group's pending records are committed. An error
    /// depends on no record and is sent immediately.
    pub(in crate::group) fn finish_heartbeat<R: From<GroupError>>(
        &mut self,
        group_id: &str,
        token: Token,
        result: Result<R, GroupError>,
        as_response: fn(R) -> Response,
    ) {
        let runtime = &mut self.runtime;
        match (result, self.groups.get_mut(group_id)) {
            (Ok(response), Some(group)) => {
                group.append_changes(Vec::new(), runtime);
                group.respond_after_commit(token, as_response(response), runtime);
            }
            (result, _) => runtime.respond(token, as_response(result.unwrap_or_else(R::from))),
        }
    }
}
