//! The audit log: who has changed what, and who was refused. A line of JSON for each.
//!
//! Invariants: who notes something never waits for a disk or a topic. Each [`Kind`] of line has its own rate and its own room, so a flood
//! of one pushes out no other; what is left out is counted, and the count is written. Nothing that is secret is handed in.

pub mod file;
mod line;
mod queue;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use node::Clock;
use parking_lot::Mutex;
use security::acl::{Operation, ResourceType, Verdict};
use weir_config::{AccessConfig, AuditTarget};
use weir_metrics::{Collector, TextWriter};

use crate::connection::ConnectionInfo;
use line::Line;
use queue::Queue;

pub use queue::Kind;

/// Takes what is to be noted, and keeps it until it is written.
pub struct Audit {
    target: Option<AuditTarget>,
    queue: Mutex<Queue>,
    clock: Arc<dyn Clock>,
}

/// One thing that an admin has asked for.
#[derive(Debug, Clone, Copy, Default)]
pub struct Act<'a> {
    /// The API, or the like of another door.
    pub what: &'a str,
    /// `Topic:orders`.
    pub resource: &'a str,
    /// What was to become of it.
    pub detail: Option<&'a str>,
    /// What the client calls itself.
    pub client_id: Option<&'a str>,
    /// What came of it.
    pub ending: Ending<'a>,
}

/// What came of an act.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ending<'a> {
    /// It was done.
    #[default]
    Done,
    /// A part of it was done, and another answered with this error.
    Partly(&'a str),
    /// It was answered with this error.
    Failed(&'a str),
    /// Its client went, or its time ended, before that was known. It may have been done.
    Unknown,
}

impl Audit {
    /// One that goes where this says.
    pub fn new(config: &AccessConfig, clock: Arc<dyn Clock>) -> Self {
        Audit {
            target: config.audit_to.clone(),
            queue: Mutex::new(Queue::new(config.audit_lines_per_second)),
            clock,
        }
    }

    /// Where it goes; `None`: nothing is noted.
    pub fn target(&self) -> Option<&AuditTarget> {
        self.target.as_ref()
    }

    /// Somebody could not log in, who has given this name.
    pub fn login_refused(&self, connection: &ConnectionInfo, user: Option<&str>, reason: &str) {
        self.note(Kind::Login, connection, |line| {
            line.maybe("user", user);
            line.text("reason", reason);
        });
    }

    /// The client of a connection has asked for this. One that was done counts as of this kind.
    pub fn act_as(&self, kind: Kind, connection: &ConnectionInfo, act: Act<'_>) {
        let (kind, outcome, error) = match act.ending {
            Ending::Done => (kind, "done", None),
            Ending::Partly(error) => (kind, "partly", Some(error)),
            Ending::Failed(error) => (Kind::Failure, "failed", Some(error)),
            Ending::Unknown => (Kind::Unfinished, "unknown", None),
        };
        self.note(kind, connection, |line| {
            line.maybe("client_id", act.client_id);
            line.text("what", act.what);
            line.text("resource", act.resource);
            line.maybe("detail", act.detail);
            line.text("outcome", outcome);
            line.maybe("error", error);
        });
    }

    /// The rules have refused something.
    pub fn refused(
        &self,
        connection: &ConnectionInfo,
        api: Option<&str>,
        (operation, resource): (Operation, ResourceType),
        name: &str,
        verdict: Verdict<'_>,
    ) {
        self.note(Kind::Refusal, connection, |line| {
            line.maybe("what", api);
            line.text("operation", operation.name());
            line.text("resource", &format!("{resource}:{name}"));
            line.text("reason", &verdict.to_string());
        });
    }

    /// The oldest lines that are not written yet, as many as are written at once. Among them is how many were left out: once a second,
    /// and `at_once`.
    pub fn waiting(&self, at_once: bool) -> Vec<Arc<str>> {
        let mut queue = self.queue.lock();
        for (kind, count) in queue.take_left_out(self.clock.monotonic_ms(), at_once) {
            let mut line = Line::new(self.clock.wall_ms(), "left_out");
            line.text("kind", kind.name());
            line.number("count", count);
            queue.push(None, line.finish());
        }
        queue.oldest()
    }

    /// So many of them are written.
    pub fn written(&self, count: usize) {
        self.queue.lock().remove(count);
    }

    /// An attempt to write has failed.
    pub fn not_written(&self) {
        self.queue.lock().failures += 1;
    }

    /// A line is only made once it is known to be wanted: a flood costs a counter.
    fn note(&self, kind: Kind, connection: &ConnectionInfo, fill_in: impl FnOnce(&mut Line)) {
        let identity = connection.identity();
        if self.target.is_none() || identity.is_node() || !self.queue.lock().admits(kind, self.clock.monotonic_ms()) {
            return;
        }
        let mut line = Line::new(self.clock.wall_ms(), kind.event());
        line.text("principal", &identity.principal.to_string());
        line.text("address", &connection.peer.ip().to_canonical().to_string());
        line.text("listener", &connection.listener);
        fill_in(&mut line);
        self.queue.lock().push(Some(kind), line.finish());
    }
}

impl Collector for Audit {
    fn collect(&self, out: &mut TextWriter) {
        let (counts, failures) = {
            let queue = self.queue.lock();
            (Kind::ALL.map(|kind| (kind, queue.counts(kind))), queue.failures)
        };
        let counter = weir_metrics::Kind::Counter;
        let help = "Audit events by kind, whether or not they were written.";
        out.family("weir_audit_events_total", counter, help);
        for (kind, (all, _)) in counts {
            out.sample(&[("kind", kind.name())], all);
        }
        let help = "Audit events dropped because of the rate limit or a write failure.";
        out.family("weir_audit_left_out_total", counter, help);
        for (kind, (_, left_out)) in counts {
            out.sample(&[("kind", kind.name())], left_out);
        }
        let help = "Failed writes to the audit log.";
        out.single("weir_audit_write_failures_total", counter, help, failures);
    }
}

impl std::fmt::Debug for Audit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Audit")
            .field("target", &self.target)
            .finish_non_exhaustive()
    }
}
