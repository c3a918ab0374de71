//! `weir view describe` and `weir view list`.

use clap::Args;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use weir_view::{Description, ViewState};

use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{HttpClient, HttpRequest, escaped};
use crate::output::{Cell, OutputArgs, Page, Report, Table};

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// View name
    #[arg(value_name = "VIEW")]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// A view as `GET /views/NAME` returns it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Described {
    #[serde(flatten)]
    view: Description,
    owner: Option<String>,
}

impl std::ops::Deref for Described {
    type Target = Description;

    fn deref(&self) -> &Description {
        &self.view
    }
}

#[derive(Deserialize)]
struct Listed {
    views: Vec<Described>,
}

pub(super) async fn describe(args: &DescribeArgs) -> Result<(), ToolError> {
    args.output.show(&args.fetch("").await?)
}

pub(super) async fn list(args: &ListArgs) -> Result<(), ToolError> {
    let listed: Listed = get(&args.cluster, "/views".to_owned()).await?;
    args.output.show(&listed.views)
}

/// The views of the topic with this name and id, as far as the user may describe them.
pub(crate) async fn views_of(cluster: &ClusterArgs, topic: &str, id: &str) -> Result<Vec<Described>, ToolError> {
    let Listed { mut views } = get(cluster, format!("/views?source={}", escaped(topic))).await?;
    views.retain(|it| it.definition.source_id == id);
    Ok(views)
}

impl DescribeArgs {
    /// `query` is empty or begins with `?`.
    pub(super) async fn fetch(&self, query: &str) -> Result<Described, ToolError> {
        get(&self.cluster, format!("/views/{}{query}", escaped(&self.name))).await
    }
}

async fn get<T: DeserializeOwned>(cluster: &ClusterArgs, path: String) -> Result<T, ToolError> {
    let response = HttpClient::new(cluster)?.ask(HttpRequest::get(path)).await?;
    serde_json::from_slice(&response.body).map_err(ToolError::undecodable)
}

fn state(state: ViewState) -> Cell {
    match state {
        ViewState::Running => Cell::good(state.name()),
        ViewState::Building => Cell::plain(state.name()),
        _ => Cell::bad(state.name()),
    }
}

impl Report for Described {
    fn draw(&self, page: &mut Page) {
        let facts = [
            Some(("View", Cell::strong(&self.name))),
            Some(("Source", Cell::plain(&self.source))),
            Some(("Owner", Cell::some(self.owner.as_ref()))),
            Some(("Definition", Cell::plain(self.definition.to_json()))),
            Some(("State", state(self.state))),
            self.reason.as_ref().map(|reason| ("Reason", Cell::bad(reason))),
            Some(("Lag in offsets", Cell::some(self.lag_offsets))),
            Some(("Lag in seconds", Cell::some(self.lag_seconds))),
            Some(("Skipped records", Cell::problems(self.skipped))),
            (self.late > 0).then(|| ("Late records", Cell::problems(self.late))),
            (self.unfilled > 0).then(|| ("Unfilled values", Cell::problems(self.unfilled))),
        ];
        page.facts(facts.into_iter().flatten());
        Table::of(&self.partitions)
            .column(">partition", |it| Cell::plain(it.partition))
            .column(">leader", |it| Cell::some(it.leader))
            .column("state", |it| state(it.state))
            .column(">lag", |it| Cell::some(it.lag_offsets))
            .draw(page);
        if !self.recent_skips.is_empty() {
            page.heading("Latest skipped records");
            Table::of(&self.recent_skips)
                .column(">source partition", |it| Cell::plain(it.partition))
                .column(">offset", |it| Cell::plain(it.offset))
                .column("reason", |it| Cell::plain(&it.reason))
                .draw(page);
        }
    }
}

impl Report for Vec<Described> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("view", |it| Cell::strong(&it.name))
            .column("source", |it| Cell::plain(&it.source))
            .column("state", |it| state(it.state))
            .column(">lag", |it| Cell::some(it.lag_offsets))
            .column(">skipped", |it| Cell::problems(it.skipped))
            .column("owner", |it| Cell::some(it.owner.as_ref()))
            .draw(page);
    }
}
