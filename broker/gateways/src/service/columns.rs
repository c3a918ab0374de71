//! Describes the column types of a table or topic.

use serde_json::Value;
use table_api::ApiError;
use weir_network::authentication::Caller;

use super::{Result, TableService};
use crate::authorizer::Permission;

impl TableService {
    /// Returns a topic's columns and their `origin`. Needs Read, as the columns in SQL's catalogs do.
    pub(crate) async fn describe_columns(&self, caller: &Caller, name: &str) -> Result<Value> {
        self.check_acls_current(caller)?;
        let allowed = self.authorizer.check_table(caller, Permission::Read, name, true);
        allowed.map_err(ApiError::forbidden)?;
        if !self.authorizer.topic_exists(name) {
            self.tables.know_newest().await?;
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
        let (tables, name) = (self.tables.clone(), name.to_owned());
        let derived = tokio::task::spawn_blocking(move || tables.registry_columns(&name)).await;
        let derived = derived.map_err(|error| ApiError::unavailable(error.to_string()))?;
        Ok(derived.unwrap_or_default().describe("registry"))
    }
}
