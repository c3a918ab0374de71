//! `Idempotency-Key`: of all tries of a request one writes, and the others get its answer.
//!
//! The tables let no second try in. So a request is done as any other, and where it is refused it is looked whether that is for what
//! another try has written. One that is known to be a repeat looks first.

use std::collections::HashMap;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use model::{End, Error, Precondition, Result, Revision};
use node::Node;
use node::metadata::features::knows_security;
use serde_json::json;
use tables::{Earlier, Once, Topic};

use super::each::{self, Done};
use super::write::Write;
use super::{Answer, answer, transaction};

const KEY: &str = "Idempotency-Key";
const SEQUENCE: &str = "Weir-Sequence";
const AGE: &str = "Weir-Age-Ms";
/// In answers: ids count here.
const COUNTS: HeaderName = HeaderName::from_static("weir-repeats");
/// The most bytes of an id.
const MAX_BYTES: usize = 255;
/// So often rows that are written each for itself are begun with again, behind another try that is under way.
const ROUNDS: usize = 4;

/// The id of a request that writes, if it has one.
pub(super) fn id(headers: &HeaderMap, node: &Node) -> Result<Option<Once>> {
    let id = read(headers)?;
    match id.is_some() && !knows_security(&node.image()) {
        false => Ok(id),
        true => Err(Error::invalid(format!(
            "{KEY} does not count while a node of an earlier release may be in the cluster: upgrade all nodes, then run `weir cluster \
             upgrade`"
        ))),
    }
}

/// Those among all headers that give a request its id.
pub(super) fn headers_of_id(all: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in all {
        if [KEY, SEQUENCE, AGE]
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.as_str()))
        {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Tells a client that he can repeat what has an id: an earlier release would do it twice.
pub(super) fn announce(response: &mut Response, node: &Node) {
    if knows_security(&node.image()) {
        response.headers_mut().insert(COUNTS, HeaderValue::from_static("once"));
    }
}

fn read(headers: &HeaderMap) -> Result<Option<Once>> {
    let one = |name: &str| {
        let mut all = headers.get_all(name).iter();
        match (all.next(), all.next()) {
            (first, None) => Ok(first),
            _ => Err(Error::invalid(format!("a request has one {name} at most"))),
        }
    };
    let number = |name: &str, least: u64| -> Result<Option<u64>> {
        let Some(text) = one(name)? else { return Ok(None) };
        let number = text.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        match number.filter(|number| *number >= least) {
            None => Err(Error::invalid(format!("{name} is a whole number from {least} on"))),
            number => Ok(number),
        }
    };
    let (sequence, age_ms) = (number(SEQUENCE, 1)?, number(AGE, 0)?);
    let name = match one(KEY)?.map(HeaderValue::as_bytes) {
        None if sequence.is_none() && age_ms.is_none() => return Ok(None),
        None => return Err(Error::invalid(format!("{SEQUENCE} and {AGE} need an {KEY}"))),
        Some([b'"', quoted @ .., b'"']) => quoted,
        Some(name) => name,
    };
    if name.is_empty() || name.len() > MAX_BYTES {
        return Err(Error::invalid(format!(
            "an {KEY} has 1 to {MAX_BYTES} bytes, such as a UUID"
        )));
    }
    let age_ms = age_ms.map(|age_ms| u32::try_from(age_ms).unwrap_or(u32::MAX));
    Ok(Some(Once::new(name, sequence.unwrap_or(0), age_ms)))
}

/// The table for a request that writes one row, and says these things.
pub(super) fn for_row(
    topic: Topic,
    id: Option<Once>,
    verb: &str,
    (only_if, end): (Precondition, Option<End>),
    body: &[u8],
) -> Topic {
    let Some(id) = id else { return topic };
    let only_if = match only_if {
        Precondition::None => String::new(),
        Precondition::Absent => "absent".to_owned(),
        Precondition::Present => "present".to_owned(),
        Precondition::At(revision) => revision.to_string(),
    };
    let end_ms = end.and_then(|end| end.ms(0)).unwrap_or(-1);
    let id = id.saying(format!("{verb} {only_if} {end_ms}").as_bytes()).saying(body);
    let ids = vec![id.of_write(topic.name(), 0)];
    topic.with_ids(ids)
}

/// Writes one row by `write`, unless another try has. `first` is the answer then.
pub(super) async fn row(
    topic: &Topic,
    key: &[u8],
    first: fn(Revision) -> Response,
    write: impl Future<Output = Answer>,
) -> Answer {
    let Some(id) = topic.ids().first() else {
        return write.await;
    };
    let keys = [Bytes::copy_from_slice(key)];
    if id.is_repeat()
        && let Some(revision) = revisions(topic, &keys).await?[0]
    {
        return Ok(first(revision));
    }
    match write.await {
        Err(refusal) if refusal.is_of_rows() && !id.is_first() => {
            revisions(topic, &keys).await?[0].map(first).ok_or(refusal)
        }
        answer => answer,
    }
}

/// The answer to a deletion.
pub(super) fn deleted(_: Revision) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// Does a transaction, unless another try has. `topics`: those that it names.
pub(super) async fn transaction(topics: Vec<Topic>, asked: transaction::Asked, id: Option<Once>) -> Answer {
    let Some(id) = id else {
        return transaction::run(topics, asked).await;
    };
    // Of each table the keys that are written, and their places among all.
    let mut written: HashMap<String, (Vec<usize>, Vec<Bytes>)> = HashMap::new();
    for (place, (topic, key)) in asked.written().enumerate() {
        let (places, keys) = written.entry(topic.to_owned()).or_default();
        places.push(place);
        keys.push(Bytes::copy_from_slice(key));
    }
    let with_ids = |topic: Topic| {
        let (places, keys) = written.remove(topic.name()).unwrap_or_default();
        let ids = vec![id.of_write(topic.name(), 0); keys.len()];
        (topic.with_ids(ids), places, keys)
    };
    let written: Vec<_> = topics.into_iter().map(with_ids).collect();
    if id.is_repeat()
        && let Some(first) = first_of_transaction(&written).await?
    {
        return Ok(first);
    }
    let topics = written.iter().map(|(topic, ..)| topic.clone()).collect();
    match transaction::run(topics, asked).await {
        Err(refusal) if refusal.is_of_rows() && !id.is_first() => first_of_transaction(&written).await?.ok_or(refusal),
        answer => answer,
    }
}

/// The answer of the try that has done a transaction, if one has.
async fn first_of_transaction(written: &[(Topic, Vec<usize>, Vec<Bytes>)]) -> Result<Option<Response>> {
    let mut all = vec![None; written.iter().map(|(_, places, _)| places.len()).sum()];
    // It may have happened between the looks at two partitions. Once it is seen in one, a new look sees it in all.
    for _ in 0..2 {
        for (topic, places, keys) in written {
            for (place, revision) in places.iter().zip(revisions(topic, keys).await?) {
                all[*place] = revision.map(|revision| revision.to_string());
            }
        }
        if all.iter().all(Option::is_none) {
            return Ok(None);
        }
        if all.iter().all(Option::is_some) {
            break;
        }
    }
    Ok(Some(answer::json(StatusCode::OK, &json!({ "revisions": all }))))
}

/// The revisions that other tries have given these rows.
async fn revisions(topic: &Topic, keys: &[Bytes]) -> Result<Vec<Option<Revision>>> {
    let revision = |earlier: Option<(i32, Earlier)>| match earlier? {
        (partition, Earlier::Written(offset, _)) => Some(Revision { partition, offset }),
        (_, Earlier::Passed) => None,
    };
    Ok(topic.earlier(keys).await?.into_iter().map(revision).collect())
}

/// Writes those rows that no other try has, each for itself.
pub(super) async fn each(topic: &Topic, writes: &[Write], id: Option<Once>) -> Answer {
    let Some(id) = id else {
        return each::write(topic, writes).await;
    };
    let mut turns: HashMap<Bytes, u16> = HashMap::new();
    let id_of = |write: &Write| {
        let turn = *turns.entry(write.key()).and_modify(|turn| *turn += 1).or_default();
        write.said_to(id).of_write(topic.name(), turn)
    };
    let ids: Vec<_> = writes.iter().map(id_of).collect();
    let some = |places: &[usize]| topic.clone().with_ids(places.iter().map(|place| ids[*place]).collect());
    let is_due = |done: &Done| done.0.as_ref().is_err_and(|error| *error == Once::overtaken());
    let mut results: Vec<_> = writes.iter().map(|_| Done(Err(Once::overtaken()))).collect();
    // The writes of which it is not known that a try has done them.
    let mut open: Vec<_> = (0..writes.len()).collect();
    for round in 0..ROUNDS {
        if !id.is_first() {
            let keys: Vec<_> = open.iter().map(|place| writes[*place].key()).collect();
            let earlier = match some(&open).earlier(&keys).await {
                Ok(earlier) => earlier,
                Err(error) if round == 0 => return Err(error.into()),
                Err(error) => {
                    open.iter().for_each(|place| results[*place] = Done(Err(error.clone())));
                    break;
                }
            };
            for (place, earlier) in std::mem::take(&mut open).into_iter().zip(earlier) {
                match earlier {
                    // This try has judged it already, and says why it was not done.
                    Some((_, Earlier::Passed)) if !is_due(&results[place]) => {}
                    Some(earlier) => results[place] = as_before(&writes[place], earlier),
                    None => open.push(place),
                }
            }
        }
        let due: Vec<_> = open.iter().copied().filter(|place| is_due(&results[*place])).collect();
        if due.is_empty() {
            break;
        }
        let asked: Vec<_> = due.iter().map(|place| &writes[*place]).collect();
        let done = match each::write_all(&some(&due), &asked).await {
            Ok(done) => done,
            Err(error) if due.len() == writes.len() => return Err(error.into()),
            Err(error) => due.iter().map(|_| Done(Err(error.clone()))).collect(),
        };
        due.iter().zip(done).for_each(|(place, done)| results[*place] = done);
        // What is not served for now stays so: nobody need wait for that twice.
        open.retain(|place| {
            !matches!(
                results[*place].0,
                Ok((Some(_), _)) | Err(Error::Unavailable(_) | Error::Elsewhere(_))
            )
        });
    }
    each::told(results)
}

/// What another try was answered of a write.
fn as_before(write: &Write, (partition, earlier): (i32, Earlier)) -> Done {
    Done(match earlier {
        Earlier::Written(offset, number) => {
            let sum = number.filter(|_| write.adds()).map(|sum| Bytes::from(sum.to_string()));
            Ok((Some(Revision { partition, offset }), sum))
        }
        Earlier::Passed if write.only_deletes() => Ok((None, None)),
        Earlier::Passed => Err(Error::invalid(
            "another try has not done this write, and has done a later one of the same row",
        )),
    })
}
