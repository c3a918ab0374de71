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

use super::auditor::{AuditEvent, AuditEvents, EventResult, WHOLE};
use crate::api::Context;
use crate::api::metadata_change::log::shown;

/// `None`: it does nothing that is noted, or cannot be read, so that nothing is done.
pub(super) type ReadEvents = fn(&Context, &Request) -> Option<AuditEvents>;

/// More than a line keeps of a detail.
const MAX_BYTES: usize = 2_500;

/// An event that the answer tells of by this key.
fn event(key: &str, resource: impl Into<Arc<str>>, detail: Option<String>) -> AuditEvent {
    AuditEvent {
        key: Some(key.into()),
        resource: resource.into(),
        detail,
    }
}

/// One of a request whose answer has one error.
fn only(resource: impl Into<Arc<str>>, detail: Option<String>) -> AuditEvent {
    AuditEvent {
        key: None,
        resource: resource.into(),
        detail,
    }
}

/// An event on a topic, which the answer tells of by its name.
fn on_topic(name: &str, detail: Option<String>) -> AuditEvent {
    event(name, format!("Topic:{name}"), detail)
}

fn result(key: &str, code: i16) -> EventResult {
    EventResult {
        key: Some(key.to_owned()),
        code,
        detail: None,
    }
}

fn whole(code: i16) -> EventResult {
    EventResult {
        key: WHOLE,
        code,
        detail: None,
    }
}

/// Some words, and these behind them, as far as a line has room.
fn listed<T: Display>(before: impl Display, items: impl IntoIterator<Item = T>) -> Option<String> {
    let mut text = before.to_string();
    for item in items {
        if text.len() > MAX_BYTES {
            break;
        }
        write!(text, " {item}").expect("a String takes any text");
    }
    Some(text)
}

/// What an answer says of the parts of one event: whether one was done, and the first error.
fn of_parts<C: Iterator<Item = i16> + Clone>(key: &str, mut codes: C) -> Vec<EventResult> {
    let found = [codes.clone().find(|code| *code == 0), codes.find(|code| *code != 0)];
    found.into_iter().flatten().map(|code| result(key, code)).collect()
}

/// `NAME=VALUE` of a resource of this type, unless nobody is to see the value.
fn setting(resource_type: i8, name: &str, value: Option<&str>) -> String {
    let record = ConfigRecord {
        resource_type,
        resource_name: String::new(),
        name: name.to_owned(),
        // Who mistakes the resource may send a password along.
        value: value.map(|value| if is_secret(name) { "(hidden)" } else { value }.to_owned()),
    };
    shown(&record).map_or_else(|| name.to_owned(), |value| format!("{name}={value}"))
}

fn is_secret(name: &str) -> bool {
    ["password", "secret", "jaas", "keystore.key"]
        .iter()
        .any(|word| name.contains(word))
}
