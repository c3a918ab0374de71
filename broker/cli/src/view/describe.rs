//! `weir view describe` and `weir view list`.

use clap::Args;
use serde::{Deserialize, Serialize};
use weir_view::{Description, ViewState};

use crate::cluster_args::{ClientArgs, ClusterArgs};
use crate::error::ToolError;
use crate::http_client::{HttpClient, url_encode};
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

/// A view as `GET /views/NAME` returns it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ViewInfo {
    #[serde(flatten)]
    view: Description,
    owner: Option<String>,
    /// The value of `weir.view`. It is withheld if it holds a secret.
    setting: Option<String>,
}

impl std::ops::Deref for ViewInfo {
    type Target = Description;

    fn deref(&self) -> &Description {
        &self.view
    }
}

#[derive(Deserialize)]
struct ViewList {
    views: Vec<ViewInfo>,
}

pub(super) async fn describe(args: &DescribeArgs) -> Result<(), ToolError> {
    args.output.show(&args.fetch("").await?)
}

pub(super) async fn list(args: &ClientArgs) -> Result<(), ToolError> {
    let listed: ViewList = HttpClient::new(&args.cluster)?.get("/views").await?.json()?;
    args.output.show(&listed.views)
}

/// Returns the views of the topic with this name and id that the user may describe.
pub(crate) async fn views_of(cluster: &ClusterArgs, topic: &str, id: &str) -> Result<Vec<ViewInfo>, ToolError> {
    let path = format!("/views?source={}", url_encode(topic));
    let ViewList { mut views } = HttpClient::new(cluster)?.get(&path).await?.json()?;
    views.retain(|it| it.definition.source_id == id);
    Ok(views)
}

impl ViewInfo {
    /// What an operator can do about a stopped view.
    pub(super) fn remedy(&self) -> Option<String> {
        let name = &self.name;
        (self.state == ViewState::Stopped).then(|| {
            format!("create the view again, or continue without the affected records: `weir view resume {name} --accept-loss`")
        })
    }
}

impl DescribeArgs {
    /// `query` is empty or begins with `?`.
    pub(super) async fn fetch(&self, query: &str) -> Result<ViewInfo, ToolError> {
        self.fetch_view(&self.name, query).await
    }

    pub(super) async fn fetch_view(&self, name: &str, query: &str) -> Result<ViewInfo, ToolError> {
        let path = format!("/views/{}{query}", url_encode(name));
        HttpClient::new(&self.cluster)?.get(&path).await?.json()
    }
}

fn state_cell(state: ViewState) -> Cell {
    match state {
        ViewState::Running => Cell::good(state.name()),
        ViewState::Building => Cell::plain(state.name()),
        _ => Cell::bad(state.name()),
    }
}

impl Report for ViewInfo {
    fn draw(&self, page: &mut Page) {
        let definition = self.definition.to_json();
        let facts = [
            Some(("View", Cell::strong(&self.name))),
            Some(("Source", Cell::plain(&self.source))),
            Some(("Owner", Cell::or_dash(self.owner.as_ref()))),
            Some(("Definition", Cell::plain(definition))),
            Some(("State", state_cell(self.state))),
            self.reason.as_ref().map(|reason| ("Reason", Cell::bad(reason))),
            self.remedy().map(|remedy| ("Remedy", Cell::plain(remedy))),
            Some(("Lag in offsets", Cell::or_dash(self.lag_offsets))),
            Some(("Lag in seconds", Cell::or_dash(self.lag_seconds))),
            Some(("Skipped records", Cell::problem_count(self.skipped))),
            (self.late > 0).then(|| ("Late records", Cell::problem_count(self.late))),
            (self.unfilled > 0).then(|| ("Unfilled values", Cell::problem_count(self.unfilled))),
        ];
        page.fields(facts.into_iter().flatten());
        Table::of(&self.partitions)
            .column(">partition", |it| Cell::plain(it.partition))
            .column(">leader", |it| Cell::or_dash(it.leader))
            .column("state", |it| state_cell(it.state))
            .column(">lag", |it| Cell::or_dash(it.lag_offsets))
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

impl Report for Vec<ViewInfo> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("view", |it| Cell::strong(&it.name))
            .column("source", |it| Cell::plain(&it.source))
            .column("state", |it| state_cell(it.state))
            .column(">lag", |it| Cell::or_dash(it.lag_offsets))
            .column(">skipped", |it| Cell::problem_count(it.skipped))
            .column("owner", |it| Cell::or_dash(it.owner.as_ref()))
            .draw(page);
    }
}
