//! Links, as they are printed.

use client::Cluster;
use link::{Status, TopicStatus, definition};
use serde::Serialize;

use crate::error::ToolError;
use crate::output::{Cell, Page, Report, human_bytes};

/// A link's configuration.
#[derive(Debug, Serialize)]
pub(super) struct LinkConfig {
    name: String,
    source: String,
    topic_patterns: String,
    group_patterns: String,
    /// Bytes a second.
    max_rate: Option<u64>,
    pub(super) promoted: bool,
}

impl LinkConfig {
    /// As the controller has it, which knows of each change first.
    pub(super) async fn of(cluster: &Cluster, name: &str) -> Result<Self, ToolError> {
        let resource = link::resource(name);
        let ask = async || cluster.controller().await?.configs(&resource, false).await;
        let entries = cluster.retry(client::Effect::None, ask).await?;
        let text = |name: &str| {
            let entry = entries.iter().find(|entry| entry.name == name);
            entry.and_then(|entry| entry.value.clone()).unwrap_or_default()
        };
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

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct LinkList(pub(super) Vec<LinkConfig>);

impl Report for LinkList {
    fn draw(&self, page: &mut Page) {
        let row = |it: &LinkConfig| {
            let texts = [&it.source, &it.topic_patterns, &it.group_patterns].map(Cell::plain);
            [Cell::strong(&it.name), it.state()].into_iter().chain(texts).collect()
        };
        page.table(
            &["link", "state", "source", "topics", "groups"],
            self.0.iter().map(row).collect(),
        );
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
                ("max rate", Cell::some(rate)),
                ("groups", Cell::plain(status.groups)),
                ("ACLs", Cell::plain(status.rules)),
                (
                    "last check",
                    Cell::some(status.age_ms.map(|ms| format!("{} s ago", ms / 1000))),
                ),
            ]);
        }
        page.facts(facts);
        if !status.topics.is_empty() {
            page.heading(if link.promoted {
                "Topics not yet writable"
            } else {
                "Topics"
            });
            let row = |it: &TopicStatus| {
                let problem = it.problem.as_ref().map_or_else(|| Cell::plain(""), Cell::bad);
                vec![
                    Cell::strong(&it.name),
                    Cell::plain(it.partitions),
                    Cell::some(it.lag),
                    problem,
                ]
            };
            page.table(
                &["topic", ">partitions", ">lag", "problem"],
                status.topics.iter().map(row).collect(),
            );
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
