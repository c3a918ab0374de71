//! The schema registry's subjects and versions. Requests go through the registry's own routes, so their ACLs apply.

use axum::http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::error::ConsoleError;
use super::params::Params;
use super::request::ConsoleRequest;

pub(super) async fn list(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let (mut subjects, is_wanted) = (
        get_from_registry::<Vec<String>>(request, "/subjects").await?,
        params.filter(),
    );
    subjects.retain(|subject| is_wanted(subject));
    params.paginate(&subjects, |name| json!({ "name": name }))
}

/// A subject's version numbers, and one version: the latest unless `version` selects another.
pub(super) async fn get(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let subject = utf8_percent_encode(params.required_name()?, NON_ALPHANUMERIC).to_string();
    let version = params.number::<u32>("version")?;
    let version = version.map_or("latest".to_owned(), |number| number.to_string());
    let versions: Value = get_from_registry(request, &format!("/subjects/{subject}/versions")).await?;
    let selected: Value = get_from_registry(request, &format!("/subjects/{subject}/versions/{version}")).await?;
    Ok(json!({ "versions": versions, "selected": selected }))
}

async fn get_from_registry<T: DeserializeOwned>(request: &ConsoleRequest, path: &str) -> Result<T, ConsoleError> {
    let registry = request.console.context.registry();
    let registry = registry.ok_or_else(|| ConsoleError::not_found("this node does not serve the schema registry"))?;
    let body = registry.get(path, request.caller.clone()).await.map_err(|error| {
        let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_GATEWAY);
        ConsoleError::new(status, error.message)
    })?;
    serde_json::from_str(&body).map_err(|error| ConsoleError::new(StatusCode::BAD_GATEWAY, error.to_string()))
}
