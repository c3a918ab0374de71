//! Runs queries over the topics that the caller may see.

use std::sync::Arc;
use std::time::Duration;

use node::Node;
use sql::{Engine, Fault, Limits, SpillSpace};
use table_api::ApiError;
use tables::Tables;
use weir_config::GatewaysConfig;
use weir_network::authentication::Caller;
use weir_network::connection::Control;
use weir_network::connection::handover::HandedOver;
use weir_network::internal_client::InternalClient;
use weir_registry::Registry;

use super::source::{CallerCatalog, Catalog};
use crate::TableAuthorizer;
use crate::service::TableService;

/// Queries never spill into the last gibibyte of the disk.
const SPILL_RESERVE_BYTES: u64 = 1 << 30;

/// The SQL engine, and the catalog that it queries.
pub struct Sql {
    engine: Engine,
    topics: Catalog,
}

impl Sql {
    /// Creates an engine over `tables` and all topics of the cluster. It starts lazily, on the first query.
    pub fn new(
        config: &GatewaysConfig,
        tables: Arc<Tables>,
        authorizer: Arc<TableAuthorizer>,
        client: Arc<InternalClient>,
        registry: Arc<Registry>,
    ) -> Self {
        let engine = Engine::new(Limits {
            queries: config.sql_max_queries,
            memory_bytes: config.sql_memory_bytes,
            time: Duration::from_millis(config.sql_timeout_ms),
        });
        let topics = Catalog {
            service: Arc::new(TableService::new(tables, authorizer, false, client.clone()).without_query_limits()),
            client,
            registry,
        };
        Sql { engine, topics }
    }

    /// Lets queries spill up to `max_bytes` to the node's data directory.
    pub fn with_spilling(mut self, node: &Node, max_bytes: u64) -> Self {
        if max_bytes > 0 {
            let space = SpillSpace::new(
                node.disk().clone(),
                node.data_dir().to_owned(),
                max_bytes,
                SPILL_RESERVE_BYTES,
            );
            self.engine = self.engine.with_spill_space(space);
        }
        self
    }

    /// Runs one query and returns its result as JSON. Stops early after the rows exceed `enough_bytes`.
    pub(crate) async fn query_json(
        &self,
        caller: Caller,
        query: &str,
        enough_bytes: usize,
    ) -> Result<Vec<u8>, ApiError> {
        let source = CallerCatalog::new(self.topics.clone(), caller, None);
        let result = self.engine.json_prefix(Arc::new(source), query, enough_bytes).await;
        result.map_err(|error| {
            let (status, code) = match error.fault {
                Fault::NoTopic => (404, "not_found"),
                Fault::Unauthenticated => (401, "unauthorized"),
                Fault::Denied => (403, "forbidden"),
                Fault::TooLarge => (413, "too_large"),
                Fault::Memory => (507, "full"),
                Fault::Late => (504, "timeout"),
                Fault::Unavailable | Fault::Changed => (503, "unavailable"),
                Fault::Internal => (500, "internal"),
                _ => (400, "invalid"),
            };
            ApiError::new(status, code, error.message)
        })
    }

    /// Serves an authenticated PostgreSQL connection. `settings` are its startup parameters.
    pub(crate) async fn serve_postgres(
        &self,
        stream: HandedOver,
        caller: Caller,
        settings: &[(String, String)],
        control: Arc<Control>,
    ) {
        let source = CallerCatalog::new(
            self.topics.clone(),
            caller,
            Some((stream.byte_throttle.clone(), control)),
        );
        let idle = stream.limits.idle_timeout;
        sql::postgres::serve(&self.engine, stream, Arc::new(source), settings, idle).await;
    }

    /// Cancels the running query of the session with this cancel key.
    pub(crate) fn cancel(&self, key: [u8; 8]) {
        sql::postgres::cancel(&self.engine, key);
    }
}
