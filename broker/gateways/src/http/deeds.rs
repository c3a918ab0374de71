//! What a request does with tables beyond their rows, for the audit log.
//!
//! Invariant: each deed gets a line, also where the client goes before the answer.

use std::sync::Arc;

use axum::http::StatusCode;
use weir_network::audit::Ending;
use weir_network::authentication::Visitor;

use crate::Rights;
use crate::rights::CREATE_TABLE;

/// Writes the lines when it is dropped.
pub(super) struct Deeds {
    pub(super) rights: Arc<Rights>,
    pub(super) visitor: Visitor,
    /// Tables that the request may make, and that were not there before it.
    pub(super) missing: Vec<String>,
    /// The table whose settings or indexes it changes, and how.
    pub(super) altered: Option<(String, String)>,
    /// Of the answer, once there is one.
    pub(super) status: Option<StatusCode>,
}

impl Drop for Deeds {
    fn drop(&mut self) {
        let is_open = self.status.is_none_or(|status| status.is_server_error());
        for topic in &self.missing {
            let ending = match self.rights.exists(topic) {
                true => Ending::Done,
                false if is_open => Ending::Unknown,
                false => continue,
            };
            self.rights.note(&self.visitor, CREATE_TABLE, topic, None, ending);
        }
        if let Some((topic, detail)) = &self.altered {
            let ending = match &self.status {
                Some(status) if status.is_success() => Ending::Done,
                Some(status) if status.is_client_error() => Ending::Failed(status.as_str()),
                _ => Ending::Unknown,
            };
            self.rights
                .note(&self.visitor, "AlterTable", topic, Some(detail), ending);
        }
    }
}
