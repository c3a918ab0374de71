//! `weir config get`.

use clap::Args;

use super::list::SettingEntry;
use super::{ResourceArgs, unknown_setting_error};
use crate::cluster_args::ClientArgs;
use crate::error::{ToolError, bail};
use crate::output::{Cell, Page, Report};

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// Setting name
    #[arg(value_name = "SETTING")]
    name: String,
    #[command(flatten)]
    resource: ResourceArgs,
    #[command(flatten)]
    client: ClientArgs,
}

impl Report for SettingEntry {
    fn draw(&self, page: &mut Page) {
        page.line(Cell::plain(self.value.as_deref().unwrap_or("")));
    }
}

pub(super) async fn run(args: &GetArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let resource = args.resource.existing_resource(&cluster).await?;
    let entries = cluster.configs(&resource, false).await?;
    let Some(entry) = entries.iter().find(|entry| entry.name == args.name) else {
        return Err(unknown_setting_error(&resource, &args.name, &entries));
    };
    if entry.sensitive {
        bail!("{} is sensitive, so brokers do not return its value", args.name);
    }
    args.client.show(&SettingEntry::new(&resource, entry.clone(), false))
}
