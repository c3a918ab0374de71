//! `weir config list`.

use clap::Args;
use serde::Serialize;

use super::{ResourceArgs, is_read_only};
use crate::cluster_args::{ClusterArgs, existing_topic};
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report};
use client::admin::{ConfigSource, ResourceKind};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    resource: ResourceArgs,
    /// Include settings that have their default value
    #[arg(long, short)]
    all: bool,
    /// Include the description of each setting
    #[arg(long)]
    docs: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct SettingEntry {
    name: String,
    /// Absent where it is a secret.
    value: Option<String>,
    source: &'static str,
    read_only: bool,
    sensitive: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    documentation: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct SettingList(Vec<SettingEntry>);

impl Report for SettingList {
    fn draw(&self, page: &mut Page) {
        let has_docs = self.0.iter().any(|it| it.documentation.is_some());
        let columns = ["setting", "value", "source", "update", "description"];
        let columns = if has_docs { &columns[..] } else { &columns[..4] };
        let row = |it: &SettingEntry| {
            let mut cells = vec![
                Cell::plain(&it.name),
                if it.sensitive {
                    Cell::dim("(secret)")
                } else {
                    Cell::strong(it.value.as_deref().unwrap_or(""))
                },
                match it.source {
                    "default" => Cell::dim(it.source),
                    // Protocol and JSON have one word for what a file, a flag and the environment say.
                    "file" => Cell::plain("startup"),
                    other => Cell::plain(other),
                },
                if it.read_only {
                    Cell::dim("on restart")
                } else {
                    Cell::plain("dynamic")
                },
            ];
            if has_docs {
                cells.push(Cell::plain(it.documentation.as_deref().unwrap_or("")));
            }
            cells
        };
        page.table(columns, self.0.iter().map(row).collect());
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    let resource = args.resource.resource();
    if resource.kind == ResourceKind::Topic {
        existing_topic(&cluster, &resource.name).await?;
    }
    let entries = cluster.configs(&resource, args.docs).await?;
    let is_wanted = |source: ConfigSource| args.all || source.is_set(resource.kind);
    let listed = entries
        .into_iter()
        .filter(|entry| is_wanted(entry.source))
        .map(|entry| SettingEntry {
            read_only: is_read_only(&resource, &entry),
            name: entry.name,
            value: entry.value.filter(|_| !entry.sensitive),
            source: entry.source.name(),
            sensitive: entry.sensitive,
            documentation: entry.documentation.filter(|_| args.docs),
        });
    let listed = SettingList(listed.collect());
    if listed.0.is_empty() {
        args.output.tell(match resource.kind {
            ResourceKind::Broker if resource.name.is_empty() => {
                "no cluster-wide defaults are set; see one broker's settings with `weir config list --all --broker ID`"
            }
            _ if args.all => "no settings",
            _ => "no settings are overridden; --all includes the defaults",
        });
    }
    args.output.show(&listed)
}
