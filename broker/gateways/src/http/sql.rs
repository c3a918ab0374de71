//! Questions in SQL: `POST /sql`, with the query as the body.

use axum::http::{Method, Request};
use hyper::body::Incoming;
use model::Error;
use weir_network::authentication::Visitor;

use super::answer::{self, Refusal};
use super::memory::Client;
use super::{Answer, Inner, in_time};

/// More than the engine takes, which says so in its own words.
const MAX_BYTES: usize = 1 << 20;

impl Inner {
    /// The query ends when the client goes, for then this is dropped.
    pub(super) async fn sql(&self, request: Request<Incoming>, client: Client, visitor: Visitor) -> Answer {
        if request.method() != Method::POST {
            return Err(Refusal::method("POST"));
        }
        super::reading::check_newest(request.uri().query())?;
        let (body, _held) = client.body(request, MAX_BYTES).await?;
        let query = str::from_utf8(&body).map_err(|_| Error::invalid("the query is no text in UTF-8"))?;
        let room = in_time(async { Ok(client.room().await) }).await?;
        match self.sql.json(visitor, query.trim_start_matches('\u{feff}')).await {
            Ok(text) => Ok(answer::json_text(room.body(text.into()))),
            Err((status, word, message)) => Err(Refusal::new(status, word, &message)),
        }
    }
}
