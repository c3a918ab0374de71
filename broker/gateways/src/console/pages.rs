//! The console's static files, embedded unmodified in the binary, and its security headers.

use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::error::ConsoleError;

/// Forbids other origins, inline scripts, and turning strings into markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";
/// Added to every response.
const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    // Keeps records out of the browser's disk cache, and prevents stale scripts after an upgrade.
    ("cache-control", "no-store"),
];

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("pages/", $name)))),*] };
}

const STATIC_FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "base.css",
    "parts.css",
    "address.js",
    "api.js",
    "chart.js",
    "cluster.js",
    "columns.js",
    "dom.js",
    "format.js",
    "groups.js",
    "json.js",
    "keys.js",
    "main.js",
    "parts.js",
    "record.js",
    "records.js",
    "schemas.js",
    "sql.js",
    "table.js",
    "topic.js",
    "topics.js",
    "value.js",
    "views.js",
];

/// Serves the named file, or `index.html` if the name is empty.
pub(super) fn get(name: &str) -> Result<Response, ConsoleError> {
    let file = STATIC_FILES.iter().find(|(own, _)| *own == name || name.is_empty());
    let (name, text) = file.ok_or_else(|| ConsoleError::not_found("page not found: the console is at /console/"))?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(([(header::CONTENT_TYPE, kind)], *text).into_response())
}

pub(super) fn with_security_headers(mut response: Response) -> Response {
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
