//! Queries: `where=city = 'Oslo'&order=age desc&limit=20`, or the same parameters as a JSON object.

use model::{Column, Condition, Cursor, Error, Find, Measure, Order, Result, Select, Summary, Values};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::{Key, MAX_ROWS, PAGE_BYTES};

/// The page size if the query has no limit.
const DEFAULT_PAGE_ROWS: usize = 1_000;

#[derive(Debug)]
pub struct Search {
    pub find: Find,
    pub output: Output,
    pub select: Option<Select>,
    pub summary: Summary,
    /// Return the plan instead of running the query.
    pub explain: bool,
    /// Return the offsets that the query has seen, for a transaction that depends on it.
    pub seen: bool,
    /// Stream every row as it is stored, even if its value is invalid. Not forwarded: a JSON response cannot contain such a row.
    pub is_unfiltered: bool,
    /// The original parameters, kept for forwarding the query.
    params: Vec<(String, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    Page,
    /// All rows, as a stream.
    All,
    Count,
    /// Groups with aggregates.
    Summary,
    /// This many random rows.
    Sample(usize),
    /// The statistics of the whole table.
    Stats,
}

/// The field `arg` of a JSON query: one argument, or a list. Each is kept as text, because parsing would round long numbers.
#[derive(Debug, Default)]
pub(crate) struct Arguments(Vec<String>);

impl<'de> Deserialize<'de> for Arguments {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let all = model::json::elements(json.get()).unwrap_or_else(|| vec![json.get()]);
        Ok(Arguments(all.into_iter().map(str::to_owned).collect()))
    }
}

impl Search {
    /// Parses parameters. `prefix` is separate because it need not be UTF-8.
    pub fn parse(params: Vec<(String, String)>, prefix: Vec<u8>) -> Result<Self> {
        let (mut condition, mut arguments) = ("", Vec::new());
        let (mut find, mut output, mut limit) = (Find::all(Condition::All), Output::Page, None);
        let (mut explain, mut seen, mut prefix) = (false, false, prefix);
        let (mut summary, mut sample, mut select) = (Summary::default(), None, None);
        for (name, value) in &params {
            let invalid = |expected: &str| Error::invalid(format!("'{name}' must be {expected}, not '{value}'"));
            let repeated = || Error::invalid(format!("'{name}' is given twice: separate its fields with commas"));
            let is_set = || parse_flag(name, value);
            match name.as_str() {
                "where" => condition = value,
                "arg" => arguments.push(parse_argument(value)?),
                "order" => find.order = Order::parse(value)?,
                "prefix" => prefix = value.as_bytes().to_vec(),
                "key" => find.in_key = value.parse()?,
                "after" => find.after = Some(value.parse()?),
                "limit" => {
                    let rows = value.parse::<usize>().ok().filter(|rows| *rows > 0);
                    limit = Some(rows.ok_or_else(|| invalid(&format!("a number from 1 to {MAX_ROWS}")))?);
                }
                "scan" => find.scan = is_set()?,
                "as_stored" => find.as_stored = is_set()?,
                "all" if is_set()? => output = Output::All,
                "count" if is_set()? => output = Output::Count,
                "stats" if is_set()? => output = Output::Stats,
                "all" | "count" | "stats" => {}
                "columns" if is_set()? && params.len() == 1 => {}
                "columns" => return Err(invalid("true and the only parameter")),
                "explain" => explain = is_set()?,
                "seen" => seen = is_set()?,
                "select" if select.is_some() => return Err(repeated()),
                "select" => select = Some(parse_select(value)?),
                "sample" => sample = Some(value.parse().map_err(|_| invalid("a number of rows"))?),
                "skip_invalid" => summary.skip_invalid = is_set()?,
                name => match summary_columns(&mut summary, name)? {
                    columns if columns.is_empty() => *columns = Column::parse(value)?,
                    _ => return Err(repeated()),
                },
            }
        }
        let keyed = Find::keyed(Condition::parse_with_json(condition, &arguments)?, find.in_key);
        let is_unpaged = matches!(output, Output::All | Output::Count);
        if is_unpaged && !explain && (!find.order.is_empty() || find.after.is_some()) {
            return Err(Error::invalid(
                "'all' and 'count' cannot be combined with order or after",
            ));
        }
        // Every summary has the column `count`.
        let output = match (output, summary.columns().len() > 1, sample) {
            (output, false, None) => output,
            (Output::Page, false, Some(rows)) if !seen => Output::Sample(rows),
            (Output::Page | Output::Count, true, None) if !seen && select.is_none() => Output::Summary,
            _ => {
                return Err(Error::invalid(
                    "a query returns rows, a sample or aggregates: the last two cannot be combined with each other or with all, \
                     stats or seen, and aggregates cannot be combined with select",
                ));
            }
        };
        let is_computed = matches!(output, Output::Summary | Output::Sample(_));
        let is_sorted = !find.order.is_empty() && (limit.is_some() || find.after.is_some());
        let is_unpaged = is_unpaged || is_computed;
        if !is_unpaged && limit.is_some_and(|limit| limit > MAX_ROWS) {
            return Err(Error::invalid(format!("'limit' must be a number from 1 to {MAX_ROWS}")));
        }
        let find = Find {
            prefix: if prefix.is_empty() { keyed.prefix } else { prefix },
            order: find.order,
            after: find.after,
            // Allow a full scan for an unfiltered, unsorted aggregate, because no index could make it faster.
            scan: find.scan || is_computed && keyed.condition == Condition::All && !is_sorted,
            limit: if is_unpaged {
                limit
            } else {
                limit.or(Some(DEFAULT_PAGE_ROWS))
            },
            most_bytes: PAGE_BYTES,
            skip_invalid: summary.skip_invalid,
            as_stored: find.as_stored,
            ..keyed
        };
        Ok(Search {
            find,
            output,
            select,
            summary,
            explain,
            seen,
            is_unfiltered: false,
            params,
        })
    }

    /// Parses parameters from a JSON object. A repeated parameter is a list.
    pub(crate) fn from_json(fields: Map<String, Value>, arguments: &Arguments) -> Result<Self> {
        let mut params = Vec::from_iter(arguments.0.iter().map(|json| ("arg".to_owned(), json.clone())));
        let mut prefix = Vec::new();
        for (name, value) in fields {
            match value {
                Value::Array(values) => params.extend(values.iter().map(|value| (name.clone(), value.to_string()))),
                Value::Object(_) | Value::String(_) if name == "prefix" => {
                    let key = serde_json::from_value::<Key>(value);
                    prefix = key
                        .map_err(|error| Error::invalid(format!("'prefix': {error}")))?
                        .0
                        .into();
                }
                Value::Null => {}
                Value::String(text) => params.push((name, text)),
                value => params.push((name, value.to_string())),
            }
        }
        Self::parse(params, prefix)
    }

    /// Builds a query that returns one page if `find` has an order, and otherwise all rows. `find.key` and
    /// `find.in_key` are not forwarded.
    pub fn of(mut find: Find) -> Self {
        let (condition, arguments) = find.condition.with_arguments();
        let mut params = vec![("where", condition), ("scan", find.scan.to_string())];
        params.extend(arguments.iter().map(|argument| ("arg", argument.to_string())));
        params.extend(find.as_stored.then(|| ("as_stored", "true".to_owned())));
        let output = if find.order.is_empty() {
            params.push(("all", "true".to_owned()));
            Output::All
        } else {
            (find.limit, find.most_bytes) = (Some(find.limit.unwrap_or(MAX_ROWS).min(MAX_ROWS)), PAGE_BYTES);
            params.push(("order", Order::text(&find.order)));
            params.extend(find.after.iter().map(|after| ("after", after.to_string())));
            Output::Page
        };
        params.extend(find.limit.map(|limit| ("limit", limit.to_string())));
        Search {
            is_unfiltered: output == Output::All && find.condition == Condition::All && find.prefix.is_empty(),
            find,
            output,
            select: None,
            summary: Summary::default(),
            explain: false,
            seen: false,
            params: params
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        }
    }

    /// One page of the rows that this query selects.
    pub fn page(&self, after: Option<&Cursor>, limit: usize) -> Result<Self> {
        let kept = self.params.iter();
        let kept = kept
            .filter(|(name, _)| ["where", "arg", "order", "key", "skip_invalid", "as_stored"].contains(&name.as_str()));
        let mut params: Vec<_> = kept.cloned().collect();
        params.push(("scan".to_owned(), self.find.scan.to_string()));
        params.push(("limit".to_owned(), limit.min(MAX_ROWS).to_string()));
        params.extend(after.map(|after| ("after".to_owned(), after.to_string())));
        Search::parse(params, self.find.prefix.clone())
    }

    /// Whether the query asks for the table's declared columns instead of rows.
    pub fn is_for_columns(&self) -> bool {
        matches!(&self.params[..], [(name, _)] if name == "columns")
    }

    /// Counts all rows.
    pub fn count_all() -> Self {
        Search::parse(vec![("count".to_owned(), String::new())], Vec::new()).expect("the parameter is valid")
    }

    pub(crate) fn size(&self) -> usize {
        self.params.iter().map(|(_, value)| value.len()).sum()
    }

    /// The parameters as the fields of a JSON object, without the braces.
    pub fn json_fields(&self) -> String {
        let (arguments, others): (Vec<_>, Vec<_>) = self.params.iter().partition(|(name, _)| name == "arg");
        // Each argument has been parsed as one JSON value.
        let arguments: Vec<_> = arguments.iter().map(|(_, json)| json.as_str()).collect();
        let prefix = json!(Key(self.find.prefix.clone().into()));
        let mut text = format!("\"arg\":[{}],\"prefix\":{prefix}", arguments.join(","));
        text.extend(
            others
                .iter()
                .map(|(name, value)| format!(",\"{name}\":{}", json!(value))),
        );
        text
    }
}

/// Checks the JSON text of a placeholder such as `$1`.
pub(crate) fn parse_argument(text: &str) -> Result<String> {
    match model::json::is_value(text.as_bytes()) {
        true => Ok(text.to_owned()),
        false => Err(Error::invalid(format!(
            "'arg' must be JSON, such as \"Oslo\" or 18, not {text}"
        ))),
    }
}

pub(crate) fn parse_flag(name: &str, value: &str) -> Result<bool> {
    match value {
        "" | "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(Error::invalid(format!("'{name}' must be true or false, not '{value}'"))),
    }
}

/// The columns that a parameter such as `sum` sets. `distinct` is an alias of `group`.
fn summary_columns<'s>(summary: &'s mut Summary, name: &str) -> Result<&'s mut Vec<Column>> {
    match Measure::ALL.into_iter().find(|measure| measure.word() == name) {
        Some(measure) => Ok(summary.measured_mut(measure)),
        None if name == "group" || name == "distinct" => Ok(&mut summary.group),
        None => Err(Error::invalid(format!(
            "unknown parameter '{name}'; a query accepts where, arg, order, prefix, key, limit, after, scan, all, count, select, \
             group, distinct, sum, avg, min, max, skip_invalid, as_stored, sample, explain, seen, stats and columns"
        ))),
    }
}

fn parse_select(value: &str) -> Result<Select> {
    let field = |column: Column| match column.missing {
        model::Value::Null => Ok(column.field),
        _ => Err(Error::invalid(
            "'select' returns fields as stored and takes no defaults: remove 'or'",
        )),
    };
    Column::parse(value)?
        .into_iter()
        .map(field)
        .collect::<Result<_>>()
        .map(Select)
}

/// Rejects a query on fields if the table's values are opaque bytes.
pub fn check_has_fields(values: Values) -> Result<()> {
    match values {
        Values::Json => Ok(()),
        Values::Bytes => Err(Error::invalid(
            "the values of this table are bytes (kv.value=bytes) and have no fields to query",
        )),
    }
}
