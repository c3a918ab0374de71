//! The rows of a table, read through the table service.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use table_api::{ApiError, Reply, Search, Table};
use weir_network::authorization::{Operation, ResourceType};

use super::asked::Asked;
use super::decode::{MAX_SHOWN, show};
use super::refusal::Refusal;
use super::visit::Visit;

/// The query parameters that the console supports. None of them writes or streams.
const PARAMS: [&str; 8] = ["where", "order", "prefix", "after", "scan", "explain", "count", "stats"];
/// The rows of a page.
const ROWS: usize = 50;

pub(super) async fn rows(visit: &Visit, asked: &Asked) -> Result<Value, Refusal> {
    let name = asked.name()?;
    visit.topic(Operation::Read, name).await?;
    let Some(service) = visit.console.service.as_ref().filter(|_| visit.is_table(name)) else {
        return Err(Refusal::invalid(format!(
            "topic '{name}' is not a table: to make it one, run `weir config set cleanup.policy=compact kv.enable=true --topic {name}`. \
             Warning: compaction then deletes all but the latest record of each key"
        )));
    };
    visit.allowance()?;
    let params = PARAMS
        .iter()
        .filter_map(|name| Some((name.to_string(), asked.text(name)?.to_owned())));
    let params = params.chain((!asked.has("count")).then(|| ("limit".to_owned(), ROWS.to_string())));
    let request = Search::parse(params.collect(), Vec::new()).and_then(|search| Table::named(name).search(search));
    let reply = service
        .read(&visit.visitor, &request.map_err(ApiError::from)?)
        .await?
        .into_reply()?;
    visit.has_read(reply.size());
    // The permission may have been revoked during a long query.
    visit.needs(Operation::Read, ResourceType::Topic, name)?;
    let Reply::Page(page) = reply else {
        return Ok(serde_json::from_slice(&reply.into_json()).unwrap_or_default());
    };
    let mut rows = Vec::with_capacity(page.rows.len());
    for row in page.rows {
        let (key, value) = (
            show(visit, &row.key, MAX_SHOWN).await,
            show(visit, &row.value, MAX_SHOWN).await,
        );
        let expires = row.expires.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let expires = expires.map(|time| time.as_millis() as u64);
        rows.push(json!({ "key": key, "value": value, "revision": row.revision.to_string(), "expires": expires }));
    }
    Ok(json!({ "rows": rows, "next": page.next }))
}
