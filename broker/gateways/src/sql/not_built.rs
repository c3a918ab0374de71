//! The stand-in for a broker that was built without the SQL engine.

use std::sync::Arc;

use table_api::ApiError;
use tables::Tables;
use weir_config::DoorsConfig;
use weir_network::authentication::Caller;
use weir_network::connection::Control;
use weir_network::connection::handover::HandedOver;
use weir_network::internal_client::InternalClient;
use weir_registry::Registry;

use crate::{TableAuthorizer, postgres};

const ABSENT: &str = "this broker was built without SQL: run Weir's Debian package or image, or build it with \
                      `cargo build --release -p weir-broker --features sql`";

/// Answers every query with how to get a broker that could.
pub struct Sql;

impl Sql {
    /// It needs nothing of what the engine does.
    pub fn new(
        _: &DoorsConfig,
        _: Arc<Tables>,
        _: Arc<TableAuthorizer>,
        _: Arc<InternalClient>,
        _: Arc<Registry>,
    ) -> Self {
        Sql
    }

    pub(crate) async fn json(&self, _: Caller, _: &str) -> Result<Vec<u8>, ApiError> {
        Err(ApiError::new(501, "not_built", ABSENT))
    }

    pub(crate) async fn converse(&self, mut stream: HandedOver, _: Caller, _: &[(String, String)], _: Arc<Control>) {
        let _ = postgres::refuse(&mut stream, "0A000", ABSENT).await;
    }

    pub(crate) fn cancel(&self, _: [u8; 8]) {}
}
