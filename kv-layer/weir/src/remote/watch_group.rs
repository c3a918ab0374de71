//! The committed positions of watcher groups, which the broker stores as consumer group offsets.

use model::{Result, WatchPlace};
use serde::Deserialize;

use super::Table;
use super::json::{TableBody, parse};

#[derive(Deserialize)]
struct PositionResponse {
    confirmed: Option<String>,
}

impl Table {
    pub(crate) async fn committed_position(&self, group: &str) -> Result<Option<WatchPlace>> {
        let body = TableBody {
            group: Some(group),
            ..TableBody::default()
        };
        let Some(text) = self.post(body).await? else {
            return Ok(None);
        };
        let position = parse::<PositionResponse>(&text)?.confirmed;
        position.map(|position| position.parse()).transpose()
    }

    pub(crate) async fn commit_position(&self, group: &str, position: &WatchPlace) -> Result<()> {
        let body = TableBody {
            group: Some(group),
            confirm: Some(position.to_string()),
            ..TableBody::default()
        };
        self.post(body).await?.map(drop).ok_or_else(|| self.table_not_found())
    }
}
