//! A connection to SQLite, PostgreSQL or MySQL. Every wait for a database is here, and has a timeout.
//!
//! A session that fails is dropped, and the database rolls back its open transaction.
//!
//! Invariant: on PostgreSQL every statement runs in an explicit transaction, and no setting, lock or prepared statement outlives it.
//! A pooler may give each transaction another server connection, and would otherwise do so between a statement's Parse and Bind.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, try_join};
use futures_util::stream::BoxStream;
use sqlx::mysql::MySqlSslMode;
use sqlx::postgres::PgSslMode;
use sqlx::sqlite::{SqliteConnectOptions, SqliteRow};
use sqlx::{AssertSqlSafe, Connection, Executor, Row, TypeInfo, ValueRef};
use sqlx::{MySqlConnection, PgConnection, SqliteConnection};

use crate::address::{Address, ConnectOptions};
use crate::dialect::Dialect;
use crate::tls::Relay;
use crate::value::Cell;
use crate::{Error, Result};

/// Timeouts for connecting or waiting for SQLite's file lock, and for a statement or its next row.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(600);
/// A connection is reopened after this much idle time. The server is set to close it after twice as long, so that a
/// hung writer cannot hold locks.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// Rows that SQLite's thread reads ahead. Each can be as large as an import's record limit.
const SQLITE_READ_AHEAD_ROWS: usize = 8;
const POSTGRES_BEGIN: &str = "BEGIN; SET LOCAL TIME ZONE 'UTC'; SET LOCAL extra_float_digits = 3; \
                              SET LOCAL idle_in_transaction_session_timeout = '120s'";
/// Makes a statement fail if row-level security would hide rows, unless the URL's `options` set `row_security`.
const POSTGRES_ROW_SECURITY_OFF: &str =
    "SELECT set_config(name, 'off', true) FROM pg_settings WHERE name = 'row_security' AND source <> 'client'";
/// Without strict mode, MySQL silently truncates values. A server-wide `sql_select_limit` would truncate an import.
const MYSQL_SESSION_SETUP: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION,NO_AUTO_VALUE_ON_ZERO', \
                             time_zone = '+00:00', autocommit = 1, wait_timeout = 120, foreign_key_checks = 1, unique_checks = 1, \
                             sql_select_limit = 18446744073709551615";

/// Whether a session may write, which includes creating a SQLite file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

/// A connection with its session settings applied.
pub(crate) struct Session {
    pub(crate) dialect: Dialect,
    driver: Driver,
    last_used: Instant,
    pub(crate) in_transaction: bool,
    /// See [`Session::reject_row_security_filtering`].
    needs_all_rows: bool,
}

/// The driver's connection.
enum Driver {
    Sqlite(SqliteConnection),
    Postgres(PgConnection),
    MySql(MySqlConnection),
}

/// Binds `cells` to a statement, for any of the drivers.
macro_rules! bound_query {
    ($sql:expr, $cells:expr) => {
        $cells.iter().fold(
            sqlx::query(AssertSqlSafe($sql)).persistent(false),
            |query, cell| match cell {
                Cell::Null => query.bind(None::<&str>),
                Cell::Int(number) => query.bind(*number),
                Cell::Float(number) => query.bind(*number),
                Cell::Text(text) => query.bind(text.as_str()),
                Cell::Bytes(bytes) => query.bind(bytes.as_slice()),
            },
        )
    };
}

impl Session {
    pub(crate) async fn open(address: &Address, access: Access) -> Result<Self> {
        let mut session = Session {
            dialect: address.dialect(),
            driver: with_timeout(CONNECT_TIMEOUT, Driver::connect(address, access)).await??,
            last_used: Instant::now(),
            in_transaction: false,
            needs_all_rows: access == Access::Read,
        };
        if session.dialect == Dialect::MySql {
            session.run(MYSQL_SESSION_SETUP).await?;
        }
        Ok(session)
    }

    /// Reconnects if the server may have closed the idle connection. Must not be called in a transaction.
    pub(crate) async fn reconnect_if_idle(&mut self, address: &Address, access: Access) -> Result<()> {
        if self.last_used.elapsed() >= MAX_IDLE {
            *self = Session::open(address, access).await?;
        }
        Ok(())
    }

    /// Starting with the next transaction, statements fail if row-level security would filter their rows.
    pub(crate) fn reject_row_security_filtering(&mut self) {
        self.needs_all_rows = true;
    }

    /// Starts a transaction. On SQLite it takes the write lock.
    pub(crate) async fn begin(&mut self) -> Result<()> {
        assert!(!self.in_transaction, "transactions do not nest");
        self.in_transaction = true;
        match self.dialect {
            Dialect::Sqlite => self.run("BEGIN IMMEDIATE").await,
            Dialect::Postgres if self.needs_all_rows => {
                self.run(&format!("{POSTGRES_BEGIN}; {POSTGRES_ROW_SECURITY_OFF}"))
                    .await
            }
            Dialect::Postgres => self.run(POSTGRES_BEGIN).await,
            Dialect::MySql => self.run("BEGIN").await,
        }
    }

    pub(crate) async fn commit(&mut self) -> Result<()> {
        assert!(self.in_transaction, "no transaction to commit");
        self.in_transaction = false;
        self.run("COMMIT").await
    }

    /// Runs statements without parameters. Outside a transaction, the session remains usable if the database rejects them.
    pub(crate) async fn execute_batch(&mut self, sql: &str) -> Result<()> {
        let is_implicit = self.begin_implicit().await?;
        let done = self.run(sql).await;
        if is_implicit && matches!(done, Err(Error::Wrong(_))) {
            self.in_transaction = false;
            self.run("ROLLBACK").await?;
        }
        done?;
        self.commit_implicit(is_implicit).await
    }

    /// Runs a statement and returns the number of matched rows.
    pub(crate) async fn execute(&mut self, sql: &str, cells: &[Cell]) -> Result<u64> {
        let is_implicit = self.begin_implicit().await?;
        let changed = with_timeout(STATEMENT_TIMEOUT, self.driver.execute(sql, cells)).await??;
        self.commit_implicit(is_implicit).await.map(|()| changed)
    }

    /// Streams a query's rows to `visit`. On PostgreSQL and MySQL, every column must be text unless `are_bytes` marks
    /// it as binary.
    pub(crate) async fn for_each_row(
        &mut self,
        sql: &str,
        cells: &[Cell],
        are_bytes: &[bool],
        visit: &mut dyn FnMut(Vec<Cell>) -> Result<()>,
    ) -> Result<()> {
        let is_implicit = self.begin_implicit().await?;
        let mut rows = self.driver.rows(sql, cells, are_bytes);
        while let Some(row) = with_timeout(STATEMENT_TIMEOUT, rows.next()).await? {
            visit(row?)?;
        }
        drop(rows);
        self.commit_implicit(is_implicit).await
    }

    /// Collects all rows in memory. For small results.
    pub(crate) async fn query(&mut self, sql: &str, cells: &[Cell]) -> Result<Vec<Vec<Cell>>> {
        let mut rows = Vec::new();
        let mut visit = |row| {
            rows.push(row);
            Ok(())
        };
        self.for_each_row(sql, cells, &[], &mut visit).await?;
        Ok(rows)
    }

    /// Call before each statement. Returns true if it started a single-statement transaction.
    async fn begin_implicit(&mut self) -> Result<bool> {
        self.last_used = Instant::now();
        let is_implicit = self.dialect == Dialect::Postgres && !self.in_transaction;
        if is_implicit {
            self.begin().await?;
        }
        Ok(is_implicit)
    }

    async fn commit_implicit(&mut self, is_implicit: bool) -> Result<()> {
        if is_implicit { self.commit().await } else { Ok(()) }
    }

    async fn run(&mut self, sql: &str) -> Result<()> {
        self.last_used = Instant::now();
        Ok(with_timeout(STATEMENT_TIMEOUT, self.driver.execute_batch(sql)).await??)
    }
}

/// Futures and streams are boxed, so that the drivers' generic code is instantiated only here.
impl Driver {
    fn connect(address: &Address, access: Access) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let Some(server) = &address.verification else {
                return Ok(Driver::open(&address.connect_options, access).await?);
            };
            let relay = Relay::listen(server, address.dialect())?;
            let connect_options = match address.connect_options.clone() {
                ConnectOptions::Postgres(it) => {
                    ConnectOptions::Postgres(Box::new(it.socket(relay.socket()).ssl_mode(PgSslMode::Require)))
                }
                ConnectOptions::MySql(it) => {
                    ConnectOptions::MySql(Box::new(it.socket(relay.socket()).ssl_mode(MySqlSslMode::Required)))
                }
                file @ ConnectOptions::Sqlite(_) => file,
            };
            let driver = async { Ok(Driver::open(&connect_options, access).await?) };
            Ok(try_join(driver, relay.connect()).await?.0)
        })
    }

    fn open(connect_options: &ConnectOptions, access: Access) -> BoxFuture<'_, sqlx::Result<Self>> {
        Box::pin(async move {
            Ok(match connect_options {
                ConnectOptions::Sqlite(path) => {
                    let options = SqliteConnectOptions::new()
                        .filename(path)
                        .read_only(access == Access::Read)
                        .create_if_missing(access == Access::Write)
                        .row_buffer_size(SQLITE_READ_AHEAD_ROWS)
                        .busy_timeout(CONNECT_TIMEOUT);
                    Driver::Sqlite(SqliteConnection::connect_with(&options).await?)
                }
                ConnectOptions::Postgres(options) => Driver::Postgres(PgConnection::connect_with(options).await?),
                ConnectOptions::MySql(options) => Driver::MySql(MySqlConnection::connect_with(options).await?),
            })
        })
    }

    fn execute_batch<'w>(&'w mut self, sql: &'w str) -> BoxFuture<'w, sqlx::Result<()>> {
        Box::pin(async move {
            match self {
                Driver::Sqlite(conn) => conn.execute(AssertSqlSafe(sql)).await.map(drop),
                Driver::Postgres(conn) => conn.execute(AssertSqlSafe(sql)).await.map(drop),
                Driver::MySql(conn) => conn.execute(AssertSqlSafe(sql)).await.map(drop),
            }
        })
    }

    fn execute<'w>(&'w mut self, sql: &'w str, cells: &'w [Cell]) -> BoxFuture<'w, sqlx::Result<u64>> {
        Box::pin(async move {
            Ok(match self {
                Driver::Sqlite(conn) => bound_query!(sql, cells).execute(conn).await?.rows_affected(),
                Driver::Postgres(conn) => bound_query!(sql, cells).execute(conn).await?.rows_affected(),
                Driver::MySql(conn) => bound_query!(sql, cells).execute(conn).await?.rows_affected(),
            })
        })
    }

    fn rows<'w>(
        &'w mut self,
        sql: &'w str,
        cells: &'w [Cell],
        are_bytes: &'w [bool],
    ) -> BoxStream<'w, sqlx::Result<Vec<Cell>>> {
        macro_rules! of_server {
            ($wire:expr) => {
                Box::pin(bound_query!(sql, cells).fetch($wire).map(move |row| {
                    let row = row?;
                    let cell = |at| {
                        Ok(cell_from_bytes(
                            row.try_get_unchecked(at)?,
                            are_bytes.get(at) == Some(&true),
                        ))
                    };
                    (0..row.len()).map(cell).collect()
                }))
            };
        }
        match self {
            Driver::Sqlite(wire) => Box::pin(bound_query!(sql, cells).fetch(wire).map(|row| sqlite_cells(&row?))),
            Driver::Postgres(wire) => of_server!(wire),
            Driver::MySql(wire) => of_server!(wire),
        }
    }
}

fn sqlite_cells(row: &SqliteRow) -> sqlx::Result<Vec<Cell>> {
    let one = |at: usize| {
        let value = row.try_get_raw(at)?;
        Ok(match value.type_info().name() {
            _ if value.is_null() => Cell::Null,
            "INTEGER" => Cell::Int(row.try_get_unchecked(at)?),
            "REAL" => Cell::Float(row.try_get_unchecked(at)?),
            name => cell_from_bytes(row.try_get_unchecked(at)?, name == "BLOB"),
        })
    };
    (0..row.len()).map(one).collect()
}

fn cell_from_bytes(bytes: Option<Vec<u8>>, is_bytes: bool) -> Cell {
    match bytes {
        None => Cell::Null,
        Some(bytes) if is_bytes => Cell::Bytes(bytes),
        Some(bytes) => String::from_utf8(bytes).map_or_else(|no_text| Cell::Bytes(no_text.into_bytes()), Cell::Text),
    }
}

async fn with_timeout<T>(timeout: Duration, work: impl Future<Output = T>) -> Result<T> {
    let done = tokio::time::timeout(timeout, work).await;
    done.map_err(|_| Error::Unreachable(format!("no response within {} s", timeout.as_secs())))
}
