//! The checks: turn the collected facts into findings. Pure.

mod cluster;
mod disk;
mod host;
mod security;

#[cfg(test)]
mod tests;

use serde::Serialize;

use super::facts::Facts;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Data is at risk or clients are rejected, now or within days.
    Problem,
    /// Becomes a problem after the next failure, or under more load.
    Warning,
    /// May be intentional.
    Advice,
}

/// An issue and its remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// A machine-readable identifier.
    pub kind: String,
    /// The affected brokers, topics or directories.
    pub subject: String,
    /// A description of the issue.
    pub detail: String,
    /// The suggested remedy.
    pub step: String,
}

#[derive(Default)]
struct Findings {
    /// The subject of the findings that are added next.
    subject: String,
    findings: Vec<Finding>,
}

/// Runs all checks and returns the findings, most severe first. Within a severity, the order is cluster health,
/// security, disk, then the rest.
pub fn run_all(facts: &Facts) -> Vec<Finding> {
    let mut out = Findings::default();
    let broker_of = |id| facts.brokers.iter().find(|it| Some(it.id) == id);
    cluster::check_health(facts, &mut out);
    for broker in &facts.brokers {
        security::check(broker, facts.now_ms, out.for_subject(format!("broker {}", broker.id)));
    }
    for host in &facts.hosts {
        disk::check(host, out.for_subject(host.data_dir.display()));
    }
    cluster::check_topics(facts, &mut out);
    // If a broker is down, the cluster size is unknown.
    let count = facts
        .health
        .iter()
        .all(|(_, it)| it.kind != "broker_missing")
        .then_some(facts.brokers.len());
    cluster::check_brokers(&facts.brokers, count, out.for_subject("the cluster"));
    for broker in &facts.brokers {
        cluster::check_settings(broker, count, out.for_subject(format!("broker {}", broker.id)));
    }
    for host in facts.hosts.iter().filter(|host| !host.is_further) {
        let subject = host.broker.map_or("this host".to_owned(), |id| format!("broker {id}"));
        host::check(host, broker_of(host.broker), facts.now_ms, out.for_subject(subject));
    }
    out.findings.sort_by_key(|finding| finding.severity);
    out.findings
}

impl Findings {
    fn for_subject(&mut self, subject: impl ToString) -> &mut Self {
        self.subject = subject.to_string();
        self
    }

    /// Adds a finding. Identical findings for several subjects are merged.
    fn add(&mut self, severity: Severity, kind: &str, detail: impl Into<String>, step: impl Into<String>) {
        let (detail, step) = (detail.into(), step.into());
        let is_same =
            |it: &&mut Finding| (it.severity, &*it.kind, &it.detail, &it.step) == (severity, kind, &detail, &step);
        match self.findings.iter_mut().find(is_same) {
            Some(same) => same.subject += &format!(", {}", self.subject),
            None => self.findings.push(Finding {
                severity,
                kind: kind.to_owned(),
                subject: self.subject.clone(),
                detail,
                step,
            }),
        }
    }
}
