//! `weir debug bundle`: collects diagnostics into one archive.
//!
//! Invariant: the bundle contains no records and no secrets, because they are never read. From a data directory it
//! reads only file names, sizes and `weir.meta`. It never reads a process's command line, environment or memory.
//! Settings come from DescribeConfigs, never from files. Free text also goes through [`redact`].

mod cluster;
mod host;
mod redact;

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde::Serialize;

use super::cluster_args::block_on;
use super::doctor::{Diagnosis, TargetArgs, collect};
use super::error::{ToolError, failed};
use super::output::{Cell, OutputArgs, Page, Report, human_bytes};

const ARCHIVE_ROOT: &str = "weir-bundle";

/// Arguments of `weir debug`.
#[derive(Debug, Args)]
pub struct DebugArgs {
    #[command(subcommand)]
    command: DebugCommand,
}

#[derive(Debug, Subcommand)]
enum DebugCommand {
    /// Collect diagnostics into a .tar.gz for a bug report, without records or secrets
    ///
    /// The bundle contains the names of topics, groups, users and hosts. Run it on the broker's host, as the broker's user, to include
    /// host information.
    #[command(after_help = super::EXIT_STATUS_HELP)]
    Bundle(BundleArgs),
}

#[derive(Debug, Args)]
struct BundleArgs {
    /// Output file, or - for standard output [default: weir-bundle-TIME.tar.gz]
    file: Option<PathBuf>,
    /// Include the end of this broker log file; - for standard input
    #[arg(long = "log", value_name = "FILE")]
    logs: Vec<PathBuf>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// What goes into the archive.
#[derive(Debug, Default)]
struct Bundle {
    files: Vec<(String, String)>,
    /// Items that could not be collected, each with the reason.
    missing: Vec<String>,
}

/// The archive that was written.
#[derive(Debug, Serialize)]
struct BundleReport {
    file: PathBuf,
    bytes: u64,
    contents: Vec<String>,
    missing: Vec<String>,
}

impl Report for BundleReport {
    fn draw(&self, page: &mut Page) {
        let (file, size) = (self.file.display(), human_bytes(self.bytes));
        page.line(Cell::strong(format!("{file}: {} files, {size}", self.contents.len())));
        for missing in &self.missing {
            page.line(Cell::dim(format!("not included: {missing}")));
        }
    }
}

pub(super) fn run(args: &DebugArgs) -> Result<(), ToolError> {
    let DebugCommand::Bundle(args) = &args.command;
    let (bundle, now) = (block_on(collect_bundle(args))?, Timestamp::now());
    let default = || format!("{ARCHIVE_ROOT}-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into();
    let path = args.file.clone().unwrap_or_else(default);
    if path == Path::new("-") {
        return bundle
            .write_tar(io::stdout().lock(), now)
            .map_err(ToolError::from_output);
    }
    let written = create_private(&path).and_then(|file| bundle.write_tar(&file, now).and_then(|()| file.metadata()));
    let written = written.map_err(|problem| {
        let path = path.display();
        failed!("cannot create {path}: {problem}\n  choose another file, or - for standard output")
    })?;
    args.output.show(&BundleReport {
        file: path,
        bytes: written.len(),
        contents: bundle.files.into_iter().map(|(name, _)| name).collect(),
        missing: bundle.missing,
    })
}

/// Creates a new file that only its owner can access.
fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

async fn collect_bundle(args: &BundleArgs) -> Result<Bundle, ToolError> {
    let mut bundle = Bundle::default();
    for (number, path) in (1..).zip(&args.logs) {
        let read_error = |problem| failed!("cannot read the log {}: {problem}", path.display());
        bundle.add(format!("log-{number}.txt"), &host::tail_log(path).map_err(read_error)?);
    }
    let (facts, cluster) = collect::gather_facts(&args.target).await?;
    bundle.missing.clone_from(&facts.skipped);
    bundle.add_json("doctor.json", &Diagnosis::of(&facts));
    if let Some(why) = &facts.unreachable {
        let why = why.lines().next().unwrap_or_default();
        bundle.missing.push(format!("cluster information: {why}"));
    }
    if let Some(cluster) = cluster {
        cluster::add_to_bundle(&cluster, &args.target.cluster, &facts, &mut bundle).await;
    }
    for host in &facts.hosts {
        host::add_to_bundle(host, &mut bundle);
    }
    if args.logs.is_empty() {
        let how = "the broker's log: pass it with --log FILE, or run `journalctl -u weir | weir debug bundle --log -`";
        bundle.missing.push(how.to_owned());
    }
    let about = serde_json::json!({
        "made_by": concat!("weir ", env!("CARGO_PKG_VERSION")),
        "made_at": Timestamp::now().to_string(),
        "system": [std::env::consts::OS, std::env::consts::ARCH],
        "cores": std::thread::available_parallelism().map(usize::from).ok(),
        "missing": bundle.missing,
    });
    bundle.add_json("about.json", &about);
    Ok(bundle)
}

impl Bundle {
    fn add(&mut self, name: impl Into<String>, text: &str) {
        self.files.push((name.into(), redact::redact_text(text)));
    }

    fn add_json(&mut self, name: impl Into<String>, value: &impl Serialize) {
        match serde_json::to_value(value) {
            Ok(value) => self
                .files
                .push((name.into(), format!("{:#}\n", redact::redact_json(value)))),
            Err(problem) => self.missing.push(format!("{}: {problem}", name.into())),
        }
    }

    fn write_tar(&self, into: impl Write, now: Timestamp) -> io::Result<()> {
        let mut archive = tar::Builder::new(GzEncoder::new(into, Compression::default()));
        for (name, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(now.as_second().max(0) as u64);
            archive.append_data(&mut header, format!("{ARCHIVE_ROOT}/{name}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()?.flush()
    }
}
