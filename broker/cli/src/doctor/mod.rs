//! `weir doctor`: checks a cluster and a broker's host for problems, most severe first.
//!
//! [`collect`] gathers [`facts`] and changes nothing; [`checks`] is pure. Skipped checks are reported, so that the
//! absence of findings is not mistaken for health.

pub(super) mod collect;

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use super::cluster_args::ClusterArgs;
use super::error::ToolError;
use super::output::{Cell, OutputArgs, Page, Report};
use checks::{Finding, Severity};
use facts::Facts;
use weir_config::HostPort;
pub(super) use weir_health::doctor::facts;
use weir_health::doctor::{checks, listeners};

/// Arguments of `weir doctor`.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// What to inspect.
#[derive(Debug, Args)]
pub(super) struct TargetArgs {
    /// Data directory on this host [default: the brokers' directories, if they are on this host]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Admin address of that directory's broker [default: its weir.admin.listen]
    #[arg(long, value_name = "HOST:PORT")]
    admin: Option<HostPort>,
    /// Check only this host and contact no broker; use it if the broker does not start, or before the first start
    #[arg(long, requires = "data_dir")]
    host_only: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

/// The output of `weir doctor`.
#[derive(Debug, Serialize)]
pub(super) struct Diagnosis {
    /// True if there are no problems. There may be warnings and advice.
    healthy: bool,
    findings: Vec<Finding>,
    looked_at: Vec<String>,
    not_looked_at: Vec<String>,
}

impl Diagnosis {
    pub(super) fn of(facts: &Facts) -> Self {
        let findings = checks::run_all(facts);
        let brokers = facts.brokers.iter().map(|it| format!("broker {}", it.id));
        let hosts = facts.hosts.iter().map(|host| match &host.syncs {
            Some(Ok(syncs)) => format!("{} (fsync takes {:.1} ms)", host.data_dir.display(), syncs.median_ms),
            _ => host.data_dir.display().to_string(),
        });
        Diagnosis {
            healthy: findings.iter().all(|it| it.severity != Severity::Problem),
            findings,
            looked_at: brokers.chain(hosts).collect(),
            not_looked_at: facts.skipped.clone(),
        }
    }
}

impl Report for Diagnosis {
    fn draw(&self, page: &mut Page) {
        if self.findings.is_empty() {
            page.line(Cell::good("no findings"));
        }
        for finding in &self.findings {
            let text = format!("{}: {}", finding.subject, finding.detail);
            page.line(match finding.severity {
                Severity::Problem => Cell::bad(format!("problem  {text}")),
                Severity::Warning => Cell::strong(format!("warning  {text}")),
                Severity::Advice => Cell::plain(format!("advice   {text}")),
            });
            page.line(Cell::plain(format!("         {}", finding.step)));
        }
        if !self.looked_at.is_empty() {
            page.line(Cell::dim(format!("checked {}", self.looked_at.join(", "))));
        }
        for skipped in &self.not_looked_at {
            page.line(Cell::dim(format!("not checked: {skipped}")));
        }
    }
}

pub(super) async fn run(args: &DoctorArgs) -> Result<(), ToolError> {
    let diagnosis = Diagnosis::of(&collect::gather_facts(&args.target).await?.0);
    args.output.show(&diagnosis)?;
    ToolError::fail_silently_if(!diagnosis.healthy)
}
