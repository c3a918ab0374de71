//! Authenticates requests by their `Authorization` header, on listeners with SASL.

use std::time::{Duration, Instant};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use parking_lot::Mutex;
use weir_network::authentication::{Caller, IncomingConnection};

/// How long a connection's verified `Authorization` header is accepted without verifying its secret again.
const LOGIN_CACHE_TTL: Duration = Duration::from_secs(5);
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"weir\", charset=\"UTF-8\"");

/// Authenticates the requests of one connection. Behind a proxy, each request may come from a different user.
pub struct Login {
    connection: IncomingConnection,
    /// The last valid header, its caller, and when it was verified.
    cached: Mutex<Option<(Vec<u8>, Caller, Instant)>>,
}

impl Login {
    /// The error message for an unauthenticated request.
    pub const ASKED: &str = "this listener requires authentication: send a valid user and password (Authorization: Basic) or token (Bearer); Kerberos (Negotiate) needs TLS beyond loopback";

    pub fn new(connection: IncomingConnection) -> Self {
        Login {
            connection,
            cached: Mutex::default(),
        }
    }

    /// Authenticates a request. Returns `None` if credentials are required and are missing or invalid.
    pub async fn visitor(&self, headers: &HeaderMap) -> Option<Caller> {
        if let Some(caller) = self.connection.implicit_caller() {
            return caller.holds().then_some(caller);
        }
        let presented = headers.get(header::AUTHORIZATION)?.as_bytes();
        if let Some((known, caller, checked)) = &*self.cached.lock()
            && checked.elapsed() < LOGIN_CACHE_TTL
            && caller.holds()
            && verify_slices_are_equal(known, presented).is_ok()
        {
            return Some(caller.clone());
        }
        let caller = self.connection.log_in_with_header(presented).await?;
        // A Kerberos token is valid once.
        if !presented.starts_with(b"Negotiate ") {
            *self.cached.lock() = Some((presented.to_vec(), caller.clone(), Instant::now()));
        }
        caller.holds().then_some(caller)
    }

    /// Adds the `WWW-Authenticate` header to a 401 response.
    pub fn challenge(mut response: Response) -> Response {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, CHALLENGE);
        response
    }
}
