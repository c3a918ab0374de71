//! `weir adopt`.

use std::path::{Path, PathBuf};

use adopt::{Found, Plan, Target, Written};
use clap::{Args, ValueHint};
use node::StoredSettings;
use node::metadata::decide::ConfigRules;
use node::metadata::image::{ConfigResource, Image, Overrides};
use parking_lot::Mutex;
use serde::Serialize;
use storage::disk::RealDisk;

use super::error::{ToolError, failed};
use super::log::{KeyArgs, fix_ownership};
use super::output::{Cell, OutputArgs, Page, Report, human_bytes};
use super::progress::Progress;
use super::seed_nodes::SeedNodesArgs;
use super::{ServeArgs, host_name};
use weir_config::{BrokerSchema, protection};

const NO_CONFIG_WARNING: &str = "Kafka's server.properties is not part of its log directories. Start Weir with that file; otherwise \
    topics without their own retention lose records older than 7 days";

/// Arguments of `weir adopt`.
#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// All log.dirs of a stopped Kafka broker, and its metadata.log.dir if set
    #[arg(value_name = "DIR", value_delimiter = ',', value_hint = ValueHint::DirPath, required_unless_present = "from")]
    dirs: Vec<PathBuf>,
    /// The same directories of other nodes in the cluster, copied or mounted on this host; with --brokers, only their metadata is read
    #[arg(long, value_name = "DIR", value_delimiter = ',', num_args = 1.., value_hint = ValueHint::DirPath)]
    from: Vec<PathBuf>,
    /// Data directory to create; must be new or empty
    #[arg(long, value_name = "DIR", required_unless_present = "check")]
    data_dir: Option<PathBuf>,
    /// Also check the server.properties that Weir will be started with
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Only report what would and would not be adopted
    #[arg(long)]
    check: bool,
    /// Copy all segments instead of sharing them with Kafka's directory
    #[arg(long)]
    copy: bool,
    /// Verify every batch now, instead of leaving closed segments to the running broker
    #[arg(long)]
    verify: bool,
    /// Continue even if records may be missing
    #[arg(long)]
    accept_loss: bool,
    /// Id of the node that will use the directory [default: from --config, or Kafka's lowest]
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,
    #[command(flatten)]
    nodes: SeedNodesArgs,
    #[command(flatten)]
    key: KeyArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The contents of Kafka's directories, and the size of the new directory if one was written.
#[derive(Debug, Serialize)]
struct AdoptReport {
    #[serde(flatten)]
    found: Found,
    written: Option<Written>,
}

pub(super) fn run(args: &AdoptArgs) -> Result<(), ToolError> {
    let (plan, protections) = args.plan()?;
    if let Some(data_dir) = &args.data_dir {
        plan.check_target(data_dir)?;
    }
    let found = plan.found.clone();
    let is_refused = !found.losses.is_empty() && !args.accept_loss;
    let Some(data_dir) = args.data_dir.as_deref().filter(|_| !args.check && !is_refused) else {
        args.output.show(&AdoptReport { found, written: None })?;
        return match is_refused {
            true => Err(ToolError::failed(
                "records may be missing, so nothing was adopted\n  pass the directories that contain them, or add --accept-loss",
            )),
            false => Ok(()),
        };
    };
    // Print warnings before writing, so that the operator can still interrupt.
    for line in found.losses.iter().chain(&found.notes) {
        eprintln!("weir: {}", line.replace(char::is_control, " "));
    }
    let written = Some(args.write_data_dir(plan, protections, data_dir)?);
    args.output.show(&AdoptReport { found, written })
}

impl AdoptArgs {
    /// Also returns the protective settings of `--config`.
    fn plan(&self) -> Result<(Plan, Option<StoredSettings>), ToolError> {
        let serve = ServeArgs {
            config: self.config.clone(),
            // Overrides Kafka's log.dirs.
            data_dir: Some(self.data_dir.clone().unwrap_or_else(|| "data".into())),
            node_id: self.node_id,
            ..ServeArgs::default()
        };
        let config = serve.load(&host_name());
        let config = config.map_err(|problem| failed!("Weir would not start with these settings: {problem}"))?;
        let (image, none) = (Image::empty(""), Overrides::new());
        let schema = BrokerSchema {
            config: &config,
            image: &image,
        };
        let validate = |resource: &ConfigResource, settings: &Overrides| {
            let result = schema.validate(resource.kind, &resource.name, settings, &none);
            result.map_err(|refusal| refusal.message)
        };
        let node_id = self.node_id.or(self.config.as_ref().map(|_| config.node_id));
        let mut plan = match self.nodes.nodes() {
            None => Plan::of(&[&self.dirs[..], &self.from].concat(), node_id, &validate)?,
            Some(_) if self.dirs.is_empty() => {
                return Err(ToolError::usage(
                    "--brokers requires this node's own directories before --from",
                ));
            }
            Some(nodes) => Plan::of_node(&self.dirs, &self.from, nodes, &validate)?,
        };
        if let Some(other) = node_id.filter(|id| *id != plan.found.node_id) {
            let own = plan.found.node_id;
            return Err(ToolError::usage(format!(
                "with --brokers a node keeps its id, but the directories belong to node {own} and node.id is {other}"
            )));
        }
        match self.config {
            Some(_) => plan.found.notes.extend(config.warnings()),
            None => plan.found.notes.push(NO_CONFIG_WARNING.to_owned()),
        }
        Ok((plan, self.config.as_ref().map(|_| protection::to_store(&config))))
    }

    fn write_data_dir(
        &self,
        plan: Plan,
        protections: Option<StoredSettings>,
        data_dir: &Path,
    ) -> Result<Written, ToolError> {
        let disk = |dir: &Path| self.key.new_disk(dir);
        let (bar, done) = (Progress::for_records(None, true), Mutex::new((0, 0)));
        let progress = |records: u64, bytes: u64| {
            let mut done = done.lock();
            *done = (done.0 + records, done.1 + bytes);
            bar.set(done.0, done.1);
        };
        let written = plan.carry_out(&Target {
            data_dir,
            copies: self.copy,
            verifies: self.verify,
            disk: &disk,
            progress: &progress,
        });
        bar.finish();
        if let Some(settings) = protections.filter(|_| written.is_ok()) {
            settings.write(&RealDisk::new(1), data_dir).map_err(ToolError::failed)?;
        }
        let written = written?;
        fix_ownership(data_dir).map_err(|error| {
            let dir = data_dir.display();
            failed!("created {dir}, but its files are still owned by root: {error}")
        })?;
        Ok(written)
    }
}

impl Report for AdoptReport {
    fn draw(&self, page: &mut Page) {
        let it = &self.found;
        let size = match self.written {
            Some(written) => format!(
                "{} ({} copied, {} left for the broker to verify)",
                human_bytes(it.bytes),
                human_bytes(written.copied_bytes),
                human_bytes(written.unverified_bytes)
            ),
            None => human_bytes(it.bytes),
        };
        let metadata = format!("epoch {}, offset {}", it.metadata_epoch, it.metadata_offset);
        let facts = [
            ("cluster", Cell::strong(&it.cluster_id)),
            ("node", Cell::plain(it.node_id)),
            ("topics", Cell::plain(it.topics)),
            ("partitions", Cell::plain(it.partitions)),
            ("size", Cell::plain(size)),
            ("users", Cell::plain(it.users)),
            ("ACLs", Cell::plain(it.rules)),
            ("metadata", Cell::plain(metadata)),
        ];
        let fingerprint = it.fingerprint.iter().map(|it| ("fingerprint", Cell::strong(it)));
        page.fields(facts.into_iter().chain(fingerprint));
        if self.written.is_some() && it.fingerprint.is_some() {
            return page.line(Cell::good(
                "adopted: after all nodes have shown this fingerprint, start them as a cluster",
            ));
        }
        if self.written.is_some() {
            return page.line(Cell::good(format!(
                "adopted: run `weir serve` on the new directory with node.id={}",
                it.node_id
            )));
        }
        page.section("Notes", &it.notes, Cell::plain);
        page.section("Records may be missing", &it.losses, Cell::bad);
    }
}

impl From<adopt::Error> for ToolError {
    fn from(error: adopt::Error) -> Self {
        ToolError::failed(error)
    }
}
