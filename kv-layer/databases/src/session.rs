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

/// So long a connection may take, or the wait for another's lock on a file; and a statement, or the next of its rows.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(600);
/// A connection that was not used for so long is not trusted: the servers are told to end it after twice that, so that a writer who
/// hangs does not keep his locks.
const IDLE: Duration = Duration::from_secs(60);
/// Rows that SQLite's thread reads ahead. Each can be as large as an import's record limit.
const SQLITE_ROWS_AHEAD: usize = 8;
const POSTGRES_BEGIN: &str = "BEGIN; SET LOCAL TIME ZONE 'UTC'; SET LOCAL extra_float_digits = 3; \
                              SET LOCAL idle_in_transaction_session_timeout = '120s'";
/// With this a statement fails if a policy would hide rows from it, unless the address's `options` ask for the policies.
const POSTGRES_ALL_ROWS: &str =
    "SELECT set_config(name, 'off', true) FROM pg_settings WHERE name = 'row_security' AND source <> 'client'";
/// Without the strict mode MySQL cuts what does not fit, and a server-wide `sql_select_limit` would cut an import short.
const MYSQL_SESSION: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION,NO_AUTO_VALUE_ON_ZERO', \
                             time_zone = '+00:00', autocommit = 1, wait_timeout = 120, foreign_key_checks = 1, unique_checks = 1, \
                             sql_select_limit = 18446744073709551615";

/// Whether a link may write, and so make a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

/// A connection with its session settings applied.
pub(crate) struct Session {
    pub(crate) dialect: Dialect,
    wire: Driver,
    used: Instant,
    in_transaction: bool,
    /// See [`Session::require_all_rows`].
    needs_all_rows: bool,
}

/// The driver's connection.
enum Driver {
    Sqlite(SqliteConnection),
    Postgres(PgConnection),
    MySql(MySqlConnection),
}

/// A statement with its parameters, for the driver that it is given to.
macro_rules! bound {
    ($sql:expr, $cells:expr) => {
        $cells.iter().fold(
            sqlx::query(AssertSqlSafe($sql)).persistent(false),
            |query, cell| match cell {
                Cell::Null => query.bind(None::<&str>),
                Cell::Whole(number) => query.bind(*number),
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
            wire: within(CONNECT_TIMEOUT, Driver::connect(address, access)).await??,
            used: Instant::now(),
            in_transaction: false,
            needs_all_rows: access == Access::Read,
        };
        if session.dialect == Dialect::MySql {
            session.run(MYSQL_SESSION).await?;
        }
        Ok(session)
    }

    /// Connects anew if the server may have ended this one. Not within a transaction.
    pub(crate) async fn refresh(&mut self, address: &Address, access: Access) -> Result<()> {
        if self.used.elapsed() >= IDLE {
            *self = Session::open(address, access).await?;
        }
        Ok(())
    }

    /// From the next transaction on, makes statements fail that row-level security would restrict to some of the rows.
    pub(crate) fn require_all_rows(&mut self) {
        self.needs_all_rows = true;
    }

    /// Starts a transaction. On SQLite it takes the write lock.
    pub(crate) async fn begin(&mut self) -> Result<()> {
        assert!(!self.in_transaction, "transactions do not nest");
        self.in_transaction = true;
        match self.dialect {
            Dialect::Sqlite => self.run("BEGIN IMMEDIATE").await,
            Dialect::Postgres if self.needs_all_rows => {
                self.run(&format!("{POSTGRES_BEGIN}; {POSTGRES_ALL_ROWS}")).await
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
    pub(crate) async fn command(&mut self, sql: &str) -> Result<()> {
        let is_alone = self.enter().await?;
        let done = self.run(sql).await;
        if is_alone && matches!(done, Err(Error::Wrong(_))) {
            self.in_transaction = false;
            self.run("ROLLBACK").await?;
        }
        done?;
        self.leave(is_alone).await
    }

    /// Runs a statement, and says how many rows it has matched.
    pub(crate) async fn change(&mut self, sql: &str, cells: &[Cell]) -> Result<u64> {
        let is_alone = self.enter().await?;
        let changed = within(STATEMENT_TIMEOUT, self.wire.change(sql, cells)).await??;
        self.leave(is_alone).await.map(|()| changed)
    }

    /// Shows the rows of a query as they come. Of a server all columns have to be text, but those for which `are_bytes` says otherwise.
    pub(crate) async fn each(
        &mut self,
        sql: &str,
        cells: &[Cell],
        are_bytes: &[bool],
        take: &mut dyn FnMut(Vec<Cell>) -> Result<()>,
    ) -> Result<()> {
        let is_alone = self.enter().await?;
        let mut rows = self.wire.rows(sql, cells, are_bytes);
        while let Some(row) = within(STATEMENT_TIMEOUT, rows.next()).await? {
            take(row?)?;
        }
        drop(rows);
        self.leave(is_alone).await
    }

    /// The rows of a small query.
    pub(crate) async fn ask(&mut self, sql: &str, cells: &[Cell]) -> Result<Vec<Vec<Cell>>> {
        let mut rows = Vec::new();
        let mut take = |row| {
            rows.push(row);
            Ok(())
        };
        self.each(sql, cells, &[], &mut take).await?;
        Ok(rows)
    }

    /// Precedes a statement. Returns whether it has started a transaction for that statement alone.
    async fn enter(&mut self) -> Result<bool> {
        self.used = Instant::now();
        let is_alone = self.dialect == Dialect::Postgres && !self.in_transaction;
        if is_alone {
            self.begin().await?;
        }
        Ok(is_alone)
    }

    async fn leave(&mut self, is_alone: bool) -> Result<()> {
        if is_alone { self.commit().await } else { Ok(()) }
    }

    async fn run(&mut self, sql: &str) -> Result<()> {
        self.used = Instant::now();
        Ok(within(STATEMENT_TIMEOUT, self.wire.command(sql)).await??)
    }
}

/// What these give is boxed, so that the drivers' code is made once, here.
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
                        .row_buffer_size(SQLITE_ROWS_AHEAD)
                        .busy_timeout(CONNECT_TIMEOUT);
                    Driver::Sqlite(SqliteConnection::connect_with(&options).await?)
                }
                ConnectOptions::Postgres(options) => Driver::Postgres(PgConnection::connect_with(options).await?),
                ConnectOptions::MySql(options) => Driver::MySql(MySqlConnection::connect_with(options).await?),
            })
        })
    }

    fn command<'w>(&'w mut self, sql: &'w str) -> BoxFuture<'w, sqlx::Result<()>> {
        Box::pin(async move {
            match self {
                Driver::Sqlite(wire) => wire.execute(AssertSqlSafe(sql)).await.map(drop),
                Driver::Postgres(wire) => wire.execute(AssertSqlSafe(sql)).await.map(drop),
                Driver::MySql(wire) => wire.execute(AssertSqlSafe(sql)).await.map(drop),
            }
        })
    }

    fn change<'w>(&'w mut self, sql: &'w str, cells: &'w [Cell]) -> BoxFuture<'w, sqlx::Result<u64>> {
        Box::pin(async move {
            Ok(match self {
                Driver::Sqlite(wire) => bound!(sql, cells).execute(wire).await?.rows_affected(),
                Driver::Postgres(wire) => bound!(sql, cells).execute(wire).await?.rows_affected(),
                Driver::MySql(wire) => bound!(sql, cells).execute(wire).await?.rows_affected(),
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
                Box::pin(bound!(sql, cells).fetch($wire).map(move |row| {
                    let row = row?;
                    let cell = |at| Ok(cell(row.try_get_unchecked(at)?, are_bytes.get(at) == Some(&true)));
                    (0..row.len()).map(cell).collect()
                }))
            };
        }
        match self {
            Driver::Sqlite(wire) => Box::pin(bound!(sql, cells).fetch(wire).map(|row| of_sqlite(&row?))),
            Driver::Postgres(wire) => of_server!(wire),
            Driver::MySql(wire) => of_server!(wire),
        }
    }
}

fn of_sqlite(row: &SqliteRow) -> sqlx::Result<Vec<Cell>> {
    let one = |at: usize| {
        let value = row.try_get_raw(at)?;
        Ok(match value.type_info().name() {
            _ if value.is_null() => Cell::Null,
            "INTEGER" => Cell::Whole(row.try_get_unchecked(at)?),
            "REAL" => Cell::Float(row.try_get_unchecked(at)?),
            name => cell(row.try_get_unchecked(at)?, name == "BLOB"),
        })
    };
    (0..row.len()).map(one).collect()
}

fn cell(bytes: Option<Vec<u8>>, is_bytes: bool) -> Cell {
    match bytes {
        None => Cell::Null,
        Some(bytes) if is_bytes => Cell::Bytes(bytes),
        Some(bytes) => String::from_utf8(bytes).map_or_else(|no_text| Cell::Bytes(no_text.into_bytes()), Cell::Text),
    }
}

async fn within<T>(timeout: Duration, work: impl Future<Output = T>) -> Result<T> {
    let done = tokio::time::timeout(timeout, work).await;
    done.map_err(|_| Error::Away(format!("no response within {} s", timeout.as_secs())))
}
