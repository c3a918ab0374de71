//! Aggregates and samples, which the broker computes.

use model::{AsStored, Column, Find, Groups, JsonRow, KvRow, Measure, Result, Summary};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Table;
use super::json::{self, parse};
use super::search::{limit_param, query_params};

#[derive(Deserialize)]
struct SummaryResponse<'a> {
    #[serde(borrow)]
    groups: &'a RawValue,
}

/// The query's `limit` and `after` parameters.
fn pagination_params(find: &Find) -> Vec<(&'static str, Value)> {
    let after = find.after.as_ref().map(|after| ("after", json!(after.to_string())));
    limit_param(find).into_iter().chain(after).collect()
}

impl Table {
    pub(crate) async fn summary(&self, find: &Find, _: AsStored, summary: &Summary) -> Result<String> {
        let measured = Measure::ALL.map(|measure| (measure.word(), summary.measured(measure)));
        let lists = measured.into_iter().chain([("group", &summary.group[..])]);
        let lists = lists.filter(|(_, columns)| !columns.is_empty());
        let mut extra = pagination_params(find);
        extra.extend(lists.map(|(name, columns)| (name, json!(Column::text(columns)))));
        extra.extend(summary.skip_invalid.then_some(("skip_invalid", json!(true))));
        let text = match find.limit {
            Some(0) => None,
            _ => self.search(query_params(find, &extra)?).await?,
        };
        match text {
            Some(text) => Ok(parse::<SummaryResponse<'_>>(&text)?.groups.get().to_owned()),
            None => Groups::new(summary).into_json(),
        }
    }

    pub(crate) async fn sample(&self, find: &Find, _: AsStored, size: usize) -> Result<Vec<KvRow>> {
        if find.limit == Some(0) {
            return Ok(Vec::new());
        }
        let mut extra = pagination_params(find);
        extra.push(("sample", json!(size)));
        let Some(text) = self.search(query_params(find, &extra)?).await? else {
            return Ok(Vec::new());
        };
        parse::<json::Page<'_>>(&text)?.rows.iter().map(JsonRow::row).collect()
    }
}
