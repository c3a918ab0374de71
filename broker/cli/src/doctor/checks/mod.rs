//! The checks: turn the collected facts into findings. Pure.

mod cluster;
mod disk;
mod host;
mod security;

#[cfg(test)]
mod tests;

use serde::Serialize;

use super::facts::Facts;

/// How bad it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    /// Data is in danger, or clients are refused, now or within days.
    Problem,
    /// The next fault, or more load, makes it a problem.
    Warning,
    /// It may be meant so.
    Advice,
}

/// Something to change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    /// A word for programs.
    pub(super) kind: String,
    /// What it is about.
    pub(super) subject: String,
    /// What is wrong.
    pub(super) detail: String,
    /// What helps.
    pub(super) step: String,
}

/// Collects findings.
#[derive(Default)]
struct Findings {
    /// Of those that come next.
    subject: String,
    findings: Vec<Finding>,
}

/// What to change, the worst first. Among equals what is wrong now comes before what is open to strangers, that before the disk,
/// and that before the rest.
pub(super) fn judge(facts: &Facts) -> Vec<Finding> {
    let mut notes = Findings::default();
    let broker_of = |id| facts.brokers.iter().find(|it| Some(it.id) == id);
    cluster::of_health(facts, &mut notes);
    for broker in &facts.brokers {
        security::judge(broker, facts.now_ms, notes.about(format!("broker {}", broker.id)));
    }
    for host in &facts.hosts {
        disk::judge(host, notes.about(host.data_dir.display()));
    }
    cluster::of_topics(facts, &mut notes);
    // While one is away, those that are there say nothing of how many there are.
    let count = Some(facts.brokers.len()).filter(|_| facts.health.iter().all(|(_, it)| it.kind != "broker_missing"));
    cluster::of_brokers(&facts.brokers, count, notes.about("the cluster"));
    for broker in &facts.brokers {
        cluster::of_settings(broker, count, notes.about(format!("broker {}", broker.id)));
    }
    for host in facts.hosts.iter().filter(|host| !host.is_further) {
        let subject = host.broker.map_or("this host".to_owned(), |id| format!("broker {id}"));
        host::judge(host, broker_of(host.broker), facts.now_ms, notes.about(subject));
    }
    notes.findings.sort_by_key(|finding| finding.severity);
    notes.findings
}

impl Findings {
    fn about(&mut self, subject: impl ToString) -> &mut Self {
        self.subject = subject.to_string();
        self
    }

    /// What is the same for several subjects is one finding.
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
