//! Checks the `Host` and `Origin` headers of HTTP requests, against DNS rebinding and cross-site requests.
//!
//! Any web page can send requests to the addresses that its browser reaches, and can point its own name at one of them. So a request
//! must use a host name that an outsider cannot own, and a request from a web page must come from an allowed origin.

use std::net::IpAddr;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;

/// Endings of names that belong to no stranger: they are given within a machine, a cluster or a house.
const INNER: [&str; 4] = [".localhost", ".svc", ".cluster.local", ".internal"];
/// How long a browser may remember that a page is let in, in seconds.
const REMEMBERED: HeaderValue = HeaderValue::from_static("600");

/// Names and pages that are let in.
#[derive(Debug, Clone, Default)]
pub struct Guard {
    /// Names of this server: its own, and those of `weir.http.allowed.hosts`; `*` is any.
    pub hosts: Vec<String>,
    /// `weir.http.allowed.origins`, as `https://example.org`; `*` is any.
    pub origins: Vec<String>,
}

impl Guard {
    /// Looks at a request's headers. Answers the origin of the page that has sent it, if one has; or what is wrong.
    pub fn check(&self, headers: &HeaderMap) -> Result<Option<HeaderValue>, String> {
        self.check_host(headers)?;
        let Some(origin) = headers.get(header::ORIGIN) else {
            return Ok(None);
        };
        let is_allowed =
            |allowed: &String| allowed == "*" || allowed.as_bytes().eq_ignore_ascii_case(origin.as_bytes());
        if !self.origins.iter().any(is_allowed) {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            return Err(format!(
                "cross-origin requests from {origin} are not allowed: add it to weir.http.allowed.origins"
            ));
        }
        Ok(Some(origin.clone()))
    }

    /// Refuses a request that calls this server by a name that may be a stranger's.
    pub fn check_host(&self, headers: &HeaderMap) -> Result<(), String> {
        if let Some(host) = headers.get(header::HOST) {
            let host = String::from_utf8_lossy(host.as_bytes());
            if !self.is_own(without_port(&host)) {
                return Err(format!(
                    "host '{host}' is not allowed: add it to weir.http.allowed.hosts"
                ));
            }
        }
        Ok(())
    }

    fn is_own(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        // A name without a dot is one of this network.
        is_address
            || !host.contains('.')
            || INNER.iter().any(|ending| host.ends_with(ending))
            || self
                .hosts
                .iter()
                .any(|own| own == "*" || own.eq_ignore_ascii_case(&host))
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) && !name.ends_with(':') => name,
        _ => host,
    }
}

/// Answers a browser that asks whether a page may send a request.
pub fn preflight(origin: Option<&HeaderValue>) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    headers.insert(
        header::ALLOW,
        HeaderValue::from_static("GET, HEAD, PUT, PATCH, DELETE, OPTIONS"),
    );
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("GET, HEAD, PUT, PATCH, DELETE"),
    );
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static(
            "authorization, content-type, if-match, if-none-match, idempotency-key, weir-sequence, weir-age-ms",
        ),
    );
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, REMEMBERED);
    allow(&mut response, origin.cloned());
    response
}

/// Lets the page read the answer that has asked.
pub fn allow(response: &mut Response, origin: Option<HeaderValue>) {
    let Some(origin) = origin else { return };
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        header::ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static("etag, weir-repeats"),
    );
    headers.append(header::VARY, HeaderValue::from_static("origin"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(guard: &Guard, host: &str, origin: Option<&str>) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().unwrap());
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, origin.parse().unwrap());
        }
        guard.check(&headers).is_ok()
    }

    #[test]
    fn only_names_that_no_stranger_has_are_own() {
        let guard = Guard {
            hosts: vec!["Kafka.example.org".into()],
            origins: Vec::new(),
        };
        for host in [
            "localhost:9092",
            "127.0.0.1",
            "[::1]:9092",
            "[::1]",
            "10.0.0.7:9092",
            "weir",
            "weir:9092",
            "kafka.example.org:9092",
            "kafka.example.org.",
            "weir-0.weir.default.svc",
            "weir.default.svc.cluster.local:9092",
        ] {
            assert!(check(&guard, host, None), "{host}");
        }
        for host in [
            "example.org",
            "evil.com:9092",
            "127.0.0.1.evil.com",
            "localhost.evil.com",
            "1.2.3",
        ] {
            assert!(!check(&guard, host, None), "{host}");
        }
        let any = Guard {
            hosts: vec!["*".into()],
            origins: Vec::new(),
        };
        assert!(check(&any, "evil.com", None));
    }

    #[test]
    fn pages_are_let_in_by_their_origin() {
        let guard = Guard {
            hosts: Vec::new(),
            origins: vec!["https://app.example.org".into()],
        };
        assert!(check(&guard, "localhost", Some("https://app.example.org")));
        for origin in [
            "http://app.example.org",
            "https://example.org",
            "null",
            "http://localhost:9092",
        ] {
            assert!(!check(&guard, "localhost", Some(origin)), "{origin}");
        }
    }
}
