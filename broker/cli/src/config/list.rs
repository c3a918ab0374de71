//! `weir config list`.

use clap::Args;
use serde::Serialize;

use super::{ResourceArgs, is_read_only};
use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table};
use client::admin::{ConfigEntry, Resource, ResourceKind};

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
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
pub(super) struct SettingEntry {
    name: String,
    /// `None` for a sensitive setting.
    pub(super) value: Option<String>,
    source: &'static str,
    read_only: bool,
    sensitive: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    documentation: Option<String>,
}

impl SettingEntry {
    pub(super) fn new(resource: &Resource, entry: ConfigEntry, with_docs: bool) -> Self {
        SettingEntry {
            read_only: is_read_only(resource, &entry),
            name: entry.name,
            value: entry.value.filter(|_| !entry.sensitive),
            source: entry.source.name(),
            sensitive: entry.sensitive,
            documentation: entry.documentation.filter(|_| with_docs),
        }
    }
}

impl Report for Vec<SettingEntry> {
    fn draw(&self, page: &mut Page) {
        let mut table = Table::of(self)
            .column("setting", |it| Cell::plain(&it.name))
            .column("value", |it| match it.sensitive {
                true => Cell::dim("(secret)"),
                false => Cell::strong(it.value.as_deref().unwrap_or("")),
            })
            .column("source", |it| match it.source {
                "default" => Cell::dim(it.source),
                // The protocol and the JSON output do not distinguish between file, flag and environment.
                "file" => Cell::plain("startup"),
                other => Cell::plain(other),
            })
            .column("update", |it| match it.read_only {
                true => Cell::dim("on restart"),
                false => Cell::plain("dynamic"),
            });
        if self.iter().any(|it| it.documentation.is_some()) {
            let description = |it: &SettingEntry| Cell::plain(it.documentation.as_deref().unwrap_or(""));
            table = table.column("description", description);
        }
        table.draw(page);
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let resource = args.resource.existing_resource(&cluster).await?;
    let entries = cluster.configs(&resource, args.docs).await?;
    let wanted = entries
        .into_iter()
        .filter(|it| args.all || it.source.is_set(resource.kind));
    let listed: Vec<_> = wanted.map(|it| SettingEntry::new(&resource, it, args.docs)).collect();
    let if_empty = match resource.kind {
        ResourceKind::Broker if resource.name.is_empty() => {
            "no cluster-wide defaults are set; see one broker's settings with `weir config list --all --broker ID`"
        }
        _ if args.all => "no settings",
        _ => "no settings are overridden; --all includes the defaults",
    };
    args.client.output.show_list(&listed, if_empty)
}
