//! Requests as HTTP: decoding the body of a POST, and encoding a request for another node.

use std::collections::BTreeMap;
use std::fmt::{self, Formatter};
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Reading, Result, Values};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use serde_json::value::RawValue;

use crate::search::Arguments;
use crate::{Key, Operation, Request, Search, Table, Transaction, Write, reading};

/// The maximum size of a POST body. The rows that it writes are limited to 16 MiB.
pub const MAX_BODY_BYTES: usize = 24 << 20;
/// The maximum number of rows per request and per page.
pub const MAX_ROWS: usize = 10_000;
/// The maximum size of a query without its cursor.
const MAX_SEARCH_BYTES: usize = 1 << 20;
/// A cursor contains a row's sort values in base64. This is enough for any row of the default maximum size.
const MAX_CURSOR_BYTES: usize = 2 << 20;

/// The body of `POST /kv/TABLE`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TableBody<'a> {
    values: Option<String>,
    keys: Option<String>,
    #[serde(default)]
    indexes: String,
    given: Option<String>,
    settings: Option<BTreeMap<String, String>>,
    #[serde(rename = "dropIndex")]
    drop_index: Option<String>,
    #[serde(default, deserialize_with = "bounded")]
    get: Option<Vec<Key>>,
    #[serde(default)]
    written: bool,
    #[serde(default, deserialize_with = "bounded")]
    writes: Option<Vec<Write>>,
    #[serde(borrow)]
    find: Option<&'a RawValue>,
    #[serde(default)]
    follower: bool,
    /// The point in time to read, as a JSON number or string.
    #[serde(borrow)]
    as_of: Option<&'a RawValue>,
    group: Option<String>,
    confirm: Option<String>,
}

/// The field `find` of a [`TableBody`].
#[derive(Deserialize)]
struct SearchBody {
    #[serde(default)]
    arg: Arguments,
    #[serde(flatten)]
    params: serde_json::Map<String, serde_json::Value>,
}

#[derive(Deserialize)]
struct CursorField<'a> {
    after: &'a str,
}

impl Request {
    /// Decodes the body of `POST /kv/TABLE`.
    pub fn from_table_json(name: String, body: &[u8]) -> Result<Self> {
        let invalid = |problem: &dyn fmt::Display| {
            Error::invalid(format!(
                "invalid request body: {problem}; expected at most one of \"get\", \"writes\", \"find\", \"group\" (with \"confirm\"), \
                 \"settings\" and \"dropIndex\", and optionally \"values\", \"keys\" and \"indexes\""
            ))
        };
        let body: TableBody<'_> = serde_json::from_slice(body).map_err(|error| invalid(&error))?;
        let table = Table {
            name,
            reading: reading(body.follower, body.as_of.map(|as_of| as_of.get().trim_matches('"')))?,
            values: body.values.as_deref().map_or(Ok(Values::default()), str::parse)?,
            keys: body.keys,
            indexes: body.indexes,
            given: body.given,
        };
        if table.reading != Reading::Newest && body.get.is_none() && body.find.is_none() {
            return Err(Error::invalid("follower and as_of apply only to get and find"));
        }
        if body.confirm.is_some() && body.group.is_none() {
            return Err(invalid(&"\"confirm\" without \"group\""));
        }
        let written = body.written;
        let operation = match (
            body.get,
            body.writes,
            body.find,
            body.group,
            body.settings,
            body.drop_index,
        ) {
            (None, None, None, None, None, None) => Operation::Define,
            (Some(keys), None, None, None, None, None) => {
                let keys = keys.into_iter().map(|key| key.0).collect();
                Operation::Get { keys, written }
            }
            (None, Some(writes), None, None, None, None) => {
                if writes.iter().any(|write| write.topic.is_some()) {
                    return Err(invalid(&"only the writes of a transaction have a \"topic\""));
                }
                Operation::Batch(Arc::new(writes))
            }
            (None, None, Some(find), None, None, None) => return table.search(parse_search(find.get())?),
            (None, None, None, Some(group), None, None) => {
                Operation::Group(group, body.confirm.map(|position| position.parse()).transpose()?)
            }
            (None, None, None, None, Some(settings), None) => Operation::Alter(settings),
            (None, None, None, None, None, Some(index)) => Operation::DropIndex(index),
            _ => return Err(invalid(&"several operations")),
        };
        Ok(Request::Table(table, operation))
    }

    /// Decodes the body of `POST /kv`.
    pub fn from_commit_json(body: &[u8]) -> Result<Self> {
        Ok(Request::Commit(Arc::new(Transaction::from_json(body)?)))
    }

    /// The path and the body of a POST, or only the path of a GET.
    ///
    /// # Panics
    /// For [`Operation::GetRow`] and [`Operation::WriteRow`]. They arrive only by HTTP, and are forwarded as they arrived.
    pub fn to_http(&self) -> (String, Option<Bytes>) {
        let (table, operation) = match self {
            Request::Commit(transaction) => return ("/kv".to_owned(), Some(transaction.to_json().into())),
            Request::Table(table, operation) => (table, operation),
        };
        let escaped = |bytes| percent_encode(bytes, NON_ALPHANUMERIC);
        let path = format!("/kv/{}", escaped(table.name.as_bytes()));
        let mut fields = vec![match operation {
            Operation::Watch(watch) => {
                let params = watch
                    .params
                    .iter()
                    .map(|(name, value)| format!("&{name}={}", escaped(value)));
                return (format!("{path}?watch{}", params.collect::<String>()), None);
            }
            Operation::Get { keys, written } => {
                let keys: Vec<_> = keys.iter().cloned().map(Key).collect();
                format!("\"get\":{},\"written\":{written}", to_json(&keys))
            }
            Operation::Batch(writes) => format!("\"writes\":{}", to_json(&**writes)),
            Operation::Search(search) => format!("\"find\":{{{}}}", search.json_fields()),
            Operation::Group(group, position) => {
                format!(
                    "\"group\":{},\"confirm\":{}",
                    json!(group),
                    json!(position.as_ref().map(ToString::to_string))
                )
            }
            Operation::Define => "\"get\":null".to_owned(),
            Operation::Alter(settings) => format!("\"settings\":{}", json!(settings)),
            Operation::DropIndex(index) => format!("\"dropIndex\":{}", json!(index)),
            Operation::GetRow(_) | Operation::WriteRow(_) => unreachable!("forwarded as received"),
        }];
        fields.push(format!(
            "\"values\":\"{}\",\"indexes\":{}",
            table.values,
            json!(table.indexes)
        ));
        fields.extend(table.keys.iter().map(|keys| format!("\"keys\":{}", json!(keys))));
        fields.extend(table.given.iter().map(|id| format!("\"given\":{}", json!(id))));
        match table.reading {
            Reading::Newest => {}
            Reading::Follower => fields.push("\"follower\":true".to_owned()),
            Reading::AsOf(as_of) => fields.push(format!("\"as_of\":\"{as_of}\"")),
        }
        (path, Some(format!("{{{}}}", fields.join(",")).into()))
    }
}

fn parse_search(find: &str) -> Result<Search> {
    // Only a string counts, because a tree of other values would take many times its size.
    let cursor = (find.len() > MAX_SEARCH_BYTES).then(|| serde_json::from_str::<CursorField<'_>>(find).ok());
    let cursor_bytes = cursor.flatten().map_or(0, |field| field.after.len());
    if cursor_bytes > MAX_CURSOR_BYTES {
        return Err(Error::invalid(format!(
            "the cursor exceeds {MAX_CURSOR_BYTES} bytes, because it contains the sort values of a row: sort by shorter fields"
        )));
    }
    if find.len() - cursor_bytes > MAX_SEARCH_BYTES {
        let (what, limit) = ("the query".to_owned(), MAX_SEARCH_BYTES as u64);
        return Err(Error::TooLarge { what, limit });
    }
    let invalid = |_| Error::invalid("'find' must be an object with query parameters, such as \"where\"");
    let SearchBody { arg, params } = serde_json::from_str(find).map_err(invalid)?;
    Search::from_json(params, &arg)
}

pub(crate) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("requests have no maps whose keys are not strings")
}

/// Deserializes a list, and stops at the first element beyond [`MAX_ROWS`].
pub(crate) fn bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>>(list: D) -> Result<Option<Vec<T>>, D::Error> {
    struct BoundedListVisitor<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for BoundedListVisitor<T> {
        type Value = Option<Vec<T>>;

        fn expecting(&self, f: &mut Formatter<'_>) -> fmt::Result {
            f.write_str("a list")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut rows = Vec::new();
            while let Some(row) = list.next_element()? {
                if rows.len() == MAX_ROWS {
                    return Err(A::Error::custom(format!("a request can have {MAX_ROWS} rows at most")));
                }
                rows.push(row);
            }
            Ok(Some(rows))
        }
    }

    list.deserialize_any(BoundedListVisitor(PhantomData))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_request_decodes_to_the_same_request() {
        for body in [
            r#"{"get":["a",{"base64":"/w=="}],"written":true,"as_of":"0:41"}"#,
            r#"{"values":"bytes","keys":"int","indexes":"a+b","given":"x"}"#,
            r#"{"writes":[{"key":"a","put":{"n": 1.10},"only_if":"00:1","ttl":0.3},{"key":"b","bytes":"no base64"}]}"#,
            r#"{"find":{"arg":["Oslo",1],"limit":7,"prefix":{"base64":"/w=="},"where":"city = $1 and n = $2"},"follower":true}"#,
            r#"{"group":"g","confirm":"002f-41.7-1766553000123"}"#,
            r#"{"settings":{"a":"b"}}"#,
            r#"{"dropIndex":"a"}"#,
        ] {
            let request = Request::from_table_json("t".into(), body.as_bytes()).unwrap();
            let (path, encoded) = request.to_http();
            let again = Request::from_table_json("t".into(), &encoded.unwrap()).unwrap();
            assert_eq!((&*path, format!("{again:?}")), ("/kv/t", format!("{request:?}")));
        }
    }

    #[test]
    fn request_size_approximates_body_size() {
        let long = "x".repeat(10_000);
        let table = |body: String| Request::from_table_json("t".into(), body.as_bytes());
        let commit = |body: String| Request::from_commit_json(body.as_bytes());
        for request in [
            table(format!(r#"{{"get":["{long}"]}}"#)),
            table(format!(r#"{{"writes":[{{"key":"a","put":{{"n":"{long}"}}}}]}}"#)),
            table(format!(r#"{{"find":{{"where":"n = $1","arg":["{long}"]}}}}"#)),
            commit(format!(
                r#"{{"writes":[{{"topic":"t","key":"a","merge":{{"n":"{long}"}}}}]}}"#
            )),
        ] {
            let request = request.unwrap();
            assert!(request.size().abs_diff(request.to_http().1.unwrap().len()) < 200);
        }
    }

    #[test]
    fn only_a_local_scan_without_a_condition_is_unfiltered() {
        let of = |condition| Search::of(model::Find::all(model::Condition::parse(condition, &[]).unwrap()));
        assert!(of("").is_unfiltered);
        assert!(!of("n = 1").is_unfiltered);
        assert!(!parse_search(r#"{"all":true}"#).unwrap().is_unfiltered);
    }
}
