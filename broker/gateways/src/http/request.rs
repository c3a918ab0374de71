//! What a request asks: its path, its conditions, the words behind `?`.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use model::{Error, Result, Revision};
use percent_encoding::percent_decode_str;
use tables::{End, Precondition};

use super::answer::Refusal;

/// What a path names.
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
    /// Nothing that is here.
    Elsewhere,
}

impl Path {
    pub(super) fn read(path: &str) -> Result<Self> {
        if path == "/cluster" {
            return Ok(Path::Cluster);
        }
        let Some(rest) = path.strip_prefix("/kv") else {
            return Ok(Path::Elsewhere);
        };
        let Some(rest) = rest.strip_prefix('/').or(rest.is_empty().then_some("")) else {
            return Ok(Path::Elsewhere);
        };
        let (topic, key) = match rest.split_once('/') {
            Some((topic, key)) => (topic, Some(key)),
            None => (rest, None),
        };
        let topic = percent_decode_str(topic).decode_utf8();
        let topic = topic.map_err(|_| Error::invalid("the topic's name in the path is no text"))?;
        Ok(match key.filter(|key| !key.is_empty()) {
            _ if topic.is_empty() => Path::Tables,
            None => Path::Table(topic.into_owned()),
            Some(key) => Path::Row(topic.into_owned(), percent_decode_str(key).collect()),
        })
    }
}

/// The words behind `?`, each with its value: bytes, for keys need not be text.
pub(super) fn query(query: Option<&str>) -> Result<Vec<(String, Vec<u8>)>> {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect::<Vec<_>>();
    let words = query.unwrap_or_default().split('&').filter(|word| !word.is_empty());
    words
        .map(|word| {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            Ok((text(decode(name))?, decode(value)))
        })
        .collect()
}

/// A value that has to be text.
pub(super) fn text(value: Vec<u8>) -> Result<String> {
    String::from_utf8(value).map_err(|_| Error::invalid("what stands behind '?' is no text"))
}

/// The end of a row that is to stay for so many seconds.
pub(super) fn after(seconds: f64) -> Option<End> {
    let ttl = Duration::try_from_secs_f64(seconds).ok()?;
    (!ttl.is_zero()).then_some(End::After(ttl))
}

/// When a row is to end that is written now: `?ttl=3600`, in seconds.
pub(super) fn end<B>(request: &Request<B>) -> Result<Option<End>> {
    let mut end = None;
    for (name, value) in query(request.uri().query())? {
        if name != "ttl" {
            return Err(Error::invalid(format!(
                "'{name}' means nothing behind the path of a row that is written: there is ttl"
            )));
        }
        let value = text(value)?;
        let ttl = value.parse().ok().and_then(after);
        end = Some(ttl.ok_or_else(|| Error::invalid(format!("'ttl' is a number of seconds, not '{value}'")))?);
    }
    Ok(end)
}

/// Refuses words behind `?` where there are none to be said.
pub(super) fn no_query<B>(request: &Request<B>) -> Result<()> {
    match query(request.uri().query())?.first() {
        Some((name, _)) => Err(Error::invalid(format!(
            "'{name}' means nothing behind the path of a row"
        ))),
        None => Ok(()),
    }
}

/// What `If-Match` and `If-None-Match` ask of a row that is to be written.
pub(super) fn precondition(headers: &HeaderMap) -> Result<Precondition, Refusal> {
    match (headers.get(header::IF_MATCH), headers.get(header::IF_NONE_MATCH)) {
        (None, None) => Ok(Precondition::None),
        (Some(tag), None) if tag == "*" => Ok(Precondition::Present),
        (Some(tag), None) => Ok(Precondition::At(revision(tag)?)),
        (None, Some(tag)) if tag == "*" => Ok(Precondition::Absent),
        (None, Some(_)) => {
            Err(Error::invalid("of a write If-None-Match can only ask '*': there is no such row").into())
        }
        (Some(_), Some(_)) => Err(Refusal::new(
            StatusCode::BAD_REQUEST,
            "invalid",
            "If-Match and If-None-Match cannot both hold: send one of them",
        )),
    }
}

/// Whether a header, if there is one, names the row of this tag: it can have several tags, weak ones, or `*` for any.
pub(super) fn names(headers: &HeaderMap, header: HeaderName, tag: &HeaderValue) -> Option<bool> {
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
fn revision(tag: &HeaderValue) -> Result<Revision> {
    let text = String::from_utf8_lossy(tag.as_bytes());
    let named = text.trim().trim_start_matches("W/").trim_matches('"');
    named
        .parse()
        .map_err(|_| Error::invalid(format!("{text} is no ETag of a row: they look like \"0:41\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_a_table_or_a_row() {
        let row = |topic: &str, key: &[u8]| Ok(Path::Row(topic.into(), key.to_vec()));
        assert_eq!(Path::read("/kv/users/ana"), row("users", b"ana"));
        assert_eq!(
            Path::read("/kv/lines/7/a%2Fb/%C3%A9%ff"),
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
        assert_eq!(Path::read("/kv/users/a+b"), row("users", b"a+b"));
        assert_eq!(Path::read("/kv/users/"), Ok(Path::Table("users".into())));
        assert_eq!(
            (Path::read("/kv"), Path::read("/kv/")),
            (Ok(Path::Tables), Ok(Path::Tables))
        );
        for path in ["/", "/metrics", "/kvs/users", "*"] {
            assert_eq!(Path::read(path), Ok(Path::Elsewhere), "{path}");
        }
        assert!(Path::read("/kv/%ff").is_err());
    }

    #[test]
    fn words_are_decoded() {
        let words = query(Some("where=city+%3D+'Oslo'&scan&&prefix=%ff")).unwrap();
        let words: Vec<_> = words.iter().map(|(name, value)| (name.as_str(), &value[..])).collect();
        assert_eq!(
            words,
            [("where", &b"city = 'Oslo'"[..]), ("scan", b""), ("prefix", b"\xff")]
        );
        assert!(query(Some("%ff=1")).is_err() && text(vec![0xFF]).is_err());
    }

    #[test]
    fn tags_are_found_in_lists() {
        let tag = HeaderValue::from_static("\"0:41\"");
        let names = |value: &'static str| {
            let headers = HeaderMap::from_iter([(header::IF_NONE_MATCH, HeaderValue::from_static(value))]);
            super::names(&headers, header::IF_NONE_MATCH, &tag)
        };
        for value in ["\"0:41\"", "W/\"0:41\"", "\"0:1\", \"0:41\"", "*"] {
            assert_eq!(names(value), Some(true), "{value}");
        }
        assert_eq!(names("\"0:4\""), Some(false));
        assert_eq!(super::names(&HeaderMap::new(), header::IF_MATCH, &tag), None);
    }

    #[test]
    fn conditions_are_read_from_headers() {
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
