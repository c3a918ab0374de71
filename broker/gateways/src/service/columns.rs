//! Describes the column types of a table or topic, and gives queries those of the schema registry.

use std::sync::Arc;

use model::Condition;
use model::columns::Columns;
use serde_json::{Value, json};
use table_api::{ApiError, Operation, Output, Reply, Search};
use tables::Topic;
use weir_network::authentication::Caller;

use super::route::PLANNED_COLUMNS;
use super::{RequestContext, Result, TableService};
use crate::authorizer::Permission;

impl TableService {
    /// Returns a topic's columns and their `origin`. Needs Read, as the columns in SQL's catalogs do.
    pub(crate) async fn describe_columns(&self, caller: &Caller, name: &str) -> Result<Value> {
        self.check_acls_current(caller)?;
        let allowed = self.authorizer.check_table(caller, Permission::Read, name, true);
        allowed.map_err(ApiError::forbidden)?;
        if !self.authorizer.topic_exists(name) {
            self.tables.await_latest_metadata().await?;
        }
        if !self.authorizer.topic_exists(name) {
            return Err(ApiError::new(
                404,
                "not_found",
                format!("topic '{name}' does not exist"),
            ));
        }
        if let Some(declared) = tables::columns_of(&self.authorizer.node.image(), name) {
            return Ok(declared.describe("setting"));
        }
        Ok(self
            .newest_registry_columns(name)
            .await?
            .unwrap_or_default()
            .describe("registry"))
    }

    /// The types by which queries compare. Needs no replica and no leader of the table.
    pub(super) async fn query_columns(&self, mut topic: Topic) -> Result<Reply> {
        if !self.authorizer.topic_exists(topic.name()) {
            return Err(ApiError::no_table(topic.name()));
        }
        self.use_registry_columns(&mut topic, false).await?;
        Ok(Reply::Document(
            json!({ "columns": topic.columns().unwrap_or_default().to_string() }),
        ))
    }

    /// Fixes the registry's types for one request. Reads the registry first if `must_refresh`, or if this node has not recently.
    pub(super) async fn use_registry_columns(&self, topic: &mut Topic, must_refresh: bool) -> Result<()> {
        if topic
            .use_registry_columns()
            .is_none_or(|is_recent| is_recent && !must_refresh)
        {
            return Ok(());
        }
        let newest = self.newest_registry_columns(topic.name()).await?;
        if topic.use_registry_columns() == Some(false) && newest.is_none() {
            return Err(ApiError::unavailable(
                "cannot read the table's column types from the schema registry: try again",
            ));
        }
        Ok(())
    }

    async fn newest_registry_columns(&self, name: &str) -> Result<Option<Arc<Columns>>> {
        let (tables, name) = (self.tables.clone(), name.to_owned());
        let derived = tokio::task::spawn_blocking(move || tables.registry_columns(&name)).await;
        derived.map_err(|error| ApiError::unavailable(error.to_string()))
    }
}

/// SQL applies the registry's types itself, and plans its lookups for stored values.
pub(super) fn needs_registry_columns(context: RequestContext<'_>, operation: &Operation) -> bool {
    match operation {
        Operation::Search(search) => compares_values(search) && !context.headers.contains_key(PLANNED_COLUMNS),
        Operation::Watch(watch) => watch.condition != Condition::All,
        _ => false,
    }
}

pub(super) fn compares_values(search: &Search) -> bool {
    search.find.condition != Condition::All || !search.find.order.is_empty() || search.output == Output::Summary
}
