//! The committed positions of watcher groups, which the broker stores as consumer group offsets.

use model::{Result, WatchPlace};
use serde::Deserialize;

use super::Table;
use super::json::{TableBody, read};

#[derive(Deserialize)]
struct Confirmed {
    confirmed: Option<String>,
}

impl Table {
    pub(crate) async fn confirmed(&self, group: &str) -> Result<Option<WatchPlace>> {
        let asked = TableBody {
            group: Some(group),
            ..TableBody::default()
        };
        let Some(text) = self.ask(asked).await? else {
            return Ok(None);
        };
        let place = read::<Confirmed>(&text)?.confirmed;
        place.map(|place| place.parse()).transpose()
    }

    pub(crate) async fn confirm(&self, group: &str, place: &WatchPlace) -> Result<()> {
        let asked = TableBody {
            group: Some(group),
            confirm: Some(place.to_string()),
            ..TableBody::default()
        };
        self.ask(asked).await?.map(drop).ok_or_else(|| self.no_topic())
    }
}
