//! `Idempotency-Key`: one attempt of a request writes, and the others get its result.
//!
//! The tables reject a second attempt. So a request is executed as usual, and if it is rejected, the service looks up
//! what an earlier attempt wrote. For a request that declares itself a retry, the lookup comes first. The digests made
//! here are stored in the log and must not change.

use std::collections::HashMap;
use std::slice;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use model::{Error, Precondition, Result, Revision};
use table_api::{ApiError, Change, Reply, RowChange, Transaction, Write, Written};
use tables::{EarlierAttempt, TOO_FEW_REPLICAS, Topic, WriteId};

use super::{batch, row};

const KEY_HEADER: &str = "Idempotency-Key";
const SEQUENCE_HEADER: &str = "Weir-Sequence";
const AGE_HEADER: &str = "Weir-Age-Ms";
const MAX_KEY_BYTES: usize = 255;
/// Maximum passes over a batch that races with another attempt of the same request.
const MAX_BATCH_PASSES: usize = 4;

/// The headers that make up the idempotency key.
pub(crate) fn headers(all: &HeaderMap) -> HeaderMap {
    let of_key = all.iter().filter(|(name, _)| {
        [KEY_HEADER, SEQUENCE_HEADER, AGE_HEADER]
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.as_str()))
    });
    of_key.map(|(name, value)| (name.clone(), value.clone())).collect()
}

pub(super) fn parse_key(headers: &HeaderMap) -> Result<Option<WriteId>> {
    let single = |name: &str| {
        let mut all = headers.get_all(name).iter();
        match (all.next(), all.next()) {
            (first, None) => Ok(first),
            _ => Err(Error::invalid(format!("a request can have only one {name} header"))),
        }
    };
    let number = |name: &str, min: u64| -> Result<Option<u64>> {
        let Some(text) = single(name)? else { return Ok(None) };
        let number = text.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        match number.filter(|number| *number >= min) {
            None => Err(Error::invalid(format!("{name} must be an integer of at least {min}"))),
            number => Ok(number),
        }
    };
    let (sequence, age_ms) = (number(SEQUENCE_HEADER, 1)?, number(AGE_HEADER, 0)?);
    let name = match single(KEY_HEADER)?.map(HeaderValue::as_bytes) {
        None if sequence.is_none() && age_ms.is_none() => return Ok(None),
        None => {
            return Err(Error::invalid(format!(
                "{SEQUENCE_HEADER} and {AGE_HEADER} need an {KEY_HEADER}"
            )));
        }
        Some([b'"', quoted @ .., b'"']) => quoted,
        Some(name) => name,
    };
    if name.is_empty() || name.len() > MAX_KEY_BYTES {
        return Err(Error::invalid(format!(
            "an {KEY_HEADER} must have 1 to {MAX_KEY_BYTES} bytes, such as a UUID"
        )));
    }
    let age_ms = age_ms.map(|age_ms| u32::try_from(age_ms).unwrap_or(u32::MAX));
    Ok(Some(WriteId::new(name, sequence.unwrap_or(0), age_ms)))
}

/// Writes one row, unless another attempt has already written it.
pub(super) async fn write_row_once(topic: Topic, write: RowChange, id: Option<WriteId>) -> Result<Reply, ApiError> {
    let Some(id) = id else {
        return row::write(&topic, &write).await;
    };
    let (verb, body): (_, &[u8]) = match &write.change {
        Change::Put(Some(value)) => ("put", value),
        Change::Merge(patch) => ("merge", patch),
        _ => ("delete", &[]),
    };
    let only_if = match write.only_if {
        Precondition::None => String::new(),
        Precondition::Absent => "absent".to_owned(),
        Precondition::Present => "present".to_owned(),
        Precondition::At(revision) => revision.to_string(),
    };
    let end_ms = write.end.and_then(|end| end.ms(0)).unwrap_or(-1);
    let id = id
        .with_content(format!("{verb} {only_if} {end_ms}").as_bytes())
        .with_content(body);
    let ids = vec![id.of_write(topic.name(), 0)];
    let topic = topic.with_ids(ids);
    let reply = |revision| {
        if verb == "delete" {
            Reply::RowDeleted
        } else {
            Reply::RowWritten(revision)
        }
    };
    let earlier = || async { Ok(prior_attempt_revisions(&topic, slice::from_ref(&write.key)).await?[0].map(reply)) };
    at_most_once(id, earlier, row::write(&topic, &write)).await
}

/// Commits a transaction, unless another attempt has already committed it. `topics` are its tables, sorted by name.
pub(super) async fn commit_once(
    mut topics: Vec<Topic>,
    transaction: Arc<Transaction>,
    id: Option<WriteId>,
) -> Result<Reply, ApiError> {
    let Some(id) = id else {
        return super::transaction::commit(&topics, &transaction).await;
    };
    // For each table: the indexes of its writes in the transaction, and their keys.
    let mut written: HashMap<&str, (Vec<usize>, Vec<Bytes>)> = HashMap::new();
    for (index, (topic, write)) in transaction.written().enumerate() {
        written.entry(topic).or_default().extend([(index, write.key.0.clone())]);
    }
    let written: Vec<_> = topics
        .iter()
        .map(|topic| written.remove(topic.name()).unwrap_or_default())
        .collect();
    for (topic, (_, keys)) in topics.iter_mut().zip(&written) {
        *topic = topic.clone().with_ids(vec![id.of_write(topic.name(), 0); keys.len()]);
    }
    let earlier = || async {
        let mut all = vec![None; transaction.writes.len()];
        // The other attempt may commit between two partitions' lookups. Once it is visible in one, a second pass sees
        // it in all.
        for _ in 0..2 {
            for (topic, (indexes, keys)) in topics.iter().zip(&written) {
                for (index, revision) in indexes.iter().zip(prior_attempt_revisions(topic, keys).await?) {
                    all[*index] = revision;
                }
            }
            if all.iter().all(Option::is_none) {
                return Ok(None);
            }
            if all.iter().all(Option::is_some) {
                break;
            }
        }
        Ok(Some(Reply::Committed(all)))
    };
    at_most_once(id, earlier, super::transaction::commit(&topics, &transaction)).await
}

/// Runs `write`, unless `earlier` finds the result of another attempt.
async fn at_most_once<F: Future<Output = Result<Option<Reply>>>>(
    id: WriteId,
    earlier: impl Fn() -> F,
    write: impl Future<Output = Result<Reply, ApiError>>,
) -> Result<Reply, ApiError> {
    if id.is_repeat()
        && let Some(reply) = earlier().await?
    {
        return Ok(reply);
    }
    // These errors say that nothing was written, which the other attempt may have made untrue.
    let is_rejection = |error: &ApiError| {
        matches!(error.status, 400..500 | 507) && !error.is_misdirected() || error.reason().ends_with(TOO_FEW_REPLICAS)
    };
    match write.await {
        Err(error) if is_rejection(&error) => earlier().await?.ok_or(error),
        result => result,
    }
}

/// The revisions at which other attempts wrote these rows.
async fn prior_attempt_revisions(topic: &Topic, keys: &[Bytes]) -> Result<Vec<Option<Revision>>> {
    let revision = |earlier: Option<(i32, EarlierAttempt)>| match earlier? {
        (partition, EarlierAttempt::Written(offset, _)) => Some(Revision { partition, offset }),
        (_, EarlierAttempt::Passed) => None,
    };
    Ok(topic.earlier(keys).await?.into_iter().map(revision).collect())
}

/// Applies the writes of a batch that no other attempt has applied.
pub(super) async fn write_batch_once(
    topic: Topic,
    writes: Arc<Vec<Write>>,
    id: Option<WriteId>,
) -> Result<Reply, ApiError> {
    let Some(id) = id else {
        return batch::results_to_reply(batch::write(&topic, writes.iter()).await?);
    };
    let mut occurrences: HashMap<&[u8], u16> = HashMap::new();
    let mut ids = Vec::with_capacity(writes.len());
    for write in writes.iter() {
        let occurrence = *occurrences
            .entry(&write.key.0)
            .and_modify(|occurrence| *occurrence += 1)
            .or_default();
        ids.push(
            write
                .digest(id, WriteId::with_content)
                .of_write(topic.name(), occurrence),
        );
    }
    let with_ids = |indexes: &[usize]| {
        topic
            .clone()
            .with_ids(indexes.iter().map(|index| ids[*index]).collect())
    };
    let is_due = |result: &Result<Written>| result.as_ref().is_err_and(|error| *error == WriteId::overtaken());
    let mut results = vec![Err(WriteId::overtaken()); writes.len()];
    // The writes that no attempt is known to have applied.
    let mut unapplied: Vec<_> = (0..writes.len()).collect();
    for round in 0..MAX_BATCH_PASSES {
        // A proxy may resend a request that declares itself the first attempt.
        if round > 0 || !id.is_first() {
            let keys: Vec<_> = unapplied.iter().map(|index| writes[*index].key.0.clone()).collect();
            let earlier = match with_ids(&unapplied).earlier(&keys).await {
                Ok(earlier) => earlier,
                Err(error) if round == 0 => return Err(error.into()),
                Err(error) => {
                    unapplied.iter().for_each(|index| results[*index] = Err(error.clone()));
                    break;
                }
            };
            for (index, earlier) in std::mem::take(&mut unapplied).into_iter().zip(earlier) {
                match earlier {
                    // Keeps this attempt's own result, which says why the write was not applied.
                    Some((_, EarlierAttempt::Passed)) if !is_due(&results[index]) => {}
                    Some(earlier) => results[index] = prior_attempt_result(&writes[index], earlier),
                    None => unapplied.push(index),
                }
            }
        }
        let due: Vec<_> = unapplied
            .iter()
            .copied()
            .filter(|index| is_due(&results[*index]))
            .collect();
        if due.is_empty() {
            break;
        }
        let due_writes: Vec<_> = due.iter().map(|index| &writes[*index]).collect();
        let done = match batch::write(&with_ids(&due), due_writes.into_iter()).await {
            Ok(done) => done,
            Err(error) if due.len() == writes.len() => return Err(error.into()),
            Err(error) => vec![Err(error); due.len()],
        };
        due.iter().zip(done).for_each(|(index, done)| results[*index] = done);
        // Also drops the writes to unavailable partitions, so that the next pass does not wait for them again.
        unapplied.retain(|index| {
            !matches!(
                results[*index],
                Ok(Written { revision: Some(_), .. }) | Err(Error::Unavailable(_) | Error::Elsewhere(_))
            )
        });
    }
    batch::results_to_reply(results)
}

fn prior_attempt_result(write: &Write, (partition, earlier): (i32, EarlierAttempt)) -> Result<Written> {
    match earlier {
        EarlierAttempt::Written(offset, number) => Ok(Written {
            revision: Some(Revision { partition, offset }),
            sum: number.filter(|_| write.add.is_some()),
        }),
        EarlierAttempt::Passed if write.delete && write.only_if.is_none() => Ok(Written::default()),
        EarlierAttempt::Passed => Err(Error::invalid(
            "an earlier attempt skipped this write and applied a later one to the same row",
        )),
    }
}
