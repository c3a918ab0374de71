//! Appends tombstones in batches of bounded size. The response waits for all batches.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use super::appends::{AppendId, Change, Completion, Waiter};
use super::classic::ClassicGroup;
use super::config::TOMBSTONE_BATCH_BYTES;
use super::group_entry::{Group, Kind};
use super::runtime::{Response, Runtime, Token};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetDeleteResponse;

/// Approximate size of a record, excluding the group and topic names.
const RECORD_OVERHEAD_BYTES: usize = 24;

impl Group {
    /// Returns the tombstones that delete an empty group, excluding its offsets.
    pub(crate) fn tombstones(&self) -> Vec<Change> {
        let group = Arc::clone(&self.id);
        match self.kind {
            Kind::Classic(_) => vec![Change::Metadata { group, value: None }],
            _ => {
                let parts = self.record_keys().into_iter();
                parts
                    .map(|part| Change::Record {
                        group: Arc::clone(&group),
                        part,
                        value: None,
                    })
                    .collect()
            }
        }
    }

    /// Marks the group as being deleted until the append `last`, which has its final tombstones, completes.
    pub(crate) fn mark_deleting(&mut self, last: Option<AppendId>, runtime: &mut Runtime) {
        self.deletion_append = last;
        if !matches!(self.kind, Kind::Classic(_)) {
            let blank = ClassicGroup::new(Arc::clone(&self.id), runtime.now.wall_ms);
            self.replace_kind(Kind::Classic(blank), ResponseError::GroupIdNotFound, runtime);
        }
    }
}

/// Appends tombstones, and responds after all appends complete, with the first error if any. Returns the last append,
/// or `None` after responding immediately because there are no tombstones.
pub(crate) fn append_tombstones(
    runtime: &mut Runtime,
    tombstones: Vec<Change>,
    reply: Option<(Token, Response)>,
) -> Option<AppendId> {
    let batches = split_into_batches(tombstones);
    let id = reply.and_then(|(token, response)| {
        if batches.is_empty() {
            runtime.respond(token, response);
            None
        } else {
            Some(runtime.appends.new_deletion(token, response, batches.len()))
        }
    });
    let mut last = None;
    for batch in batches {
        let waiters = id.map(Waiter::Deletion).into_iter().collect();
        last = Some(runtime.append(batch, Completion::Nothing, waiters));
    }
    last
}

fn split_into_batches(tombstones: Vec<Change>) -> Vec<Vec<Change>> {
    let mut batches = Vec::new();
    let mut batch = Vec::new();
    let mut size = 0;
    for change in tombstones {
        size += RECORD_OVERHEAD_BYTES
            + match &change {
                Change::Offset(key, _) => key.group.len() + key.topic.len(),
                Change::Metadata { group, .. } | Change::Record { group, .. } => group.len(),
            };
        batch.push(change);
        if size >= TOMBSTONE_BATCH_BYTES {
            batches.push(std::mem::take(&mut batch));
            size = 0;
        }
    }
    if !batch.is_empty() {
        batches.push(batch);
    }
    batches
}

/// Records the result of one of a deletion's appends, and responds after the last.
pub(crate) fn on_batch_done(runtime: &mut Runtime, id: u64, result: Result<(), ResponseError>) {
    let Entry::Occupied(mut entry) = runtime.appends.deletions.entry(id) else {
        return;
    };
    let deletion = entry.get_mut();
    deletion.remaining -= 1;
    deletion.error = deletion.error.or(result.err());
    if deletion.remaining > 0 {
        return;
    }
    let deletion = entry.remove();
    let response = match deletion.error {
        None => deletion.response,
        Some(error) => error_response(deletion.response, error),
    };
    runtime.respond(deletion.token, response);
}

fn error_response(response: Response, error: ResponseError) -> Response {
    match response {
        Response::DeleteGroups(mut results) => {
            for result in results.iter_mut().filter(|result| result.error_code == 0) {
                result.error_code = error.code();
            }
            Response::DeleteGroups(results)
        }
        Response::OffsetDelete(_) => {
            Response::OffsetDelete(OffsetDeleteResponse::default().with_error_code(error.code()))
        }
        other => other,
    }
}

/// Fails all pending deletions with `error`.
pub(crate) fn fail_all(runtime: &mut Runtime, error: ResponseError) {
    for deletion in std::mem::take(&mut runtime.appends.deletions).into_values() {
        runtime.respond(deletion.token, error_response(deletion.response, error));
    }
}
