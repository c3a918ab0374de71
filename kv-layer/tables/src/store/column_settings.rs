//! Validates `kv.columns` against a topic's other settings.

use model::columns::{Columns, SETTING};
use model::{Error, Result, Values};
use node::metadata::decide::is_table_config;
use node::metadata::image::Overrides;

use super::{Layout, VIEW_SETTING};

pub(super) fn check_columns(overrides: &Overrides) -> Result<()> {
    let columns: Columns = overrides.get(SETTING).map_or("", String::as_str).parse()?;
    if columns.is_empty() || !is_table_config(overrides) {
        return Ok(());
    }
    let layout = Layout::from_settings(overrides);
    let problem = if layout.values == Values::Bytes {
        "a table with kv.value=bytes has no fields: unset kv.columns, or use kv.value=json"
    } else if columns.is_strict && overrides.contains_key(VIEW_SETTING) {
        "a view cannot be strict, because it cannot reject its source's records"
    } else if columns.is_strict && layout.by_schema {
        "a table with kv.value=schema cannot be strict: its schemas already decide which rows are valid"
    } else if columns.is_strict && overrides.get("kv.invalid").is_some_and(|it| it.trim() == "skip") {
        "strict needs kv.invalid=reject, because kv.invalid=skip accepts every record"
    } else {
        return columns.check_key_format(&layout.keys);
    };
    Err(Error::invalid(problem))
}

#[cfg(test)]
mod tests {
    use crate::check_settings;

    #[test]
    fn columns_must_agree_with_the_other_settings() {
        for (columns, name, value, problem) in [
            ("id bigitn", "kv.enable", "false", Some("a type, such as")),
            ("id bigint", "kv.value", "bytes", Some("has no fields")),
            (" ", "kv.value", "bytes", None),
            ("id bigint", "kv.value", "schema", None),
            ("id bigint", "kv.invalid", "skip", None),
            ("id bigint", "weir.view", "{}", None),
            ("id bigint primary key", "kv.key", "uuid", Some("cannot hold")),
            ("strict (id bigint primary key)", "kv.key", "long", None),
            ("strict (id bigint)", "kv.value", "schema", Some("its schemas")),
            ("strict (id bigint)", "kv.invalid", "skip", Some("kv.invalid=reject")),
            ("strict (id bigint)", "weir.view", "{}", Some("a view cannot")),
        ] {
            let settings = [("kv.enable", "true"), ("kv.columns", columns), (name, value)];
            let checked = check_settings(&settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
            match (checked.map_err(|refusal| refusal.message), problem) {
                (Ok(()), None) => {}
                (Err(message), Some(problem)) if message.contains(problem) && message.contains("kv.columns") => {}
                other => panic!("{columns} with {name}={value}: {other:?}"),
            }
        }
    }
}
