//! Parses database URLs and table names.
//!
//! Invariant: neither a displayed address nor a parse error contains any part of the password.

use std::fmt;
use std::path::PathBuf;

use sqlx::mysql::MySqlConnectOptions;
use sqlx::postgres::PgConnectOptions;

use crate::dialect::Dialect;
use crate::tls::{Verification, mysql_verification, postgres_verification};
use crate::{Error, Result};

/// Allowed URL query parameters. The drivers ignore unknown ones, which would hide a mistyped TLS option.
const POSTGRES_PARAMS: &str =
    "sslmode sslrootcert sslcert sslkey host port dbname user password options application_name";
const MYSQL_PARAMS: &str = "sslmode ssl-mode sslca ssl-ca sslcert ssl-cert sslkey ssl-key socket";
const URL_FORMS: &str = "postgres://USER@HOST/DATABASE, mysql://USER@HOST/DATABASE or sqlite:FILE";
const ESCAPE_HINT: &str =
    "encode @ / ? # & in a user name or password as %40 %2F %3F %23 %26, or set WEIR_DATABASE_PASSWORD";

/// A parsed database URL.
#[derive(Clone)]
pub struct Address {
    pub(crate) connect_options: ConnectOptions,
    /// Overrides the TLS mode of `connect_options`.
    pub(crate) verification: Option<Verification>,
    redacted: String,
}

/// The driver's connection options.
#[derive(Clone)]
pub(crate) enum ConnectOptions {
    Sqlite(PathBuf),
    Postgres(Box<PgConnectOptions>),
    MySql(Box<MySqlConnectOptions>),
}

/// A table in an external database.
#[derive(Clone)]
pub struct TableAddress {
    pub(crate) address: Address,
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
}

impl Address {
    /// Parses a database URL. Returns `None` if `name` refers to a file instead. `password` is used only if the URL has
    /// none.
    pub fn named(name: &str, password: Option<&str>) -> Result<Option<Self>> {
        if let Some(path) = name.strip_prefix("sqlite:") {
            return Address::parse_sqlite(path.strip_prefix("//").unwrap_or(path)).map(Some);
        }
        let Some((scheme, rest)) = name.split_once(':') else {
            return Ok(None);
        };
        match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix("//")) {
            ("postgres" | "postgresql", Some(rest)) => {
                Address::parse_server(Dialect::Postgres, rest, password).map(Some)
            }
            ("mysql" | "mariadb", Some(rest)) => Address::parse_server(Dialect::MySql, rest, password).map(Some),
            ("s3" | "s3a" | "gs" | "az" | "abfs" | "abfss" | "file", _) => Ok(None),
            ("postgres" | "postgresql" | "mysql" | "mariadb" | "jdbc", _) => {
                Err(invalid_url(&format!("use {URL_FORMS}")))
            }
            (_, Some(rest)) if rest.contains(['@', '?', ';']) => Err(invalid_url(&format!("use {URL_FORMS}"))),
            _ => Ok(None),
        }
    }

    fn parse_sqlite(path: &str) -> Result<Self> {
        if path.is_empty() || path == ":memory:" || path.starts_with("file:") || path.contains('?') {
            return Err(invalid_url("use only a file name, as in sqlite:shop.db"));
        }
        let (connect_options, redacted) = (ConnectOptions::Sqlite(path.into()), format!("sqlite:{path}"));
        Ok(Address {
            connect_options,
            verification: None,
            redacted,
        })
    }

    fn parse_server(dialect: Dialect, rest: &str, password: Option<&str>) -> Result<Self> {
        let (authority, tail) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // Otherwise part of the password could be parsed as the host or database name.
        if tail.contains('@') || rest.contains('#') {
            return Err(invalid_url(ESCAPE_HINT));
        }
        let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let names: Vec<_> = pairs.map(|pair| pair.split('=').next().unwrap_or(pair)).collect();
        let (scheme, known) = match dialect {
            Dialect::Postgres => ("postgres", POSTGRES_PARAMS),
            _ => ("mysql", MYSQL_PARAMS),
        };
        if !names.iter().all(|name| known.split(' ').any(|it| it == *name)) {
            return Err(invalid_url(&format!("the supported query parameters are: {known}")));
        }
        if host.is_empty() && !names.contains(&"host") {
            return Err(invalid_url(&format!("the host is missing: use {URL_FORMS}")));
        }
        let password = password.filter(|_| !login.contains(':') && !names.contains(&"password"));
        let url = format!("{scheme}://{rest}");
        let parse_error = |_| invalid_url(&format!("check the host, port and sslmode; {ESCAPE_HINT}"));
        let (connect_options, verification) = if dialect == Dialect::Postgres {
            let options: PgConnectOptions = url.parse().map_err(parse_error)?;
            let options = password.into_iter().fold(options, PgConnectOptions::password);
            // PgBouncer rejects this startup parameter. Each transaction sets it instead.
            let options = options.extra_float_digits(None);
            let verification = postgres_verification(&options, query, &env_var)?;
            (ConnectOptions::Postgres(Box::new(options)), verification)
        } else {
            let options: MySqlConnectOptions = url.parse().map_err(parse_error)?;
            if options.get_database().is_none() {
                return Err(invalid_url(&format!("the database is missing: use {URL_FORMS}")));
            }
            let options = password.into_iter().fold(options, MySqlConnectOptions::password);
            let verification = mysql_verification(&options, query);
            (ConnectOptions::MySql(Box::new(options)), verification)
        };
        let redacted = format!("{scheme}://{host}{path}");
        Ok(Address {
            connect_options,
            verification,
            redacted,
        })
    }

    /// Addresses a table in this database. A dot in `name` is literal, not a schema separator.
    pub fn table(self, schema: Option<&str>, name: &str) -> Result<TableAddress> {
        let dialect = self.dialect();
        if schema.is_some() && dialect != Dialect::Postgres {
            bail!("--schema applies only to PostgreSQL");
        }
        if let Some(name) = schema
            .into_iter()
            .chain([name])
            .find(|name| !dialect.is_valid_name(name))
        {
            let name = files::quoted(name);
            bail!("{name} is too long or is not a valid name in {self}: choose another with --table or --schema");
        }
        Ok(TableAddress {
            address: self,
            schema: schema.map(str::to_owned),
            name: name.to_owned(),
        })
    }

    pub(crate) fn dialect(&self) -> Dialect {
        match self.connect_options {
            ConnectOptions::Sqlite(_) => Dialect::Sqlite,
            ConnectOptions::Postgres(_) => Dialect::Postgres,
            ConnectOptions::MySql(_) => Dialect::MySql,
        }
    }
}

impl TableAddress {
    /// Another table in the same database and schema.
    pub(crate) fn with_table_name(&self, name: &str) -> Self {
        let name = name.to_owned();
        TableAddress { name, ..self.clone() }
    }

    /// The quoted, schema-qualified name for use in SQL.
    pub(crate) fn quoted_name(&self) -> String {
        let dialect = self.address.dialect();
        let names = self.schema.iter().chain([&self.name]);
        names.map(|name| dialect.quote(name)).collect::<Vec<_>>().join(".")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted)
    }
}

impl fmt::Display for TableAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.quoted_name(), self.address)
    }
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn invalid_url(advice: &str) -> Error {
    Error::Wrong(format!("invalid database URL: {advice}"))
}
