//! Starts the gateways that `weir.doors` enables, the schema registry and the console.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use tables::Tables;
use weir_config::BrokerConfig;
use weir_gateways::TableAuthorizer;
use weir_gateways::console::Console;
use weir_gateways::http::{Guard, Http};
use weir_gateways::postgres::Postgres;
use weir_gateways::redis::Redis;
use weir_gateways::sql::Sql;
use weir_kafka::api::{Api, Context};
use weir_network::internal_client::InternalClient;
use weir_network::server::Server;
use weir_registry::Registry;

use super::listen::{self, BoundListener};

/// Dependencies for starting the gateways, which happens before any listener accepts connections.
pub(super) struct Gateways<'a> {
    pub(super) config: &'a BrokerConfig,
    pub(super) context: &'a Arc<Context>,
    pub(super) server: &'a Arc<Server<Api>>,
    pub(super) tables: &'a Arc<Tables>,
    pub(super) authorizer: &'a Arc<TableAuthorizer>,
    pub(super) listeners: &'a [BoundListener],
    /// The admin listener's address.
    pub(super) admin: SocketAddr,
}

impl Gateways<'_> {
    /// Starts the gateways for clients and other nodes. Returns the admin listener's routes.
    pub(super) fn open(&self) -> Router {
        let Gateways {
            config,
            context,
            server,
            tables,
            authorizer,
            ..
        } = *self;
        server.set_admin(self.admin);
        let client = self.internal_client();
        let registry = Registry::new(context, client.clone());
        let _ = context.registry.set(registry.clone());
        let _ = context.tables.set(Arc::downgrade(tables));
        tables.set_value_check(registry.clone());
        let sql = Sql::new(
            &config.doors,
            tables.clone(),
            authorizer.clone(),
            client.clone(),
            registry.clone(),
        );
        let spill_bytes = config.settings().long("weir.sql.spill.bytes").unsigned_abs();
        let sql = Arc::new(sql.with_spilling(&context.node, spill_bytes));
        let admin_paths = self.admin_routes(&registry, &client, &sql);
        if config.doors.postgres {
            server.open_postgres(Arc::new(Postgres(sql.clone())));
        }
        if config.doors.http || config.doors.grpc {
            self.open_http(sql, client);
        }
        if config.doors.redis {
            self.open_redis();
        }
        if let Some(cluster) = &context.cluster {
            let target = server.clone();
            cluster.serve_tables(tables, move |stream, session| target.take(stream, session));
        }
        admin_paths
    }

    /// Returns a client for the broker's own cluster.
    pub(super) fn internal_client(&self) -> Arc<InternalClient> {
        let target = self.server.clone();
        InternalClient::new(self.config.node_id, self.context.cluster.clone(), move |stream| {
            target.take(stream, None)
        })
    }

    fn admin_routes(&self, registry: &Arc<Registry>, client: &Arc<InternalClient>, sql: &Arc<Sql>) -> Router {
        // Access to these routes depends on the client listeners, which a controller-only node does not know.
        if self.config.is_controller_only() {
            return Router::new();
        }
        let is_opted_in = self.config.doors.is_registry_open;
        let is_open =
            !self.context.access.is_on() && listen::allows_anonymous_registry(self.listeners, self.admin, is_opted_in);
        let console = Console::new(
            self.config,
            self.context.clone(),
            client.clone(),
            self.http_guard(),
            self.admin,
        );
        if self.config.doors.http || self.config.doors.postgres {
            console.enable_sql(sql.clone());
        }
        weir_registry::router(registry.clone(), self.http_guard(), is_open).merge(console.router())
    }

    /// Starts the HTTP and gRPC gateways, which share one table service.
    fn open_http(&self, sql: Arc<Sql>, client: Arc<InternalClient>) {
        let http = Http::new(
            self.context.node.clone(),
            self.tables.clone(),
            self.http_guard(),
            self.authorizer.clone(),
            self.config.topics.auto_create_topics_enable,
            self.admin,
            self.context.cluster.clone(),
            sql,
        );
        let http = Arc::new(http.remembering(client));
        if self.config.doors.grpc {
            self.server.open_grpc(Arc::new(http.grpc()), http.clone());
        }
        if self.config.doors.http {
            self.server.open_http(http);
        }
    }

    fn open_redis(&self) {
        self.server.open_redis(Arc::new(Redis::new(
            self.context.node.clone(),
            self.tables.clone(),
            self.authorizer.clone(),
            self.config.topics.auto_create_topics_enable,
            self.context.cluster.clone(),
        )));
    }

    fn http_guard(&self) -> Guard {
        listen::http_guard(self.config, self.listeners)
    }
}
