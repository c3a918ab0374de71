//! The stand-in for a broker that was built without the SQL engine.

use std::sync::Arc;

use node::Node;
use table_api::ApiError;
use tables::Tables;
use weir_config::GatewaysConfig;
use weir_network::authentication::Caller;
use weir_network::connection::Control;
use weir_network::connection::handover::HandedOver;
use weir_network::internal_client::InternalClient;
use weir_registry::Registry;

use crate::{TableAuthorizer, postgres};

const NOT_BUILT: &str = "this broker was built without SQL: run Weir's Debian package or image, or build it with \
                         `cargo build --release -p weir-broker --features sql`";

/// Rejects every query, with instructions for getting a build that has SQL.
pub struct Sql;

impl Sql {
    /// Takes the same arguments as the real engine, and ignores them.
    pub fn new(
        _: &GatewaysConfig,
        _: Arc<Tables>,
        _: Arc<TableAuthorizer>,
        _: Arc<InternalClient>,
        _: Arc<Registry>,
    ) -> Self {
        Sql
    }

    pub fn with_spilling(self, _: &Node, _: u64) -> Self {
        self
    }

    pub(crate) async fn query_json(&self, _: Caller, _: &str, _: usize) -> Result<Vec<u8>, ApiError> {
        Err(ApiError::new(501, "not_built", NOT_BUILT))
    }

    pub(crate) async fn serve_postgres(
        &self,
        mut stream: HandedOver,
        _: Caller,
        _: &[(String, String)],
        _: Arc<Control>,
    ) {
        let _ = postgres::send_fatal(&mut stream, "0A000", NOT_BUILT).await;
    }

    pub(crate) fn cancel(&self, _: [u8; 8]) {}
}
