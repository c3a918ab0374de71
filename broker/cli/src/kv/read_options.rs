//! `--follower` and `--as-of`: follower reads and point-in-time reads.

use clap::Args;
use model::AsOf;

use crate::time::parse_time;

#[derive(Debug, Args)]
pub(super) struct ReadOptionArgs {
    /// Read from the contacted node's replica: may be stale, but works without a leader
    #[arg(long)]
    follower: bool,
    /// Read the table as of a time (-1h, "2026-01-31 08:00") or revision (0:41); requires min.compaction.lag.ms
    #[arg(
        long,
        value_name = "TIME|REVISION",
        value_parser = parse_as_of,
        allow_hyphen_values = true,
        conflicts_with = "follower"
    )]
    as_of: Option<AsOf>,
}

impl ReadOptionArgs {
    pub(super) fn query_param(&self) -> Option<String> {
        let as_of = self.as_of.map(|as_of| format!("as_of={as_of}"));
        as_of.or_else(|| self.follower.then(|| "follower".to_owned()))
    }

    /// The same options as the object of a `POST`.
    pub(super) fn body_fields(&self) -> serde_json::Value {
        serde_json::json!({ "follower": self.follower, "as_of": self.as_of.map(|as_of| as_of.to_string()) })
    }
}

fn parse_as_of(text: &str) -> Result<AsOf, String> {
    match text.parse() {
        Ok(revision) => Ok(AsOf::Revision(revision)),
        Err(_) => parse_time(text)
            .map(AsOf::Time)
            .map_err(|problem| format!("{problem}; or a revision such as 0:41")),
    }
}
