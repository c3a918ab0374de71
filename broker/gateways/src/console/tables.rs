//! The rows and columns of a table and the state of views, read through the table service.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use model::Values;
use serde_json::{Value, json};
use table_api::{ApiError, Operation as TableOperation, Reply, Request, Search, Table};
use weir_network::authorization::{Operation, ResourceType};

use super::decode::{MAX_DISPLAY_BYTES, render};
use super::error::ConsoleError;
use super::params::Params;
use super::request::ConsoleRequest;
use crate::service::TableService;

/// The query parameters that the console supports. None of them writes or streams.
const ALLOWED_QUERY_PARAMS: [&str; 8] = ["where", "order", "prefix", "after", "scan", "explain", "count", "stats"];
const ROWS_PER_PAGE: usize = 50;

pub(super) async fn query_rows(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let name = params.required_name()?;
    request.authorized_topic(Operation::Read, name).await?;
    let Some(service) = request.console.service.as_ref().filter(|_| request.is_table(name)) else {
        return Err(ConsoleError::invalid(format!(
            "topic '{name}' is not a table: to make it one, run `weir config set cleanup.policy=compact kv.enable=true --topic {name}`. \
             Warning: compaction then deletes all but the latest record of each key"
        )));
    };
    request.check_quota()?;
    let query = build_request(Table::named(name), params).map_err(ApiError::from)?;
    let reply = service.read(&request.caller, &query).await?.into_reply()?;
    request.charge_read(reply.size());
    // The permission may have been revoked during a long query.
    request.authorize(Operation::Read, ResourceType::Topic, name)?;
    let (found, values, next) = match reply {
        Reply::Page(page) => (page.rows, page.values, page.next),
        Reply::Rows(rows, values) => (rows.into_iter().flatten().map(|(row, _)| row).collect(), values, None),
        other => return Ok(serde_json::from_slice(&other.into_json()).unwrap_or_default()),
    };
    let mut rows = Vec::with_capacity(found.len());
    for row in found {
        let value = if values == Values::Json {
            row.value.trim_ascii()
        } else {
            &row.value
        };
        let (key, value) = (
            render(request, &row.key, MAX_DISPLAY_BYTES).await,
            render(request, value, MAX_DISPLAY_BYTES).await,
        );
        let expires = row.expires.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let expires = expires.map(|time| time.as_millis() as u64);
        rows.push(json!({ "key": key, "value": value, "revision": row.revision.to_string(), "expires": expires }));
    }
    Ok(json!({ "rows": rows, "next": next }))
}

/// A lookup if there is a `key`, and otherwise a search.
fn build_request(table: Table, params: &Params) -> model::Result<Request> {
    if let Some(key) = params.text("key") {
        let keys = vec![Bytes::from(key.to_owned())];
        return Ok(Request::Table(table, TableOperation::Get { keys, written: false }));
    }
    let query = ALLOWED_QUERY_PARAMS
        .iter()
        .filter_map(|name| Some((name.to_string(), params.text(name)?.to_owned())));
    let query = query.chain((!params.has("count")).then(|| ("limit".to_owned(), ROWS_PER_PAGE.to_string())));
    table.search(Search::parse(query.collect(), Vec::new())?)
}

/// The columns of a table or topic, and whether it is a view.
pub(super) async fn columns(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let name = params.required_name()?;
    request.authorize(Operation::Read, ResourceType::Topic, name)?;
    let mut described = service(request)?.describe_columns(&request.caller, name).await?;
    described["is_view"] = request.setting(name, tables::VIEW_SETTING).is_some().into();
    Ok(described)
}

pub(super) async fn view(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let name = params.required_name()?;
    request.authorize(Operation::Describe, ResourceType::Topic, name)?;
    Ok(service(request)?.describe_view(&request.caller, name, None).await?)
}

fn service(request: &ConsoleRequest) -> Result<&TableService, ConsoleError> {
    let service = request.console.service.as_ref();
    service.ok_or_else(|| ConsoleError::not_found("this broker has no tables"))
}

/// The views that the caller may describe.
pub(super) async fn views(request: &ConsoleRequest) -> Result<Value, ConsoleError> {
    match &request.console.service {
        Some(service) => Ok(service.list_views(&request.caller, None).await?),
        None => Ok(json!({ "views": [] })),
    }
}
