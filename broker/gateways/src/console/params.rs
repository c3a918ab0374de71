//! The query parameters of a console request, and paging through lists.

use std::collections::BTreeMap;
use std::str::FromStr;

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::error::ConsoleError;

const ROWS_PER_PAGE: usize = 100;

/// Query parameters. A parameter with an empty value counts as absent.
pub(super) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) fn parse(query: Option<&str>) -> Self {
        let decode = |text: &str| {
            percent_decode_str(&text.replace('+', " "))
                .decode_utf8_lossy()
                .into_owned()
        };
        let pairs = query.unwrap_or_default().split('&').filter_map(|it| it.split_once('='));
        let pairs = pairs.filter(|(_, value)| !value.is_empty());
        Params(pairs.map(|(name, value)| (decode(name), decode(value))).collect())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The required `name` parameter, such as a topic or group name.
    pub(super) fn required_name(&self) -> Result<&str, ConsoleError> {
        self.text("name")
            .ok_or_else(|| ConsoleError::invalid("the parameter 'name' is missing"))
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, ConsoleError> {
        let read = |text: &str| {
            let wrong = |_| ConsoleError::invalid(format!("the {name} must be a non-negative integer, not '{text}'"));
            text.trim().parse().map_err(wrong)
        };
        self.text(name).map(read).transpose()
    }

    /// Returns a predicate that matches names containing every word of the `filter` parameter, ignoring case.
    pub(super) fn filter(&self) -> impl Fn(&str) -> bool + use<> {
        let filter = self.text("filter").unwrap_or_default().to_lowercase();
        move |name| {
            let name = name.to_lowercase();
            filter.split_whitespace().all(|word| name.contains(word))
        }
    }

    /// Returns the requested page of a list, or the last page if the number is too high.
    pub(super) fn paginate<T>(&self, all: &[T], row: impl FnMut(&T) -> Value) -> Result<Value, ConsoleError> {
        let pages = all.len().div_ceil(ROWS_PER_PAGE).max(1);
        let page = self.number::<usize>("page")?.unwrap_or(1).clamp(1, pages);
        let rows: Vec<_> = all
            .iter()
            .skip((page - 1) * ROWS_PER_PAGE)
            .take(ROWS_PER_PAGE)
            .map(row)
            .collect();
        Ok(json!({ "rows": rows, "count": all.len(), "page": page, "pages": pages }))
    }
}
