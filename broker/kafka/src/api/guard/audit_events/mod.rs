//! Extracts audit events from admin requests, and their results from the responses.
//!
//! Validate-only requests produce no events. Passwords, salts and token secrets are never read here.

mod cluster;
mod groups;
mod topics;

use std::fmt::{Display, Write};
use std::sync::Arc;

pub(super) use cluster::*;
pub(super) use groups::*;
pub(super) use topics::*;

use node::metadata::record::ConfigRecord;
use weir_network::connection::Request;

use super::auditor::{AuditEvent, AuditEvents, EventResult, TOP_LEVEL_RESULT_KEY};
use crate::api::Context;
use crate::api::metadata_change::log::redacted_value;

/// Returns `None` if the request does nothing auditable, or is malformed and thus has no effect.
pub(super) type AuditEventExtractor = fn(&Context, &Request) -> Option<AuditEvents>;

/// The approximate size limit of an event's detail. Larger than the length to which an audit line truncates it.
const MAX_DETAIL_BYTES: usize = 2_500;

/// An event whose result appears under `key` in the response.
fn keyed_event(key: &str, resource: impl Into<Arc<str>>, detail: Option<String>) -> AuditEvent {
    AuditEvent {
        key: Some(key.into()),
        resource: resource.into(),
        detail,
    }
}

/// An event whose result is the response's top-level error code.
fn request_event(resource: impl Into<Arc<str>>, detail: Option<String>) -> AuditEvent {
    AuditEvent {
        key: None,
        resource: resource.into(),
        detail,
    }
}

/// An event whose result is keyed by topic name.
fn topic_event(name: &str, detail: Option<String>) -> AuditEvent {
    keyed_event(name, format!("Topic:{name}"), detail)
}

fn keyed_result(key: &str, code: i16) -> EventResult {
    EventResult {
        key: Some(key.to_owned()),
        code,
        detail: None,
    }
}

fn request_result(code: i16) -> EventResult {
    EventResult {
        key: TOP_LEVEL_RESULT_KEY,
        code,
        detail: None,
    }
}

/// Appends `items` to `prefix`, up to about [`MAX_DETAIL_BYTES`].
fn format_detail_list<T: Display>(prefix: impl Display, items: impl IntoIterator<Item = T>) -> Option<String> {
    let mut text = prefix.to_string();
    for item in items {
        if text.len() > MAX_DETAIL_BYTES {
            break;
        }
        write!(text, " {item}").expect("writing to a String cannot fail");
    }
    Some(text)
}

/// Reduces an event's per-partition codes to at most one success and the first error.
fn summarize_error_codes<C: Iterator<Item = i16> + Clone>(key: &str, mut codes: C) -> Vec<EventResult> {
    let found = [codes.clone().find(|code| *code == 0), codes.find(|code| *code != 0)];
    found
        .into_iter()
        .flatten()
        .map(|code| keyed_result(key, code))
        .collect()
}

/// Formats `NAME=VALUE`, hiding sensitive values.
fn format_setting(resource_type: i8, name: &str, value: Option<&str>) -> String {
    let record = ConfigRecord {
        resource_type,
        resource_name: String::new(),
        name: name.to_owned(),
        // A client may send a password with the wrong resource type.
        value: value.map(|value| if is_secret(name) { "(hidden)" } else { value }.to_owned()),
    };
    redacted_value(&record).map_or_else(|| name.to_owned(), |value| format!("{name}={value}"))
}

fn is_secret(name: &str) -> bool {
    ["password", "secret", "jaas", "keystore.key"]
        .iter()
        .any(|word| name.contains(word))
}

/// The request's body, unless it is malformed or changes nothing.
fn decode_unless_dry_run<R: kafka_protocol::protocol::Request>(
    request: &Request,
    is_dry_run: fn(&R) -> bool,
) -> Option<R> {
    request.decode().ok().filter(|body| !is_dry_run(body))
}
