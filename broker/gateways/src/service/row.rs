//! Reads by key, and writes of a single row.

use bytes::Bytes;
use model::{Error, KvRow, Precondition};
use table_api::{ApiError, Change, Reply, RowChange};
use tables::Topic;

use super::Result;

pub(super) async fn get(topic: Topic, key: Bytes) -> Result<Reply> {
    let row = topic.get(&key).await?.ok_or_else(|| not_found(&key))?;
    Ok(Reply::Row(row, topic.values()))
}

pub(super) async fn get_many(topic: Topic, keys: Vec<Bytes>, written: bool, max_bytes: usize) -> Result<Reply> {
    let topic = topic.as_of_now().await?;
    let (mut rows, mut bytes) = (Vec::with_capacity(keys.len()), 0);
    for key in &keys {
        let row = match written {
            true => topic.entry(key).await?.map(|entry| {
                let row = KvRow {
                    key: entry.key,
                    value: entry.value,
                    revision: entry.revision,
                    expires: entry.expires,
                };
                (row, Some(entry.written))
            }),
            false => topic.get(key).await?.map(|row| (row, None)),
        };
        bytes += row.as_ref().map_or(0, |(row, _)| row.key.len() + row.value.len());
        rows.push(row);
        if bytes >= max_bytes {
            break;
        }
    }
    Ok(Reply::Rows(rows, topic.values()))
}

pub(super) async fn write(topic: &Topic, write: &RowChange) -> Result<Reply> {
    let RowChange { key, only_if, end, .. } = write;
    let failed = |error| match only_if {
        Precondition::None => ApiError::from(error),
        _ => ApiError::of_precondition(error),
    };
    let reply = match &write.change {
        Change::Put(Some(value)) => {
            let written = topic
                .put_until(key, value.clone(), *only_if, end.unwrap_or_default())
                .await;
            Some(Reply::RowWritten(written.map_err(failed)?))
        }
        Change::Put(None) => topic
            .delete(key, *only_if)
            .await
            .map_err(failed)?
            .then_some(Reply::RowDeleted),
        _ if !topic.exists().await? => None,
        _ => {
            let changed = topic.change_with_end(key, |row| {
                only_if.check(key, Some(row.ok_or_else(|| not_found(key))?.revision))?;
                write.apply(row)
            });
            changed
                .await
                .map_err(failed)?
                .map(|row| Reply::RowWritten(row.revision))
        }
    };
    Ok(reply.ok_or_else(|| not_found(key))?)
}

/// If a row is missing because its table does not exist, says so in the error message. The other fields are unchanged.
pub(super) fn with_missing_table_hint(error: ApiError, table: &str, exists: bool) -> ApiError {
    match !exists && error.field("error") == "not_found" {
        true => error.with("message", ApiError::no_table(table).field("message")),
        false => error,
    }
}

fn not_found(key: &[u8]) -> Error {
    Precondition::Present.refusal(key, None)
}
