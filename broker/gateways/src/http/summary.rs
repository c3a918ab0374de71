//! Searches that end in a few numbers: `/kv/users?where=age >= 18&group=city&sum=age`.

use bytes::Bytes;
use model::{AsStored, Column, Error, Find, KvRow, Measure, Result, Select, Summary, Values};
use serde_json::json;
use tables::Topic;

/// Takes a word of a search, and says whether it is one of a summary. `distinct` is another name for `group`.
pub(super) fn read(summary: &mut Summary, name: &str, value: &str) -> Result<bool> {
    let columns = match Measure::ALL.into_iter().find(|measure| measure.word() == name) {
        Some(measure) => summary.measured_mut(measure),
        None if name == "group" || name == "distinct" => &mut summary.group,
        None => return Ok(false),
    };
    if !columns.is_empty() {
        return Err(Error::invalid(format!(
            "say '{name}' once, with commas between its fields"
        )));
    }
    *columns = Column::parse(value)?;
    Ok(true)
}

/// Whether any word has asked for one: then it has more than the count.
pub(super) fn is_asked(summary: &Summary) -> bool {
    summary.columns().len() > 1
}

/// The fields that `select` names.
pub(super) fn selected(value: &str) -> Result<Select> {
    let field = |column: Column| match column.missing {
        model::Value::Null => Ok(column.field),
        _ => Err(Error::invalid(
            "'select' gives fields as they are stored: leave out 'or'",
        )),
    };
    let fields: Result<_> = Column::parse(value)?.into_iter().map(field).collect();
    fields.map(Select)
}

/// A row with the fields that are wanted of it.
pub(super) fn cut(select: Option<&Select>, row: KvRow) -> Result<KvRow> {
    match select {
        Some(select) => select.of(row),
        None => Ok(row),
    }
}

/// Refuses to look for fields in values that have none.
pub(super) fn check_fields(values: Values) -> Result<()> {
    match values {
        Values::Json => Ok(()),
        Values::Bytes => Err(Error::invalid(
            "the values of this table are bytes: nothing can be asked about their fields",
        )),
    }
}

/// The answer: `{"columns":["city","count","sum(age)"],"groups":[["Oslo",2,75]]}`.
pub(super) async fn run(topic: &Topic, find: &Find, shape: AsStored, summary: &Summary) -> Result<Bytes> {
    let groups = topic.summary(find, shape, summary).await?;
    Ok(format!("{{\"columns\":{},\"groups\":{groups}}}\n", json!(summary.columns())).into())
}
