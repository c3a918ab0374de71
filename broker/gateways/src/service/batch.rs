//! Batches: writes that succeed or fail independently. Writes of the same row are applied in their order.

use std::collections::HashSet;

use futures_util::future::join_all;
use model::{Error, KvRow, Result, RowWrite};
use table_api::{ApiError, Change, Reply, RowChange, Write, Written};
use tables::Topic;

/// Returns one result per write, or an error if nothing was written.
pub(super) async fn write<'w>(topic: &Topic, writes: impl Iterator<Item = &'w Write>) -> Result<Vec<Result<Written>>> {
    // Called for its side effect: it looks up the value format that `topic.values()` returns.
    topic.exists().await?;
    let writes: Vec<_> = writes.map(|write| write.validate(topic.values())).collect();
    let mut results = Vec::with_capacity(writes.len());
    let mut rest = &writes[..];
    while !rest.is_empty() {
        let puts: Vec<_> = rest.iter().map_while(as_put).collect();
        let (done, count) = (results.len(), puts.len());
        if count > 0 {
            match topic.behind(done).write_each(puts).await {
                Ok(written) => results.extend(written.into_iter().map(|it| {
                    Ok(Written {
                        revision: it?,
                        sum: None,
                    })
                })),
                Err(error) if done == 0 => return Err(error),
                // Per-write errors: if the whole request failed, the client would retry the earlier writes too.
                Err(error) => results.resize(done + count, Err(error)),
            }
        } else {
            // Read-modify-writes run concurrently up to the first repeated key.
            let mut keys = HashSet::new();
            let run = rest
                .iter()
                .take_while(|it| as_put(it).is_none() && keys.insert(it.as_ref().ok().map(|it| &it.key)));
            let run: Vec<_> = run
                .enumerate()
                .map(|(index, write)| read_modify_write(topic.behind(done + index), write))
                .collect();
            results.extend(join_all(run).await);
        }
        rest = &writes[results.len()..];
    }
    Ok(results)
}

/// If every write belongs to another node, the request fails as a whole and can be routed again.
pub(super) fn results_to_reply(results: Vec<Result<Written>>) -> Result<Reply, ApiError> {
    if let Some(Err(error)) = results.first()
        && results.iter().all(|result| matches!(result, Err(Error::Elsewhere(_))))
    {
        return Err(error.clone().into());
    }
    Ok(Reply::Results(results.into_iter().map(|result| Ok(result?)).collect()))
}

fn as_put(write: &Result<RowChange>) -> Option<RowWrite> {
    let write = write.as_ref().ok()?;
    let Change::Put(value) = &write.change else { return None };
    Some(RowWrite {
        key: write.key.clone(),
        value: value.clone(),
        only_if: write.only_if,
        end: write.end.unwrap_or_default(),
    })
}

async fn read_modify_write(topic: Topic, write: &Result<RowChange>) -> Result<Written> {
    let write = write.as_ref().map_err(Clone::clone)?;
    let change = |row: Option<&KvRow>| {
        write.only_if.check(&write.key, row.map(|row| row.revision))?;
        write.apply(row)
    };
    let row = topic.change_with_end(&write.key, change).await?;
    let counter = row.as_ref().filter(|_| matches!(write.change, Change::Add(_)));
    Ok(Written {
        sum: counter.and_then(|row| str::from_utf8(&row.value).ok()?.parse().ok()),
        revision: row.map(|row| row.revision),
    })
}
