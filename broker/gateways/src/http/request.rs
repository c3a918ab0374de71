//! Decodes the path, query string and headers of a request.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use bytes::Bytes;
use model::{Error, Precondition, Reading, Result, Revision, Values};
use percent_encoding::percent_decode_str;
use table_api::{Change, Operation, Params, Request, RowChange, Search, Table, Watch, text};

/// The resource that a URL path refers to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Path {
    /// `/kv`.
    Tables,
    /// `/kv/TOPIC`.
    Table(String),
    /// `/kv/TOPIC/KEY`. A key can have slashes.
    Row(String, Vec<u8>),
    /// `/cluster`.
    Cluster,
    /// `/cluster/remote`.
    Remote,
    /// `/cluster/remote/node`.
    NodeRemote,
    /// `/sql`.
    Sql,
    /// `/views`, or `/views/VIEW`.
    Views(Option<String>),
    /// `/columns/TOPIC`.
    Columns(String),
    Unknown,
}

impl Path {
    pub(super) fn parse(path: &str) -> Result<Self> {
        match path {
            "/kv" => return Ok(Path::Tables),
            "/cluster" => return Ok(Path::Cluster),
            "/cluster/remote" => return Ok(Path::Remote),
            crate::remote_report::NODE_PATH => return Ok(Path::NodeRemote),
            "/sql" => return Ok(Path::Sql),
            "/views" => return Ok(Path::Views(None)),
            _ => {}
        }
        if let Some(name) = path.strip_prefix("/views/") {
            return Ok(Path::Views(Some(
                percent_decode_str(name).decode_utf8_lossy().into_owned(),
            )));
        }
        if let Some(name) = path.strip_prefix("/columns/") {
            return Ok(Path::Columns(percent_decode_str(name).decode_utf8_lossy().into_owned()));
        }
        let Some(rest) = path.strip_prefix("/kv/") else {
            return Ok(Path::Unknown);
        };
        let (topic, key) = rest.split_once('/').unwrap_or((rest, ""));
        let topic = percent_decode_str(topic).decode_utf8();
        let topic = topic.map_err(|_| Error::invalid("the table name in the path is not valid UTF-8"))?;
        Ok(match key {
            _ if topic.is_empty() => Path::Tables,
            "" => Path::Table(topic.into_owned()),
            key => Path::Row(topic.into_owned(), percent_decode_str(key).collect()),
        })
    }
}

/// Decodes `GET /kv/TABLE`: a query or a watch.
pub(super) fn parse_search_or_watch(name: String, head: &Parts) -> Result<Request> {
    let (mut table, mut params) = (Table::named(name), parse_query(head.uri.query())?);
    if params.iter().any(|(name, _)| name == "watch") {
        // Browsers send `Last-Event-ID` when they reconnect.
        params.extend(
            head.headers
                .get("last-event-id")
                .map(|id| ("from".to_owned(), id.as_bytes().to_vec())),
        );
        return Ok(Request::Table(table, Operation::Watch(Box::new(Watch::parse(params)?))));
    }
    table.reading = take_read_options(&mut params)?;
    let prefix = params
        .extract_if(.., |(name, _)| name == "prefix")
        .last()
        .unwrap_or_default()
        .1;
    let params = params.into_iter().map(|(name, value)| Ok((name, text(value)?)));
    table.search(Search::parse(params.collect::<Result<_>>()?, prefix)?)
}

/// Decodes a GET, HEAD, PUT, PATCH or DELETE of `/kv/TABLE/KEY`.
pub(super) fn parse_row_request(name: String, key: Bytes, head: &Parts, body: &Bytes) -> Result<Request> {
    let (mut table, mut params) = (Table::named(name), parse_query(head.uri.query())?);
    let change = match head.method {
        Method::PUT => Change::Put(Some(body.clone())),
        Method::PATCH => Change::Merge(body.clone()),
        Method::DELETE => Change::Put(None),
        _ => {
            table.reading = take_read_options(&mut params)?;
            reject_unknown_params(&params, "reading a row accepts follower and as_of")?;
            return Ok(Request::Table(table, Operation::GetRow(key)));
        }
    };
    let mut end = None;
    for (_, value) in params.extract_if(.., |(name, _)| name == "ttl" && head.method != Method::DELETE) {
        let value = text(value)?;
        let invalid = |_| Error::invalid(format!("'ttl' must be a positive number of seconds, not '{value}'"));
        end = Some(table_api::ttl(value.parse().map_err(invalid)?)?);
    }
    reject_unknown_params(&params, "PUT and PATCH accept ttl, and DELETE accepts none")?;
    let content_type = head
        .headers
        .get(header::CONTENT_TYPE)
        .filter(|_| head.method == Method::PUT);
    if content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/octet-stream")) {
        table.values = Values::Bytes;
    }
    let only_if = precondition(&head.headers)?;
    Ok(Request::Table(
        table,
        Operation::WriteRow(RowChange {
            key,
            change,
            only_if,
            end,
        }),
    ))
}

/// Rejects `follower` and `as_of` in the URL of a POST, so that a point-in-time read never silently returns current
/// data.
pub(super) fn reject_read_options(head: &Parts, reason: &str) -> Result<()> {
    let params = parse_query(head.uri.query()).unwrap_or_default();
    match params.iter().find(|(name, _)| name == "follower" || name == "as_of") {
        Some((name, _)) => Err(Error::invalid(format!("'{name}' {reason}"))),
        None => Ok(()),
    }
}

fn reject_unknown_params(params: &Params, accepted: &str) -> Result<()> {
    match params.first() {
        Some((name, _)) => Err(Error::invalid(format!("unknown parameter '{name}'; {accepted}"))),
        None => Ok(()),
    }
}

/// Removes `follower` and `as_of` from the parameters.
fn take_read_options(params: &mut Params) -> Result<Reading> {
    // The table service reads these from the URL.
    params.retain(|(name, _)| !crate::service::VIEW_PARAMS.contains(&name.as_str()));
    let (mut follower, mut as_of) = (false, None);
    for (name, value) in params.extract_if(.., |(name, _)| name == "follower" || name == "as_of") {
        match (name.as_str(), &value[..]) {
            ("follower", b"" | b"true" | b"1") => follower = true,
            ("follower", b"false" | b"0") => follower = false,
            ("follower", _) => return Err(Error::invalid("'follower' must be true or false")),
            // The plus of a time zone arrives as a space.
            _ => as_of = Some(text(value)?.replace(' ', "+")),
        }
    }
    table_api::reading(follower, as_of.as_deref())
}

fn parse_query(query: Option<&str>) -> Result<Params> {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect::<Vec<_>>();
    let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((text(decode(name))?, decode(value)))
        })
        .collect()
}

/// Converts `If-Match` and `If-None-Match` into a write precondition.
fn precondition(headers: &HeaderMap) -> Result<Precondition> {
    match (headers.get(header::IF_MATCH), headers.get(header::IF_NONE_MATCH)) {
        (None, None) => Ok(Precondition::None),
        (Some(tag), None) if tag == "*" => Ok(Precondition::Present),
        (Some(tag), None) => Ok(Precondition::At(parse_etag_revision(tag)?)),
        (None, Some(tag)) if tag == "*" => Ok(Precondition::Absent),
        (None, Some(_)) => Err(Error::invalid(
            "in a write, If-None-Match must be '*' (the row must not exist)",
        )),
        (Some(_), Some(_)) => Err(Error::invalid("If-Match and If-None-Match cannot be combined")),
    }
}

/// Whether `header` matches `tag`, or `None` if it is absent. Accepts tag lists, weak tags and `*`.
pub(super) fn matches_etag(headers: &HeaderMap, header: HeaderName, tag: &HeaderValue) -> Option<bool> {
    let mut lists = headers.get_all(header).iter().peekable();
    lists.peek()?;
    let strong = |tag: &str| tag.trim().trim_start_matches("W/").to_owned();
    let tag = strong(tag.to_str().unwrap_or_default());
    let mut named = lists
        .filter_map(|list| list.to_str().ok())
        .flat_map(|list| list.split(','));
    Some(named.any(|named| named.trim() == "*" || strong(named) == tag))
}

/// The revision in an entity tag, `"0:41"`.
fn parse_etag_revision(tag: &HeaderValue) -> Result<Revision> {
    let text = String::from_utf8_lossy(tag.as_bytes());
    let named = text.trim().trim_start_matches("W/").trim_matches('"');
    named
        .parse()
        .map_err(|_| Error::invalid(format!("{text} is not the ETag of a row, which looks like \"0:41\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_table_and_row_paths() {
        let row = |topic: &str, key: &[u8]| Ok(Path::Row(topic.into(), key.to_vec()));
        assert_eq!(Path::parse("/kv/users/ana"), row("users", b"ana"));
        assert_eq!(
            Path::parse("/kv/lines/7/a%2Fb/%C3%A9%ff"),
            row(
                "lines",
                "7/a/b/é"
                    .as_bytes()
                    .iter()
                    .copied()
                    .chain([0xFF])
                    .collect::<Vec<_>>()
                    .as_slice()
            )
        );
        assert_eq!(Path::parse("/kv/users/a+b"), row("users", b"a+b"));
        assert_eq!(Path::parse("/kv/users/"), Ok(Path::Table("users".into())));
        assert_eq!(
            (Path::parse("/kv"), Path::parse("/kv/")),
            (Ok(Path::Tables), Ok(Path::Tables))
        );
        for path in ["/", "/metrics", "/kvs/users", "*"] {
            assert_eq!(Path::parse(path), Ok(Path::Unknown), "{path}");
        }
        assert!(Path::parse("/kv/%ff").is_err());
    }

    #[test]
    fn decodes_query_parameters() {
        let words = parse_query(Some("where=city+%3D+'Oslo'&scan&&prefix=%ff")).unwrap();
        let words: Vec<_> = words.iter().map(|(name, value)| (name.as_str(), &value[..])).collect();
        assert_eq!(
            words,
            [("where", &b"city = 'Oslo'"[..]), ("scan", b""), ("prefix", b"\xff")]
        );
        assert!(parse_query(Some("%ff=1")).is_err() && text(vec![0xFF]).is_err());
    }

    #[test]
    fn matches_etag_lists_weak_tags_and_wildcard() {
        let tag = HeaderValue::from_static("\"0:41\"");
        let names = |value: &'static str| {
            let headers = HeaderMap::from_iter([(header::IF_NONE_MATCH, HeaderValue::from_static(value))]);
            super::matches_etag(&headers, header::IF_NONE_MATCH, &tag)
        };
        for value in ["\"0:41\"", "W/\"0:41\"", "\"0:1\", \"0:41\"", "*"] {
            assert_eq!(names(value), Some(true), "{value}");
        }
        assert_eq!(names("\"0:4\""), Some(false));
        assert_eq!(super::matches_etag(&HeaderMap::new(), header::IF_MATCH, &tag), None);
    }

    #[test]
    fn parses_preconditions_from_headers() {
        let read = |name: header::HeaderName, value: &'static str| {
            precondition(&HeaderMap::from_iter([(name, HeaderValue::from_static(value))])).ok()
        };
        let revision = Revision {
            partition: 0,
            offset: 41,
        };
        assert_eq!(read(header::IF_MATCH, "\"0:41\""), Some(Precondition::At(revision)));
        assert_eq!(read(header::IF_MATCH, "*"), Some(Precondition::Present));
        assert_eq!(read(header::IF_NONE_MATCH, "*"), Some(Precondition::Absent));
        assert_eq!(
            (read(header::IF_MATCH, "x"), read(header::IF_NONE_MATCH, "\"0:41\"")),
            (None, None)
        );
    }
}
