//! Streams the response to a multi-get whose rows exceed one reply of the table service.
//!
//! Invariant: the response has an entry for every key, or it is interrupted. Only one reply is in memory at a time.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream;
use table_api::{ApiError, Operation, Reply, Request, Table};
use weir_network::authentication::Caller;
use weir_network::connection::budget::Held;

use super::connection::CHUNK_BYTES;
use super::{ClientConnection, response};
use crate::service::{RequestContext, Result, TableService, offload_if_large, unexpected_reply};

/// What precedes and follows the rows in the JSON of a reply.
const PREFIX: &[u8] = b"{\"rows\":[";
const SUFFIX: &[u8] = b"]}\n";

/// A multi-get that has not returned all rows yet.
pub(super) struct MultiGet {
    pub(super) service: Arc<TableService>,
    pub(super) client: Arc<ClientConnection>,
    pub(super) caller: Caller,
    pub(super) headers: HeaderMap,
    pub(super) reservation: Option<Arc<Held>>,
    pub(super) table: Table,
    /// The keys whose rows are not encoded yet.
    pub(super) keys: Vec<Bytes>,
    pub(super) written: bool,
}

impl MultiGet {
    /// The response that starts with the rows of `first`.
    pub(super) async fn respond(mut self, first: Reply) -> Result<Response> {
        // The first call has created them.
        self.table.indexes.clear();
        let text = self.encode(first, true).await?;
        let share = self.client.charge_response_memory(text.len());
        let pieces = stream::try_unfold((self, text, share), |(mut get, mut text, mut share)| async move {
            if text.is_empty() {
                // Even an empty slice keeps the whole chunk alive.
                drop(text);
                share.set(0);
                if get.keys.is_empty() {
                    return Ok(None);
                }
                let next = get.next_chunk().await;
                text = next.map_err(|error| io::Error::other(error.reason().to_owned()))?;
                share.set(text.len() as u64);
            }
            let piece = text.split_to(text.len().min(CHUNK_BYTES));
            io::Result::Ok(Some((piece, (get, text, share))))
        });
        Ok(response::json(Body::from_stream(pieces)))
    }

    async fn next_chunk(&mut self) -> Result<Bytes> {
        if !self.caller.holds() {
            return Err(ApiError::forbidden("the login has expired"));
        }
        let context = RequestContext {
            caller: &self.caller,
            connection: Some((&self.client.responses, &self.client.throttle)),
            reservation: self.reservation.as_ref(),
            headers: &self.headers,
            original: None,
        };
        let (keys, written) = (self.keys.clone(), self.written);
        let request = Request::Table(self.table.clone(), Operation::Get { keys, written });
        let (outcome, _) = self.service.call(context, &request).await?;
        self.encode(outcome.into_reply()?, false).await
    }

    /// Encodes a reply as the next part of one list.
    async fn encode(&mut self, reply: Reply, is_first: bool) -> Result<Bytes> {
        match &reply {
            Reply::Rows(rows, _) if (1..=self.keys.len()).contains(&rows.len()) => _ = self.keys.drain(..rows.len()),
            _ => return Err(unexpected_reply()),
        }
        let _rows = self.client.charge_response_memory(reply.size());
        let mut text = offload_if_large(reply.size(), || reply.into_json()).await?;
        assert!(
            text.starts_with(PREFIX) && text.ends_with(SUFFIX),
            "rows have another JSON form"
        );
        if !self.keys.is_empty() {
            text.truncate(text.len() - SUFFIX.len());
        }
        if is_first {
            return Ok(text.into());
        }
        text[PREFIX.len() - 1] = b',';
        Ok(Bytes::from(text).slice(PREFIX.len() - 1..))
    }
}
