//! Output of `weir link list` and `weir link status`.

use client::Cluster;
use link::{Status, definition};
use serde::Serialize;

use crate::cluster_args::setting_in;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table, human_bytes};

/// A link's configuration.
#[derive(Debug, Serialize)]
pub(super) struct LinkConfig {
    name: String,
    source: String,
    topic_patterns: String,
    group_patterns: String,
    /// In bytes per second.
    max_rate: Option<u64>,
    pub(super) promoted: bool,
}

impl LinkConfig {
    /// Reads the configuration from the controller, which sees every change first.
    pub(super) async fn fetch(cluster: &Cluster, name: &str) -> Result<Self, ToolError> {
        let resource = link::resource(name);
        let describe = async || cluster.controller().await?.configs(&resource, false).await;
        let entries = cluster.retry(client::Effect::None, describe).await?;
        let text = |name| setting_in(&entries, name).unwrap_or_default().to_owned();
        Ok(LinkConfig {
            name: name.to_owned(),
            source: text(definition::BOOTSTRAP),
            topic_patterns: text(definition::TOPICS),
            group_patterns: text(definition::GROUPS),
            max_rate: text(definition::MAX_RATE).parse().ok(),
            promoted: text(definition::PROMOTED).trim() == "true",
        })
    }

    fn state(&self) -> Cell {
        Cell::plain(if self.promoted { "promoted" } else { "following" })
    }
}

impl Report for Vec<LinkConfig> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("link", |it| Cell::strong(&it.name))
            .column("state", |it| it.state())
            .column("source", |it| Cell::plain(&it.source))
            .column("topics", |it| Cell::plain(&it.topic_patterns))
            .column("groups", |it| Cell::plain(&it.group_patterns))
            .draw(page);
    }
}

/// A link's configuration and status.
#[derive(Debug, Serialize)]
pub(super) struct StatusReport {
    #[serde(flatten)]
    link: LinkConfig,
    safe_to_switch: bool,
    #[serde(flatten)]
    status: Status,
}

impl StatusReport {
    pub(super) fn new(link: LinkConfig, mut status: Status) -> Self {
        if link.promoted {
            status.obstacles.clear();
        }
        StatusReport {
            safe_to_switch: if link.promoted {
                status.is_released
            } else {
                status.obstacles.is_empty()
            },
            link,
            status,
        }
    }
}

impl Report for StatusReport {
    fn draw(&self, page: &mut Page) {
        let StatusReport { link, status, .. } = self;
        let mut facts = vec![
            ("link", Cell::strong(&link.name)),
            ("source", Cell::plain(&link.source)),
            ("state", link.state()),
        ];
        if !link.promoted {
            let rate = link.max_rate.map(|rate| format!("{}/s", human_bytes(rate)));
            facts.extend([
                ("max rate", Cell::or_dash(rate)),
                ("groups", Cell::plain(status.groups)),
                ("ACLs", Cell::plain(status.rules)),
                (
                    "last check",
                    Cell::or_dash(status.age_ms.map(|ms| format!("{} s ago", ms / 1000))),
                ),
            ]);
        }
        page.fields(facts);
        if !status.topics.is_empty() {
            page.heading(if link.promoted {
                "Topics not yet writable"
            } else {
                "Topics"
            });
            Table::of(&status.topics)
                .column("topic", |it| Cell::strong(&it.name))
                .column(">partitions", |it| Cell::plain(it.partitions))
                .column(">lag", |it| Cell::or_dash(it.lag))
                .column("problem", |it| {
                    it.problem.as_ref().map_or_else(|| Cell::plain(""), Cell::bad)
                })
                .draw(page);
        }
        page.section("Differences", &status.differences, Cell::plain);
        page.section("Not safe to switch", &status.obstacles, Cell::plain);
        if self.safe_to_switch {
            page.heading(if link.promoted {
                "All topics are writable"
            } else {
                "Safe to switch"
            });
        }
    }
}
