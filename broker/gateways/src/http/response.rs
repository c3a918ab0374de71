//! Encodes replies, streams and errors as HTTP responses.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use model::{KvRow, Precondition, Revision, Values};
use serde_json::Value;
use table_api::{ApiError, Chunk, Reply};
use tokio::sync::mpsc;

use super::connection::CHUNK_BYTES;
use super::{ClientConnection, request};
use crate::service::{Outcome, ReplyStream, Result, offload_if_large};

/// Encodes `outcome` as a response. `headers` are the request's headers.
pub(super) async fn encode(outcome: Outcome, headers: &HeaderMap, client: &Arc<ClientConnection>) -> Result<Response> {
    Ok(match outcome {
        Outcome::Relayed(response) => response,
        Outcome::Stream(stream) => streaming_response(stream, client.clone()),
        Outcome::Reply(Reply::Row(row, values)) => return row_value_response(row, values, headers, client),
        Outcome::Reply(Reply::RowDeleted) => StatusCode::NO_CONTENT.into_response(),
        Outcome::Reply(reply @ Reply::RowWritten(revision)) => {
            let mut response = json(reply.into_json().into());
            response.headers_mut().insert(header::ETAG, etag(revision));
            response
        }
        Outcome::Reply(reply) => {
            let _rows = client.charge_response_memory(reply.size());
            json(client.response_body(offload_if_large(reply.size(), || reply.into_json()).await?.into()))
        }
    })
}

pub(crate) fn error_response(error: ApiError) -> Response {
    let mut response = json(format!("{}\n", Value::Object(error.fields)).into());
    *response.status_mut() = StatusCode::from_u16(error.status).unwrap_or(StatusCode::BAD_GATEWAY);
    match error.status {
        // The rest of the body may still arrive.
        408 => with_header(response, header::CONNECTION, "close"),
        503 => with_header(response, header::RETRY_AFTER, "1"),
        _ => response,
    }
}

pub(super) fn wrong_method(allowed: &'static str) -> Response {
    let error = ApiError::new(
        405,
        "method",
        format!("method not allowed: this path accepts {allowed}"),
    );
    with_header(error_response(error), header::ALLOW, allowed)
}

pub(super) fn json(body: Body) -> Response {
    with_header(Response::new(body), header::CONTENT_TYPE, "application/json")
}

/// A row's value as it is stored, subject to `If-Match` and `If-None-Match`.
fn row_value_response(row: KvRow, values: Values, headers: &HeaderMap, client: &ClientConnection) -> Result<Response> {
    let tag = etag(row.revision);
    if request::matches_etag(headers, header::IF_MATCH, &tag) == Some(false) {
        return Err(Precondition::At(row.revision)
            .refusal(&row.key, Some(row.revision))
            .into());
    }
    let mut response = if request::matches_etag(headers, header::IF_NONE_MATCH, &tag) == Some(true) {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        let content_type = match values {
            Values::Json => "application/json",
            Values::Bytes => "application/octet-stream",
        };
        let response = with_header(
            Response::new(client.response_body(row.value)),
            header::CONTENT_TYPE,
            content_type,
        );
        // A browser must not render a value as a page.
        with_header(response, header::X_CONTENT_TYPE_OPTIONS, "nosniff")
    };
    response.headers_mut().insert(header::ETAG, tag);
    Ok(response)
}

/// A separate task feeds the body, so that it can time out and free the stream if the client stops reading.
fn streaming_response(mut stream: Box<ReplyStream>, client: Arc<ClientConnection>) -> Response {
    let (is_watch, (sender, chunks)) = (stream.is_watch(), mpsc::channel(1));
    let task = tokio::spawn(async move {
        let encode: fn(Chunk) -> Vec<u8> = if is_watch { Chunk::into_events } else { Chunk::into_json };
        let feed = async {
            while let Some(text) = stream.next(encode).await.ok()? {
                let charge = &mut stream.charge;
                charge.set(text.len());
                // Pieces are copied, because one unread slice would keep the whole chunk alive.
                for piece in text.chunks(CHUNK_BYTES) {
                    let room = client.await_reader(sender.reserve(), || charge.is_exhausted());
                    room.await?.ok()?.send(piece.to_vec());
                }
            }
            Some(())
        };
        tokio::select! {
            complete = feed => complete,
            () = sender.closed() => None,
            () = client.closed(), if is_watch => Some(()),
        }
    });
    let body = stream::try_unfold((chunks, task), async |(mut chunks, task)| match chunks.recv().await {
        Some(text) => Ok(Some((text, (chunks, task)))),
        // An interrupted response must not look complete.
        None => task
            .await?
            .map(|()| None)
            .ok_or_else(|| io::Error::other("the stream was interrupted")),
    });
    let response = Response::new(Body::from_stream(body));
    if !is_watch {
        return with_header(response, header::CONTENT_TYPE, "application/x-ndjson");
    }
    let response = with_header(response, header::CONTENT_TYPE, "text/event-stream");
    // Without `x-accel-buffering: no`, nginx would buffer the events.
    with_header(
        with_header(response, header::CACHE_CONTROL, "no-cache"),
        "x-accel-buffering",
        "no",
    )
}

fn with_header(mut response: Response, name: impl header::IntoHeaderName, value: &'static str) -> Response {
    response.headers_mut().insert(name, HeaderValue::from_static(value));
    response
}

fn etag(revision: Revision) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\"")).expect("digits and a colon are valid in a header")
}
