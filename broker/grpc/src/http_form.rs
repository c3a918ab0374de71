//! Translation between gRPC and the HTTP API, kept for compatibility with the released API. The broker itself uses
//! typed requests.

use bytes::Bytes;
use table_api::{ApiError, Chunk};
use tonic::Status;

use crate::{Answer, Decoded, Lines, Messages, Method, Reply, Result, decode, status};

/// A call as an HTTP request.
#[derive(Debug)]
pub struct Call {
    /// The URL path, including the query string.
    pub path: String,
    /// The body of a POST; `None` for a GET.
    pub body: Option<Bytes>,
    /// Encodes the response.
    pub answer: Answer,
}

impl Call {
    /// Decodes the body of a call.
    pub fn read(method: Method, body: Bytes) -> Result<Self> {
        decode(method, body).map(Call::from_decoded)
    }

    fn from_decoded((request, answer): Decoded) -> Self {
        let (path, body) = request.to_http();
        Call { path, body, answer }
    }
}

impl Answer {
    /// [`Answer::status`] for an HTTP error response.
    pub fn refused(&self, status: u16, body: &[u8]) -> Status {
        self.status(ApiError::from_json(status, body))
    }
}

impl Reply {
    /// [`Reply::encode`] for an HTTP response body.
    pub fn read(self, body: &[u8]) -> Result<(Messages, Option<Call>)> {
        let (messages, next) = self.encode(table_api::Reply::from_json(body).map_err(status)?)?;
        Ok((messages, next.map(Call::from_decoded)))
    }
}

impl Lines {
    /// The table that is read.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// [`Lines::encode`] for a piece of an HTTP response body.
    pub fn read(&mut self, piece: &[u8]) -> (Messages, Result<()>) {
        Lines::encode(Chunk::from_json(&self.buffer.push(piece, self.is_watch), self.is_watch))
    }
}
