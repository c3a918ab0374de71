//! Which node of a cluster answers a request: one that has the rows reads them, and the one that leads their partition writes them.
//!
//! A request is passed on once. A node that gets one and is not the right one says so (421) and has done nothing; then the first node looks
//! again who is, until the time is over: a leader is elected within moments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, Request, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::join_all;
use hyper::body::Incoming;
use model::{Error, Result};
use serde_json::value::RawValue;
use tables::{ServedAt, Tables};
use weir_network::connection::budget::Held;

use super::answer::Refusal;
use super::each::Touched;
use super::memory::Client;
use super::others::{Failure, PASSED_ON};
use super::request::{Path, query};
use super::{Inner, TIME_ALLOWED, answer, each, in_time, parsed, transaction};

/// Before it is looked again who has the rows.
const PAUSE: Duration = Duration::from_millis(25);
/// Between two checks whether the node that a request was forwarded to has been replaced.
const REPLACEMENT_POLL: Duration = Duration::from_millis(200);
/// How long a read waits for a node that has its partitions.
const NO_REPLICA_WAIT: Duration = Duration::from_secs(3);
/// The most bytes of the answers to the parts of a request.
const MAX_ANSWERED: usize = 64 << 20;

/// What a request needs.
#[derive(Debug, PartialEq, Eq)]
enum Route {
    /// No rows.
    Any,
    /// To read the rows of these keys, or any rows of this topic.
    Read(String, Option<Vec<Bytes>>),
    /// To read the statistics of all partitions.
    Stats(String),
    /// To know how its indexes stand.
    Whole(String),
    /// To write rows of these keys, each for itself.
    Written(String, Vec<Bytes>),
    /// To read and write these together. A search has no key.
    Together(Vec<(String, Option<Bytes>)>),
}

/// A request that was read whole, so that it can be sent again.
#[derive(Clone)]
pub(super) struct Whole {
    pub(super) head: Parts,
    pub(super) body: Bytes,
}

impl Whole {
    /// Reads the body, which is counted as long as the second part of the answer is there.
    pub(super) async fn read(
        request: Request<Incoming>,
        path: &Path,
        client: &Client,
        tables: &Tables,
    ) -> Result<(Self, Option<Held>), Refusal> {
        let most = match (path, request.method()) {
            (_, &Method::POST) => each::MAX_BYTES.max(transaction::MAX_BYTES),
            (Path::Row(topic, _), &Method::PUT | &Method::PATCH) => tables.most_bytes(topic),
            _ => 0,
        };
        let (head, body) = request.into_parts();
        let (body, held) = match most {
            0 => (Bytes::new(), None),
            _ => client.body(Request::from_parts(head.clone(), body), most).await?,
        };
        Ok((Whole { head, body }, held))
    }

    pub(super) fn request(&self) -> Request<Body> {
        Request::from_parts(self.head.clone(), Body::from(self.body.clone()))
    }

    /// Whether it can be repeated, whatever became of it.
    fn only_reads(&self, route: &Route) -> bool {
        matches!(route, Route::Read(..) | Route::Stats(_))
            || self.head.method == Method::GET
            || self.head.method == Method::HEAD
    }
}

impl Inner {
    pub(super) async fn answer_in_cluster(
        self: Arc<Self>,
        path: Path,
        whole: &Whole,
        client: Client,
    ) -> Result<Response, Refusal> {
        // Who does it says what is wrong.
        let route = Route::of(path, whole).await.unwrap_or(Route::Any);
        if let Route::Written(topic, keys) = &route {
            let written_at = |key: &Bytes| self.tables.written_at(topic, key).unwrap_or(ServedAt::Here);
            let places: Vec<_> = keys.iter().map(written_at).collect();
            if places.windows(2).any(|pair| pair[0] != pair[1]) {
                return self.in_parts(whole, (topic, keys), &places, &client).await;
            }
        }
        if let Route::Read(topic, Some(keys)) = &route
            && keys.len() > 1
            && !whole.head.headers.contains_key(&PASSED_ON)
            && self.tables.keys_read_at(topic, keys) == ServedAt::Nowhere
        {
            return self.get_in_parts(whole, (topic, keys), &client).await;
        }
        self.find_who_answers(whole, &route, &client).await
    }

    async fn find_who_answers(
        self: &Arc<Self>,
        whole: &Whole,
        route: &Route,
        client: &Client,
    ) -> Result<Response, Refusal> {
        let (begun, is_passed_on) = (Instant::now(), whole.head.headers.contains_key(&PASSED_ON));
        let others = self.others.as_ref().expect("there are others in a cluster");
        let mut had_node = begun;
        loop {
            let at = route.served(&self.tables)?;
            let problem = match at {
                ServedAt::Here => match self.clone().dispatch(whole.request(), client.clone()).await {
                    Err(refusal) if refusal.is_elsewhere() && !is_passed_on => refusal.reason(),
                    answer => return answer,
                },
                _ if is_passed_on => {
                    let reason = "the rows are another node's by now, and nothing was done";
                    return Err(Error::Elsewhere(reason.to_owned()).into());
                }
                ServedAt::Nowhere => route.no_node(&self.tables),
                ServedAt::Node(node) => {
                    let left = TIME_ALLOWED.saturating_sub(begun.elapsed());
                    let answered = tokio::select! {
                        biased;
                        answered = others.ask(node, whole, left) => answered,
                        failure = self.until_replaced(node, route) => Err(failure),
                    };
                    match answered {
                        Ok(answer) if answer.status() == StatusCode::MISDIRECTED_REQUEST => route.no_node(&self.tables),
                        Ok(answer) => return Ok(answer),
                        Err(failure) if !failure.was_sent || whole.only_reads(route) => failure.reason,
                        Err(failure) => {
                            let reason = format!(
                                "{}: the write may have been done: look before you repeat it, unless it has an Idempotency-Key",
                                failure.reason
                            );
                            return Err(Error::Unavailable(reason).into());
                        }
                    }
                }
            };
            // A write waits for an election. A read needs no more than a replica.
            if at != ServedAt::Nowhere || !whole.only_reads(route) {
                had_node = Instant::now();
            }
            if begun.elapsed() + PAUSE > TIME_ALLOWED || had_node.elapsed() > NO_REPLICA_WAIT {
                return Err(Error::Unavailable(problem).into());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Waits until a node is silent and another serves in its place. A frozen node keeps its connections open, so a forwarded
    /// request would otherwise wait for its whole timeout.
    async fn until_replaced(&self, node: i32, route: &Route) -> Failure {
        loop {
            tokio::time::sleep(REPLACEMENT_POLL).await;
            let serves_still = || route.served(&self.tables).is_ok_and(|at| at == ServedAt::Node(node));
            if !self.node.is_known_to_run(node) && !serves_still() {
                return Failure {
                    was_sent: true,
                    reason: format!("node {node} has stopped responding"),
                };
            }
        }
    }

    /// Rows that are written each for itself, by several nodes: each gets its own, and the results come back in their order.
    async fn in_parts(
        self: &Arc<Self>,
        whole: &Whole,
        (topic, keys): (&str, &[Bytes]),
        places: &[ServedAt],
        client: &Client,
    ) -> Result<Response, Refusal> {
        let asked = Asked::read(&whole.body, "writes")?;
        let mut parts: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (row, place) in places.iter().enumerate() {
            parts.entry(*place).or_default().push(row);
        }
        let answers = parts.into_values().map(|rows| {
            let part = Whole {
                head: whole.head.clone(),
                body: asked.with_rows(&rows),
            };
            let keys = rows.iter().map(|row| keys[*row].clone()).collect();
            let route = Route::Written(topic.to_owned(), keys);
            async move {
                let answered = self.find_who_answers(&part, &route, client).await;
                let answered = answered.unwrap_or_else(Refusal::into_response);
                let text = axum::body::to_bytes(answered.into_body(), MAX_ANSWERED).await;
                (rows, text.unwrap_or_default())
            }
        });
        let mut results = vec![String::new(); places.len()];
        for (rows, text) in join_all(answers).await {
            let each = results_of(&text, rows.len());
            rows.into_iter()
                .zip(each)
                .for_each(|(row, result)| results[row] = result);
        }
        let text = format!("{{\"results\":[{}]}}\n", results.join(","));
        Ok(answer::json_text(text.into()))
    }

    /// Reads keys that no single node has: each node gets its own. If one of them fails, the request fails.
    async fn get_in_parts(
        self: &Arc<Self>,
        whole: &Whole,
        (topic, keys): (&str, &[Bytes]),
        client: &Client,
    ) -> Result<Response, Refusal> {
        let asked = Asked::read(&whole.body, "get")?;
        let mut parts: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (row, key) in keys.iter().enumerate() {
            let at = self.tables.keys_read_at(topic, std::slice::from_ref(key));
            parts.entry(at).or_default().push(row);
        }
        let mut found: Vec<Option<Box<RawValue>>> = vec![None; keys.len()];
        // One after the other: an answer holds room in the client's budget until it is read.
        for rows in parts.into_values() {
            let part = Whole {
                head: whole.head.clone(),
                body: asked.with_rows(&rows),
            };
            let keys = rows.iter().map(|row| keys[*row].clone()).collect();
            let route = Route::Read(topic.to_owned(), Some(keys));
            let answered = self.find_who_answers(&part, &route, client).await?;
            if !answered.status().is_success() {
                return Ok(answered);
            }
            let broken = |error: String| Error::Unavailable(format!("a node's answer broke off: {error}: try again"));
            let text = axum::body::to_bytes(answered.into_body(), MAX_ANSWERED).await;
            let page = serde_json::from_slice::<Page>(&text.map_err(|error| broken(error.to_string()))?);
            let page = page.map_err(|error| broken(error.to_string()))?;
            rows.into_iter()
                .zip(page.rows)
                .for_each(|(row, it)| found[row] = Some(it));
        }
        let room = in_time(async { Ok(client.room().await) }).await?;
        Ok(answer::json_text(room.body(first_page(&found).into())))
    }
}

/// The answer to a multi-get. It may end before the last key, and the client then asks for the rest.
#[derive(serde::Deserialize)]
struct Page {
    rows: Vec<Box<RawValue>>,
}

/// The rows up to the first key that a truncated part has not answered: `null` there would say that the row does not exist.
fn first_page(found: &[Option<Box<RawValue>>]) -> String {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for row in found.iter().map_while(Option::as_ref) {
        if bytes >= each::PAGE_BYTES {
            break;
        }
        bytes += row.get().len();
        rows.push(row.get());
    }
    format!("{{\"rows\":[{}]}}\n", rows.join(","))
}

impl Route {
    async fn of(path: Path, whole: &Whole) -> Result<Self, Refusal> {
        let (method, body) = (&whole.head.method, whole.body.clone());
        let is_read = matches!(*method, Method::GET | Method::HEAD);
        Ok(match path {
            Path::Tables if *method == Method::POST => {
                let asked = parsed(body, transaction::Asked::read).await?;
                let rows = asked.rows();
                Route::Together(
                    rows.map(|(topic, key)| (topic.to_owned(), key.map(Bytes::copy_from_slice)))
                        .collect(),
                )
            }
            Path::Table(topic) if *method == Method::POST => match parsed(body, each::Asked::read).await?.touches() {
                Touched::Keys(keys) => Route::Read(topic, Some(keys)),
                Touched::Read => Route::Read(topic, None),
                Touched::Stats => Route::Stats(topic),
                Touched::Written(keys) => Route::Written(topic, keys),
                Touched::Whole => Route::Whole(topic),
                Touched::Nothing => Route::Any,
            },
            Path::Table(topic) => match query(whole.head.uri.query())?.iter().any(|(name, _)| name == "stats") {
                true => Route::Stats(topic),
                false => Route::Read(topic, None),
            },
            Path::Row(topic, key) if is_read => Route::Read(topic, Some(vec![key.into()])),
            Path::Row(topic, key) => Route::Written(topic, vec![key.into()]),
            Path::Tables | Path::Cluster | Path::Elsewhere => Route::Any,
        })
    }

    /// Who can answer it now.
    fn served(&self, tables: &Tables) -> Result<ServedAt> {
        match self {
            Route::Any => Ok(ServedAt::Here),
            Route::Read(topic, Some(keys)) => Ok(tables.keys_read_at(topic, keys)),
            Route::Read(topic, None) => Ok(tables.read_at(topic)),
            Route::Stats(topic) => Ok(tables.stats_at(topic)),
            Route::Whole(topic) => Ok(tables.led_at_first(topic)),
            Route::Written(topic, keys) => match keys.first() {
                Some(key) => Ok(tables.written_at(topic, key).unwrap_or(ServedAt::Here)),
                None => Ok(ServedAt::Here),
            },
            Route::Together(rows) => {
                let at =
                    tables.written_together_at(rows.iter().map(|(topic, key)| (topic.as_str(), key.as_deref())))?;
                // Of rows that lie apart any node asks the leaders.
                Ok(at.unwrap_or(ServedAt::Here))
            }
        }
    }

    /// Why nobody answers.
    fn no_node(&self, tables: &Tables) -> String {
        match self {
            Route::Read(topic, keys) => tables.why_unreadable(topic, keys.as_deref()),
            Route::Stats(topic) => tables.why_unreadable(topic, None),
            _ => "no node leads the partition of these rows for now: a majority of its replicas has to run".to_owned(),
        }
    }
}

/// A request with a list of rows, each of which is read or written for itself.
struct Asked {
    /// What else is said.
    fields: BTreeMap<String, Box<RawValue>>,
    /// The name of the list.
    list: &'static str,
    rows: Vec<Box<RawValue>>,
}

impl Asked {
    fn read(body: &[u8], list: &'static str) -> Result<Self> {
        let unreadable = |error: serde_json::Error| Error::invalid(error.to_string());
        let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(body).map_err(unreadable)?;
        let rows = fields
            .remove(list)
            .ok_or_else(|| Error::invalid(format!("no {list}")))?;
        let rows = serde_json::from_str(rows.get()).map_err(unreadable)?;
        Ok(Asked { fields, list, rows })
    }

    /// The same request with these rows alone.
    fn with_rows(&self, rows: &[usize]) -> Bytes {
        let rows: Vec<_> = rows.iter().map(|row| self.rows[*row].get()).collect();
        let mut text = format!("{{\"{}\":[{}]", self.list, rows.join(","));
        for (name, value) in &self.fields {
            text.push_str(&format!(",{}:{}", serde_json::Value::from(name.as_str()), value.get()));
        }
        text.push('}');
        text.into()
    }
}

/// The results in an answer, one for each row: where it has none, what it says was the fate of all.
fn results_of(text: &[u8], count: usize) -> Vec<String> {
    #[derive(serde::Deserialize)]
    struct Results {
        results: Vec<Box<RawValue>>,
    }
    match serde_json::from_slice::<Results>(text) {
        Ok(Results { results }) if results.len() == count => results.iter().map(|it| it.get().to_owned()).collect(),
        _ => {
            let told = str::from_utf8(text)
                .ok()
                .map(str::trim)
                .filter(|text| text.starts_with('{'));
            let broken = || {
                let reason = "a node has not answered: the write may have been done: look before you repeat it, unless it has an Idempotency-Key";
                serde_json::Value::Object(Error::Unavailable(reason.to_owned()).to_json()).to_string()
            };
            vec![told.map_or_else(broken, str::to_owned); count]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_taken_apart_by_its_rows() {
        let body =
            br#"{"values":"json","writes":[{"key":"a","put":{"n": 1}},{"key":"b","delete":true},{"key":"c","add":1}]}"#;
        let asked = Asked::read(body, "writes").unwrap();
        let part = asked.with_rows(&[2, 0]);
        let part: serde_json::Value = serde_json::from_slice(&part).unwrap();
        let expected =
            serde_json::json!({"values": "json", "writes": [{"key": "c", "add": 1}, {"key": "a", "put": {"n": 1}}]});
        assert_eq!(part, expected);
        let read = each::Asked::read(&asked.with_rows(&[1])).unwrap();
        assert_eq!(read.touches(), Touched::Written(vec![Bytes::from_static(b"b")]));
    }

    #[test]
    fn a_merged_page_ends_before_the_first_unanswered_key() {
        let page: Page = serde_json::from_str(r#"{"rows":[{"key":"a"},null,{"key":"d"}]}"#).unwrap();
        let mut found: Vec<_> = page.rows.into_iter().map(Some).collect();
        found.insert(2, None);
        assert_eq!(first_page(&found), "{\"rows\":[{\"key\":\"a\"},null]}\n");
    }

    #[test]
    fn each_row_gets_its_result_or_what_was_said_of_all() {
        let results = br#"{"results":[{"revision":"0:1"},{"error":"exists"}]}"#;
        assert_eq!(
            results_of(results, 2),
            [r#"{"revision":"0:1"}"#, r#"{"error":"exists"}"#]
        );
        assert_eq!(results_of(b"{\"error\":\"full\"}\n", 2), [r#"{"error":"full"}"#; 2]);
        assert!(results_of(b"", 1)[0].contains("may have been done"));
    }
}
