//! The audit log: one JSON line for each admin operation, ACL denial and failed login.
//!
//! Invariants: recording an event never waits for a disk or a topic. Each [`Kind`] has its own rate limit and queue
//! capacity, so a flood of one kind cannot displace another. Dropped events are counted, and the count is logged.
//! Callers pass no secrets.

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

/// Buffers audit events until they are written.
pub struct Audit {
    target: Option<AuditTarget>,
    queue: Mutex<Queue>,
    clock: Arc<dyn Clock>,
}

/// An admin operation to record.
#[derive(Debug, Clone, Copy, Default)]
pub struct AdminOperation<'a> {
    /// The Kafka API, or the equivalent operation of another protocol.
    pub what: &'a str,
    /// Resource type and name, such as `Topic:orders`.
    pub resource: &'a str,
    /// The requested change.
    pub detail: Option<&'a str>,
    pub client_id: Option<&'a str>,
    /// The outcome of the operation.
    pub ending: Ending<'a>,
}

/// The outcome of an admin operation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ending<'a> {
    /// The operation succeeded.
    #[default]
    Done,
    /// The operation partly succeeded; the rest failed with this error.
    Partly(&'a str),
    /// The operation failed with this error.
    Failed(&'a str),
    /// The client disconnected or the request timed out first. The operation may have succeeded.
    Unknown,
}

impl Audit {
    pub fn new(config: &AccessConfig, clock: Arc<dyn Clock>) -> Self {
        Audit {
            target: config.audit_to.clone(),
            queue: Mutex::new(Queue::new(config.audit_lines_per_second)),
            clock,
        }
    }

    /// The destination of the audit log, or `None` if auditing is disabled.
    pub fn target(&self) -> Option<&AuditTarget> {
        self.target.as_ref()
    }

    /// Records a failed login. `user` is the name that the client claimed.
    pub fn login_refused(&self, connection: &ConnectionInfo, user: Option<&str>, reason: &str) {
        self.record(Kind::Login, connection, |line| {
            line.add_optional_string("user", user);
            line.add_string("reason", reason);
        });
    }

    /// Records an admin operation. `kind` applies only if the operation succeeded, fully or partly.
    pub fn record_operation(&self, kind: Kind, connection: &ConnectionInfo, act: AdminOperation<'_>) {
        let (kind, outcome, error) = match act.ending {
            Ending::Done => (kind, "done", None),
            Ending::Partly(error) => (kind, "partly", Some(error)),
            Ending::Failed(error) => (Kind::Failure, "failed", Some(error)),
            Ending::Unknown => (Kind::Unfinished, "unknown", None),
        };
        self.record(kind, connection, |line| {
            line.add_optional_string("client_id", act.client_id);
            line.add_string("what", act.what);
            line.add_string("resource", act.resource);
            line.add_optional_string("detail", act.detail);
            line.add_string("outcome", outcome);
            line.add_optional_string("error", error);
        });
    }

    /// Records an ACL denial.
    pub fn refused(
        &self,
        connection: &ConnectionInfo,
        api: Option<&str>,
        (operation, resource): (Operation, ResourceType),
        name: &str,
        verdict: Verdict<'_>,
    ) {
        self.record(Kind::Refusal, connection, |line| {
            line.add_optional_string("what", api);
            line.add_string("operation", operation.name());
            line.add_string("resource", &format!("{resource}:{name}"));
            line.add_string("reason", &verdict.to_string());
        });
    }

    /// Returns the next batch of unwritten lines. Adds drop reports once a second, or now if `force` is set.
    pub fn waiting(&self, force: bool) -> Vec<Arc<str>> {
        let mut queue = self.queue.lock();
        for (kind, count) in queue.take_drop_counts(self.clock.monotonic_ms(), force) {
            let mut line = Line::new(self.clock.wall_ms(), "left_out");
            line.add_string("kind", kind.name());
            line.add_number("count", count);
            queue.push(None, line.finish());
        }
        queue.next_batch()
    }

    /// Removes the oldest `count` lines after they have been written.
    pub fn written(&self, count: usize) {
        self.queue.lock().remove(count);
    }

    /// Counts a failed write.
    pub fn not_written(&self) {
        self.queue.lock().failures += 1;
    }

    /// Formats the line only after the rate limit admits the event, so a flood only increments a counter.
    fn record(&self, kind: Kind, connection: &ConnectionInfo, fill_in: impl FnOnce(&mut Line)) {
        let identity = connection.identity();
        if self.target.is_none() || identity.is_node() || !self.queue.lock().try_admit(kind, self.clock.monotonic_ms())
        {
            return;
        }
        let mut line = Line::new(self.clock.wall_ms(), kind.event());
        line.add_string("principal", &identity.principal.to_string());
        line.add_string("address", &connection.peer.ip().to_canonical().to_string());
        line.add_string("listener", &connection.listener);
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
        for (kind, (total, _)) in counts {
            out.sample(&[("kind", kind.name())], total);
        }
        let help = "Audit events dropped because of the rate limit or a write failure.";
        out.family("weir_audit_left_out_total", counter, help);
        for (kind, (_, dropped)) in counts {
            out.sample(&[("kind", kind.name())], dropped);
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
