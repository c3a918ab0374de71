//! The files of the pages, which lie in the binary as they are written, and what browsers are told to forbid them.

use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::error::ConsoleError;

/// Nothing comes from elsewhere or goes there, nothing runs that stands in a page, and no text can be made markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";
/// What each answer has.
const SEALS: [(&str, &str); 5] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    // Records are not left on a disk, and no script outlives an upgrade.
    ("cache-control", "no-store"),
];

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("pages/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "base.css",
    "parts.css",
    "address.js",
    "api.js",
    "chart.js",
    "cluster.js",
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
    "table.js",
    "topic.js",
    "topics.js",
    "value.js",
    "views.js",
];

/// The file of this name; without one the first.
pub(super) fn get(name: &str) -> Result<Response, ConsoleError> {
    let file = FILES.iter().find(|(own, _)| *own == name || name.is_empty());
    let (name, text) = file.ok_or_else(|| ConsoleError::missing("page not found: the console is at /console/"))?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(([(header::CONTENT_TYPE, kind)], *text).into_response())
}

/// An answer with what each has.
pub(super) fn sealed(mut response: Response) -> Response {
    for (name, value) in SEALS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
