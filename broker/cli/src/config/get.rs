//! `weir config get`.

use clap::Args;
use serde::Serialize;

use super::{ResourceArgs, is_read_only, no_setting};
use crate::cluster_args::{ClusterArgs, existing_topic};
use crate::error::ToolError;
use crate::output::{Cell, OutputArgs, Page, Report};
use client::admin::ResourceKind;

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// Setting name
    #[arg(value_name = "SETTING")]
    name: String,
    #[command(flatten)]
    resource: ResourceArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct Value {
    name: String,
    value: Option<String>,
    source: &'static str,
    read_only: bool,
    sensitive: bool,
}

impl Report for Value {
    fn draw(&self, page: &mut Page) {
        page.line(Cell::plain(self.value.as_deref().unwrap_or("")));
    }
}

pub(super) async fn run(args: &GetArgs) -> Result<(), ToolError> {
    let cluster = args.cluster.connect().await?;
    let resource = args.resource.resource();
    if resource.kind == ResourceKind::Topic {
        existing_topic(&cluster, &resource.name).await?;
    }
    let entries = cluster.configs(&resource, false).await?;
    let Some(entry) = entries.iter().find(|entry| entry.name == args.name) else {
        return Err(no_setting(&resource, &args.name, &entries));
    };
    if entry.sensitive {
        return Err(ToolError::Failed(format!(
            "{} is sensitive, so brokers do not return its value",
            args.name
        )));
    }
    args.output.show(&Value {
        name: entry.name.clone(),
        value: entry.value.clone(),
        source: entry.source.name(),
        read_only: is_read_only(&resource, entry),
        sensitive: entry.sensitive,
    })
}
