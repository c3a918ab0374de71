//! `weir transaction list`.

use clap::Args;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only ids that contain this text
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Only ids whose transaction is open or still completing
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct TransactionEntry {
    id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

impl Report for Vec<TransactionEntry> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("transactional id", |it| Cell::strong(&it.id))
            .column("state", |it| Cell::plain(&it.state))
            .column(">producer", |it| Cell::plain(it.producer_id))
            .column(">coordinator", |it| Cell::plain(it.coordinator))
            .draw(page);
    }
}

pub(super) async fn run(args: &ListArgs) -> Result<(), ToolError> {
    let mut all = args.client.connect().await?.transactions(&[]).await?;
    all.retain(|it| args.filter.as_ref().is_none_or(|text| it.id.contains(text.as_str())));
    all.retain(|it| !args.open || it.state == "Ongoing" || it.state.starts_with("Prepare"));
    let listed = all.into_iter().map(|it| TransactionEntry {
        id: it.id,
        state: it.state,
        producer_id: it.producer_id,
        coordinator: it.coordinator,
    });
    args.client.output.show_list(&listed.collect(), "no transactions")
}
