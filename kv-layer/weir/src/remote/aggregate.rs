//! Aggregates and samples, which the broker computes.

use model::{AsStored, Column, Error, Find, Groups, JsonRow, KvRow, Measure, Result, Summary};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Table;
use super::json::{self, read};
use super::search::{limited, words};

#[derive(Deserialize)]
struct SummaryResponse<'a> {
    #[serde(borrow)]
    groups: &'a RawValue,
}

/// A broker refuses words that it does not know. Who has written none himself is told what that means.
pub(super) fn too_old(error: Error) -> Error {
    // The second wording is that of releases up to 7690576f.
    let is_unknown = |reason: &str| {
        reason.starts_with("unknown parameter '") || reason.starts_with('\'') && reason.contains("' means nothing ")
    };
    match error {
        Error::Invalid { reason, .. } if is_unknown(&reason) => Error::invalid(format!(
            "the broker is older than this program: upgrade all nodes to use this ({reason})"
        )),
        error => error,
    }
}

/// The words that say which part of the rows is meant.
fn part(find: &Find) -> Vec<(&'static str, Value)> {
    let after = find.after.as_ref().map(|after| ("after", json!(after.to_string())));
    limited(find).into_iter().chain(after).collect()
}

impl Table {
    pub(crate) async fn summary(&self, find: &Find, _: AsStored, summary: &Summary) -> Result<String> {
        let measured = Measure::ALL.map(|measure| (measure.word(), summary.measured(measure)));
        let lists = measured.into_iter().chain([("group", &summary.group[..])]);
        let lists = lists.filter(|(_, columns)| !columns.is_empty());
        let mut more = part(find);
        more.extend(lists.map(|(word, columns)| (word, json!(Column::text(columns)))));
        more.extend(summary.skip_invalid.then_some(("skip_invalid", json!(true))));
        let text = match find.limit {
            Some(0) => None,
            _ => self.search(words(find, &more)?).await?,
        };
        match text {
            Some(text) => Ok(read::<SummaryResponse<'_>>(&text)?.groups.get().to_owned()),
            None => Groups::new(summary).into_json(),
        }
    }

    pub(crate) async fn sample(&self, find: &Find, _: AsStored, wanted: usize) -> Result<Vec<KvRow>> {
        if find.limit == Some(0) {
            return Ok(Vec::new());
        }
        let mut more = part(find);
        more.push(("sample", json!(wanted)));
        let Some(text) = self.search(words(find, &more)?).await? else {
            return Ok(Vec::new());
        };
        read::<json::Page<'_>>(&text)?.rows.iter().map(JsonRow::row).collect()
    }
}
