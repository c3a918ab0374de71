//! Searches. Rows in an order are asked for page after page, each when the one before is sent: so a stream of any length takes little
//! memory, and rules and quotas are asked on its way.

use bytes::Bytes;
use serde::Deserialize;

use crate::call::{Answer, Call, escaped, path};
use crate::failure::{invalid, too_large};
use crate::frame::Messages;
use crate::json::{self, Object};
use crate::lines::Lines;
use crate::proto::watch_request::Start;
use crate::proto::{FindReply, FindRequest, Query, Row, SummarizeRequest, WatchRequest};
use crate::reply::{Kind, parse};
use crate::row::{self, Told};
use crate::{Result, commit};

/// The most rows that the HTTP door gives at once.
const PAGE_ROWS: u64 = 10_000;
/// The most bytes of a path, with the words of a watch.
const MAX_PATH: usize = 60 << 10;

fn words(query: &Query) -> Result<Object> {
    let args = query.args.iter().map(|arg| json::checked("one of args", arg));
    let words = Object::default()
        .with_text("where", &query.r#where)
        .with_json("arg", &json::list(&args.collect::<Result<Vec<_>>>()?))
        .with_json("prefix", &json::key(&query.prefix))
        .with_text("key", &query.key_fields);
    Ok(words.with_flag("scan", query.scan))
}

fn find(words: Object) -> Object {
    Object::default().with_json("find", &words.end())
}

/// A search that ends in what one word asks for.
pub(crate) fn about(query: &Query, word: &str, kind: Kind) -> Result<Call> {
    let words = words(query)?.with(word, true);
    Ok(Call::post(path(&query.table)?, find(words), kind))
}

pub(crate) fn summary(request: SummarizeRequest) -> Result<Call> {
    let query = request.query.unwrap_or_default();
    let asked = [
        ("group", request.group),
        ("sum", request.sum),
        ("avg", request.avg),
        ("min", request.min),
        ("max", request.max),
    ];
    if asked.iter().all(|(_, fields)| fields.trim().is_empty()) {
        return Err(invalid("name fields in group, sum, avg, min or max: Count only counts"));
    }
    let words = words(&query)?.with_flag("skip_invalid", request.skip_invalid);
    let words = (asked.iter()).fold(words, |words, (name, fields)| words.with_text(name, fields));
    Ok(Call::post(path(&query.table)?, find(words), Kind::Summarize))
}

pub(crate) fn changes(request: WatchRequest) -> Result<Call> {
    let query = request.query.unwrap_or_default();
    let mut words = vec![("where", query.r#where.as_bytes()), ("prefix", &query.prefix[..])];
    words.extend(query.args.iter().map(|arg| ("arg", arg.as_bytes())));
    words.extend((!query.key_fields.is_empty()).then_some(("key", query.key_fields.as_bytes())));
    match &request.start {
        Some(Start::Current(true)) => words.push(("current", &[])),
        Some(Start::After(place)) => words.push(("from", place.as_bytes())),
        Some(Start::Current(false)) | None => {}
    }
    let mut path = path(&query.table)? + "?watch";
    path.extend(words.iter().map(|(name, value)| format!("&{name}={}", escaped(value))));
    if path.len() > MAX_PATH {
        return Err(too_large("the query of a watch is too long: it can have 16 KiB"));
    }
    Ok(Call {
        path,
        body: None,
        answer: Answer::Lines(Lines::of_changes(query.table)),
    })
}

pub(crate) fn rows(request: FindRequest) -> Result<Call> {
    let query = request.query.unwrap_or_default();
    let words = words(&query)?.with_text("order", &request.order);
    let left = (request.limit > 0).then_some(request.limit);
    if !request.any_order {
        let pages = Pages {
            table: query.table,
            words,
            select: request.select,
            after: request.after,
            left,
            for_commit: request.for_commit,
        };
        return pages.call();
    }
    if request.for_commit || !request.order.is_empty() || !request.after.is_empty() {
        return Err(invalid("any_order goes without order, after and for_commit"));
    }
    let words = words.with_text("select", &request.select).with("all", true);
    Ok(Call {
        path: path(&query.table)?,
        body: Some(find(words.with("limit", left)).end().into()),
        answer: Answer::Lines(Lines::of_rows(query.table)),
    })
}

/// How far a search has come.
#[derive(Debug)]
pub(crate) struct Pages {
    table: String,
    words: Object,
    select: String,
    after: String,
    /// Rows that are still wanted, unless all are.
    left: Option<u64>,
    for_commit: bool,
}

#[derive(Deserialize)]
struct Page<'t> {
    #[serde(borrow)]
    rows: Vec<Told<'t>>,
    next: Option<String>,
    #[serde(default)]
    seen: Vec<String>,
}

impl Pages {
    /// Asks for the next page.
    fn call(self) -> Result<Call> {
        let words = (self.words.clone())
            .with_text("after", &self.after)
            .with_text("select", &self.select)
            .with("limit", self.left.unwrap_or(PAGE_ROWS).min(PAGE_ROWS))
            .with_flag("seen", self.for_commit);
        Ok(Call::post(path(&self.table)?, find(words), Kind::Page(Box::new(self))))
    }

    /// The replies for a page, and the call for the one behind it.
    pub(crate) fn read(mut self, text: &str) -> Result<(Messages, Option<Call>)> {
        let Page { rows, next, seen } = parse(text)?;
        let rows = rows.into_iter().map(Told::into_row).collect::<Result<Vec<_>>>()?;
        self.left = self.left.map(|left| left.saturating_sub(rows.len() as u64));
        let search = self.for_commit.then(|| self.search(&rows, next.as_deref(), &seen));
        let mut messages = Messages::default();
        let last = FindReply {
            rows: row::push_all_but_last(rows, &mut messages),
            next: next.clone().unwrap_or_default(),
            search: search.unwrap_or_default(),
        };
        messages.push(&last);
        match next.filter(|_| self.left != Some(0)) {
            Some(after) => Ok((messages, Some(Pages { after, ..self }.call()?))),
            None => Ok((messages, None)),
        }
    }

    /// What a transaction has to say that rests on a page.
    fn search(&self, rows: &[Row], until: Option<&str>, seen: &[String]) -> Bytes {
        let found: Vec<_> = rows.iter().map(|row| &row.revision).collect();
        let words = (self.words.clone())
            .with("topic", &self.table)
            .with_text("after", &self.after)
            .with("until", until)
            .with("seen", seen)
            .with("found", found);
        commit::search(words, &self.table, rows)
    }
}
