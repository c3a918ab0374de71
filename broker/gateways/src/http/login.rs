//! Authenticates requests by their `Authorization` header, on listeners with SASL.

use std::time::{Duration, Instant};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use parking_lot::Mutex;
use weir_network::authentication::{Caller, Credential, IncomingConnection};

/// So long a connection's requests with the same header are not checked again.
const TRUSTED: Duration = Duration::from_secs(5);
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"weir\", charset=\"UTF-8\"");

/// Finds out who sends the requests of one connection. Behind a proxy each may be another's.
pub struct Login {
    guest: IncomingConnection,
    /// The last header that was right, whose it is, and when it was checked.
    last: Mutex<Option<(Vec<u8>, Caller, Instant)>>,
}

impl Login {
    /// What somebody is told who is not let in.
    pub const ASKED: &str = "this listener requires authentication: send a valid user and password (Authorization: Basic) or token (Bearer)";

    /// Nobody is known yet.
    pub fn new(guest: IncomingConnection) -> Self {
        Login {
            guest,
            last: Mutex::default(),
        }
    }

    /// Who has sent a request with these headers; `None` where that has to be shown, and is not.
    pub async fn visitor(&self, headers: &HeaderMap) -> Option<Caller> {
        if let Some(visitor) = self.guest.as_it_comes() {
            return Some(visitor);
        }
        let shown = headers.get(header::AUTHORIZATION)?.as_bytes();
        if let Some((known, visitor, checked)) = &*self.last.lock()
            && checked.elapsed() < TRUSTED
            && visitor.holds()
            && verify_slices_are_equal(known, shown).is_ok()
        {
            return Some(visitor.clone());
        }
        let visitor = self.guest.log_in(Credential::of_header(shown)?).await?;
        *self.last.lock() = Some((shown.to_vec(), visitor.clone(), Instant::now()));
        Some(visitor)
    }

    /// Says in a refusal how to log in.
    pub fn challenge(mut response: Response) -> Response {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, CHALLENGE);
        response
    }
}
