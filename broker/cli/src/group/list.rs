//! `weir group list`.

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only groups whose name contains this text
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct GroupEntry {
    name: String,
    state: Option<String>,
    kind: Option<String>,
    protocol_type: String,
    coordinator: i32,
}

impl Report for Vec<GroupEntry> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("group", |it| Cell::strong(&it.name))
            .column("state", |it| {
                it.state.as_deref().map_or_else(|| Cell::dim("-"), state_cell)
            })
            .column("kind", |it| Cell::or_dash(it.kind.as_ref()))
            .column("protocol", |it| Cell::dash_if_empty(&it.protocol_type))
            .column(">coordinator", |it| Cell::plain(it.coordinator))
            .draw(page);
    }
}

pub(super) fn state_cell(state: &str) -> Cell {
    match state {
        "Stable" => Cell::good(state),
        "Empty" => Cell::plain(state),
        "Dead" => Cell::bad(state),
        _ => Cell::strong(state),
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let is_wanted = |name: &str| args.filter.as_ref().is_none_or(|text| name.contains(text.as_str()));
    let groups = cluster.groups().await?;
    let listed = groups
        .into_iter()
        .filter(|group| is_wanted(&group.name))
        .map(|group| GroupEntry {
            name: group.name,
            state: group.state,
            kind: group.kind.map(|kind| kind.to_lowercase()),
            protocol_type: group.protocol_type,
            coordinator: group.coordinator,
        });
    let all: Vec<_> = listed.collect();
    args.client.output.show_list(&all, "no groups")
}
