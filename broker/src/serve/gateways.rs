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

use super::listen::{self, Bound};

/// What the gateways need. No listener accepts connections yet.
pub(super) struct Doors<'a> {
    pub(super) config: &'a BrokerConfig,
    pub(super) context: &'a Arc<Context>,
    pub(super) server: &'a Arc<Server<Api>>,
    pub(super) tables: &'a Arc<Tables>,
    pub(super) rights: &'a Arc<TableAuthorizer>,
    pub(super) listeners: &'a [Bound],
    /// Where the admin listener is.
    pub(super) admin: SocketAddr,
}

impl Doors<'_> {
    /// Opens them for clients and for other nodes. Answers the paths that the admin listener gets.
    pub(super) fn open(&self) -> Router {
        let Doors {
            config,
            context,
            server,
            tables,
            rights,
            ..
        } = *self;
        server.set_admin(self.admin);
        let inside = self.inside();
        let registry = Registry::new(context, inside.clone());
        let _ = context.registry.set(registry.clone());
        let _ = context.tables.set(Arc::downgrade(tables));
        tables.set_value_check(registry.clone());
        let admin_paths = self.admin_paths(&registry, &inside);
        let sql = Arc::new(Sql::new(
            &config.doors,
            tables.clone(),
            rights.clone(),
            inside.clone(),
            registry,
        ));
        if config.doors.postgres {
            server.open_postgres(Arc::new(Postgres(sql.clone())));
        }
        if config.doors.http || config.doors.grpc {
            self.open_http(sql, inside);
        }
        if config.doors.redis {
            self.open_redis();
        }
        if let Some(cluster) = &context.cluster {
            let door = server.clone();
            cluster.serve_tables(tables, move |stream, session| door.take(stream, session));
        }
        admin_paths
    }

    /// The broker's way to its own cluster.
    pub(super) fn inside(&self) -> Arc<InternalClient> {
        let door = self.server.clone();
        InternalClient::new(self.config.node_id, self.context.cluster.clone(), move |stream| {
            door.take(stream, None)
        })
    }

    fn admin_paths(&self, registry: &Arc<Registry>, inside: &Arc<InternalClient>) -> Router {
        // They show data to whoever may use a client listener, and this node does not know who that is.
        if self.config.is_controller_only() {
            return Router::new();
        }
        let is_wished = self.config.doors.is_registry_open;
        let is_open = !self.context.access.is_on() && listen::is_registry_open(self.listeners, self.admin, is_wished);
        let console = Console::new(
            self.config,
            self.context.clone(),
            inside.clone(),
            self.guard(),
            self.admin,
        );
        weir_registry::router(registry.clone(), self.guard(), is_open).merge(console.router())
    }

    /// Also gRPC, which shares its table service.
    fn open_http(&self, sql: Arc<Sql>, inside: Arc<InternalClient>) {
        let http = Http::new(
            self.context.node.clone(),
            self.tables.clone(),
            self.guard(),
            self.rights.clone(),
            self.config.topics.auto_create_topics_enable,
            self.admin,
            self.context.cluster.clone(),
            sql,
        );
        let http = Arc::new(http.remembering(inside));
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
            self.rights.clone(),
            self.config.topics.auto_create_topics_enable,
            self.context.cluster.clone(),
        )));
    }

    fn guard(&self) -> Guard {
        listen::guard(self.config, self.listeners)
    }
}
