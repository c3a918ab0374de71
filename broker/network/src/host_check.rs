//! Checks the `Host` and `Origin` headers of HTTP requests, against DNS rebinding and cross-site requests.
//!
//! Any web page can send requests to the addresses that its browser reaches, and can point its own name at one of them. So a request
//! must use a host name that an outsider cannot own, and a request from a web page must come from an allowed origin.

use std::net::IpAddr;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;

/// Domain suffixes that an outsider cannot register: they resolve only within a machine, cluster or private network.
const PRIVATE_SUFFIXES: [&str; 4] = [".localhost", ".svc", ".cluster.local", ".internal"];
const FETCH_SITE: &str = "sec-fetch-site";
/// How long a browser may cache a CORS preflight, in seconds.
const PREFLIGHT_MAX_AGE: &str = "600";

/// The allowed host names and origins.
#[derive(Debug, Clone, Default)]
pub struct Guard {
    /// This server's names plus `weir.http.allowed.hosts`; `*` allows all.
    pub hosts: Vec<String>,
    /// `weir.http.allowed.origins`, such as `https://example.org`; `*` allows all.
    pub origins: Vec<String>,
}

impl Guard {
    /// Validates `Host` and `Origin`. Returns the origin, if the request has one.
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

    /// Rejects a `Host` that an outsider could control.
    pub fn check_host(&self, headers: &HeaderMap) -> Result<(), String> {
        if let Some(host) = headers.get(header::HOST) {
            let host = String::from_utf8_lossy(host.as_bytes());
            if !self.is_allowed_host(without_port(&host)) {
                return Err(format!(
                    "host '{host}' is not allowed: add it to weir.http.allowed.hosts"
                ));
            }
        }
        Ok(())
    }

    fn is_allowed_host(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        // A name without a dot belongs to the local network.
        is_address
            || !host.contains('.')
            || PRIVATE_SUFFIXES.iter().any(|suffix| host.ends_with(suffix))
            || self
                .hosts
                .iter()
                .any(|allowed| allowed == "*" || allowed.eq_ignore_ascii_case(&host))
    }
}

/// Whether a request has a header that only browsers send.
pub fn is_from_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT);
    agent.is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"))
        || [FETCH_SITE, "origin", "referer"]
            .iter()
            .any(|name| headers.contains_key(*name))
}

/// Whether a page of an unknown site may have caused this request. Images, scripts and links send no `Origin`, and over
/// plain HTTP to another machine no `Sec-Fetch-Site` either.
pub fn may_be_cross_site(headers: &HeaderMap) -> bool {
    if headers.contains_key(header::ORIGIN) {
        return false;
    }
    let text = |name: &str| headers.get(name).and_then(|it| it.to_str().ok());
    match (text(FETCH_SITE), text("referer")) {
        (Some(site), _) => site != "same-origin" && site != "none",
        (None, Some(page)) => page.split('/').nth(2).is_none_or(|host| Some(host) != text("host")),
        (None, None) => is_from_browser(headers),
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) && !name.ends_with(':') => name,
        _ => host,
    }
}

/// Responds to a CORS preflight request.
pub fn preflight(origin: Option<&HeaderValue>) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    for (name, value) in [
        (header::ALLOW, "GET, HEAD, PUT, PATCH, DELETE, OPTIONS"),
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, PUT, PATCH, DELETE"),
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            "authorization, content-type, if-match, if-none-match, idempotency-key, weir-sequence, weir-age-ms",
        ),
        (header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    allow(&mut response, origin.cloned());
    response
}

/// Adds the CORS headers that let `origin` read the response.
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
    fn allows_only_private_or_configured_hosts() {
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
    fn allows_only_configured_origins() {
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
