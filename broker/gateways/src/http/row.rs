//! One row: read, written, changed, deleted.

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use model::Error;
use tables::{End, Precondition, Topic};

use super::answer::{self, Refusal};
use super::memory::Room;
use super::request;

type Answer = Result<Response, Refusal>;

pub(super) async fn get(topic: &Topic, key: &[u8], headers: &HeaderMap, room: Room) -> Answer {
    let row = topic.get(key).await?;
    let missing = || Error::NotFound {
        key: String::from_utf8_lossy(key).into_owned(),
    };
    let row = row.ok_or_else(missing)?;
    let tag = answer::tag(row.revision);
    if request::names(headers, header::IF_MATCH, &tag) == Some(false) {
        return Err(Error::Conflict {
            key: String::from_utf8_lossy(key).into_owned(),
            current: Some(row.revision),
        }
        .into());
    }
    if request::names(headers, header::IF_NONE_MATCH, &tag) == Some(true) {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response.headers_mut().insert(header::ETAG, tag);
        return Ok(response);
    }
    Ok(answer::value(room.body(row.value), topic.values(), row.revision))
}

pub(super) async fn put(topic: &Topic, key: &[u8], value: Bytes, only_if: Precondition, end: Option<End>) -> Answer {
    let written = topic.put_until(key, value, only_if, end.unwrap_or_default()).await;
    let revision = written.map_err(|error| refusal(error, only_if))?;
    Ok(answer::written(revision))
}

/// Without an end the row keeps the one that it has.
pub(super) async fn merge(topic: &Topic, key: &[u8], change: &[u8], only_if: Precondition, end: Option<End>) -> Answer {
    if !topic.exists().await? {
        return Err(Error::NotFound {
            key: String::from_utf8_lossy(key).into_owned(),
        }
        .into());
    }
    let missing = || Error::NotFound {
        key: String::from_utf8_lossy(key).into_owned(),
    };
    let changed = topic.change_with_end(key, |row| {
        let row = row.ok_or_else(missing)?;
        match only_if {
            Precondition::At(revision) if revision != row.revision => {
                return Err(Error::Conflict {
                    key: String::from_utf8_lossy(key).into_owned(),
                    current: Some(row.revision),
                });
            }
            Precondition::Absent => {
                return Err(Error::Exists {
                    key: String::from_utf8_lossy(key).into_owned(),
                    index: None,
                });
            }
            _ => {}
        }
        let merged = model::merge(&row.value, change)?;
        Ok(Some((merged.into(), end.unwrap_or_else(|| End::of(row)))))
    });
    let row = changed.await.map_err(|error| refusal(error, only_if))?;
    let row = row.ok_or_else(missing)?;
    Ok(answer::written(row.revision))
}

pub(super) async fn delete(topic: &Topic, key: &[u8], only_if: Precondition) -> Answer {
    let deleted = topic
        .delete(key, only_if)
        .await
        .map_err(|error| refusal(error, only_if))?;
    if !deleted {
        return Err(Error::NotFound {
            key: String::from_utf8_lossy(key).into_owned(),
        }
        .into());
    }
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}

fn refusal(error: Error, only_if: Precondition) -> Refusal {
    let refusal = Refusal::from(error);
    match only_if {
        Precondition::None => refusal,
        _ => refusal.of_precondition(),
    }
}
