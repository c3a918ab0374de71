//! Decodes queries and watches. An ordered Find is one request per page, each made after the previous page is sent. A stream of any
//! length therefore needs little memory, and ACLs and quotas are checked along the way.

use bytes::Bytes;
use serde_json::json;
use table_api::{MAX_ROWS, Operation, Page, Request, Search, Watch};

use crate::call::parse_table_name;
use crate::failure::{invalid, status, too_large};
use crate::frame::Messages;
use crate::proto::watch_request::Start;
use crate::proto::{FindReply, FindRequest, Query, Row, SummarizeRequest, WatchRequest};
use crate::reply::{self, Lines, Reply, ReplyKind};
use crate::{Answer, Decoded, Result, commit};

/// The maximum size of the URL with which a watch is forwarded.
const MAX_URL_BYTES: usize = 60 << 10;

/// Parses `query` together with the `extra` parameters. Empty parameters are omitted, because in protobuf an empty
/// string means "not set".
fn parse_search(query: &Query, extra: &[(&str, &str)]) -> Result<Search> {
    let common = [
        ("where", &*query.r#where),
        ("key", &query.key_fields),
        ("scan", flag_param(query.scan)),
        ("skip_invalid", flag_param(query.skip_invalid)),
    ];
    let params = common
        .into_iter()
        .chain(extra.iter().copied())
        .filter(|(_, value)| !value.is_empty());
    let params = params.chain(query.args.iter().map(|arg| ("arg", arg.as_str())));
    let params = params.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Search::parse(params.collect(), query.prefix.to_vec()).map_err(status)
}

fn build_search_request(query: &Query, extra: &[(&str, &str)]) -> Result<Request> {
    parse_table_name(&query.table)?
        .search(parse_search(query, extra)?)
        .map_err(status)
}

fn flag_param(is_set: bool) -> &'static str {
    if is_set { "true" } else { "" }
}

pub(crate) fn request_with_flag(query: &Query, name: &str) -> Result<Request> {
    build_search_request(query, &[(name, "true")])
}

pub(crate) fn decode_summarize(summarize: SummarizeRequest) -> Result<Request> {
    let params = [
        ("skip_invalid", flag_param(summarize.skip_invalid)),
        ("group", &summarize.group),
        ("sum", &summarize.sum),
        ("avg", &summarize.avg),
        ("min", &summarize.min),
        ("max", &summarize.max),
    ];
    if params[1..].iter().all(|(_, fields)| fields.trim().is_empty()) {
        return Err(invalid(
            "Summarize needs fields in group, sum, avg, min or max: to count rows, use Count",
        ));
    }
    build_search_request(&summarize.query.unwrap_or_default(), &params)
}

pub(crate) fn decode_watch(watch: WatchRequest) -> Result<Decoded> {
    let query = watch.query.unwrap_or_default();
    let mut params = vec![("where", query.r#where.as_bytes()), ("prefix", &query.prefix[..])];
    params.extend(query.args.iter().map(|arg| ("arg", arg.as_bytes())));
    params.extend((!query.key_fields.is_empty()).then_some(("key", query.key_fields.as_bytes())));
    params.extend(query.skip_invalid.then_some(("skip_invalid", &b""[..])));
    match &watch.start {
        Some(Start::Current(true)) => params.push(("current", &[])),
        Some(Start::After(cursor)) => params.push(("from", cursor.as_bytes())),
        Some(Start::Current(false)) | None => {}
    }
    let escaped = |value: &[u8]| value.len() + 2 * value.iter().filter(|byte| !byte.is_ascii_alphanumeric()).count();
    if params
        .iter()
        .map(|(name, value)| name.len() + 2 + escaped(value))
        .sum::<usize>()
        > MAX_URL_BYTES
    {
        return Err(too_large("the query of a watch is too long: keep it below 16 KiB"));
    }
    let params = params
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_vec()));
    let watch = Watch::parse(params.collect()).map_err(status)?;
    let request = Request::Table(parse_table_name(&query.table)?, Operation::Watch(Box::new(watch)));
    Ok((request, Answer::Lines(Lines { is_watch: true })))
}

pub(crate) fn decode_find(mut find: FindRequest) -> Result<Decoded> {
    let query = find.query.take().unwrap_or_default();
    if !find.any_order {
        let remaining = (find.limit > 0).then_some(find.limit);
        return Pages { query, find, remaining }.next_page_request();
    }
    if find.for_commit || !find.order.is_empty() || !find.after.is_empty() {
        return Err(invalid("any_order cannot be combined with order, after or for_commit"));
    }
    let limit = if find.limit > 0 {
        find.limit.to_string()
    } else {
        String::new()
    };
    let request = build_search_request(&query, &[("select", &find.select), ("all", "true"), ("limit", &limit)])?;
    Ok((request, Answer::Lines(Lines { is_watch: false })))
}

/// The progress of an ordered Find.
#[derive(Debug)]
pub(crate) struct Pages {
    query: Query,
    /// `find.after` is the cursor of the current page.
    find: FindRequest,
    /// Rows left before the limit; `None` without a limit.
    remaining: Option<u64>,
}

impl Pages {
    fn next_page_request(self) -> Result<Decoded> {
        let FindRequest {
            order,
            after,
            select,
            for_commit,
            ..
        } = &self.find;
        let limit = self.remaining.unwrap_or(u64::MAX).min(MAX_ROWS as u64).to_string();
        let params = [
            ("order", &**order),
            ("after", after),
            ("select", select),
            ("limit", &limit),
            ("seen", flag_param(*for_commit)),
        ];
        Ok((
            build_search_request(&self.query, &params)?,
            Answer::Whole(Reply(ReplyKind::Page(Box::new(self)))),
        ))
    }

    /// The messages for a page, and the request for the next one.
    pub(crate) fn encode(mut self, page: Page) -> Result<(Messages, Option<Decoded>)> {
        let rows: Vec<_> = page
            .rows
            .into_iter()
            .map(|row| reply::to_proto_row(row, None, page.values))
            .collect();
        self.remaining = self
            .remaining
            .map(|remaining| remaining.saturating_sub(rows.len() as u64));
        let search = page
            .seen
            .map(|(seen, _)| self.commit_token(&rows, page.next.as_deref(), &seen));
        let mut messages = Messages::default();
        let last = FindReply {
            rows: reply::push_full_messages(rows, &mut messages),
            next: page.next.clone().unwrap_or_default(),
            search: search.transpose()?.unwrap_or_default(),
        };
        messages.push(&last);
        let Some(after) = page.next.filter(|_| self.remaining != Some(0)) else {
            return Ok((messages, None));
        };
        self.find.after = after;
        Ok((messages, Some(self.next_page_request()?)))
    }

    /// The token for a transaction that depends on this page.
    fn commit_token(&self, rows: &[Row], until: Option<&str>, seen: &[String]) -> Result<Bytes> {
        let params =
            parse_search(&self.query, &[("order", &self.find.order), ("after", &self.find.after)])?.json_fields();
        let found: Vec<_> = rows.iter().map(|row| &row.revision).collect();
        let (topic, until, seen, found) = (json!(self.query.table), json!(until), json!(seen), json!(found));
        let predicate = format!("{{{params},\"topic\":{topic},\"until\":{until},\"seen\":{seen},\"found\":{found}}}");
        Ok(commit::search_token(predicate, &self.query.table, rows))
    }
}
