//! Which database is meant, and which of its tables.
//!
//! Invariant: nothing that is shown of an address, or said of a wrong one, has its password or a piece of it.

use std::fmt;
use std::path::PathBuf;

use sqlx::mysql::MySqlConnectOptions;
use sqlx::postgres::PgConnectOptions;

use crate::dialect::Dialect;
use crate::tls::{Verification, mysql_verification, postgres_verification};
use crate::{Error, Result};

/// What may stand behind the `?`. The drivers pass over anything else, and so over a mistyped wish for TLS.
const OF_POSTGRES: &str = "sslmode sslrootcert sslcert sslkey host port dbname user password options application_name";
const OF_MYSQL: &str = "sslmode ssl-mode sslca ssl-ca sslcert ssl-cert sslkey ssl-key socket";
const FORMS: &str = "postgres://USER@HOST/DATABASE, mysql://USER@HOST/DATABASE or sqlite:FILE";
const ESCAPES: &str =
    "encode @ / ? # & in a user name or password as %40 %2F %3F %23 %26, or set WEIR_DATABASE_PASSWORD";

/// A database.
#[derive(Clone)]
pub struct Address {
    pub(crate) connect_options: ConnectOptions,
    /// Overrides the TLS mode of `way`.
    pub(crate) verification: Option<Verification>,
    shown: String,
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
    /// The database of this name; nothing if it is that of a file. The password counts unless the name has one.
    pub fn named(name: &str, password: Option<&str>) -> Result<Option<Self>> {
        if let Some(path) = name.strip_prefix("sqlite:") {
            return Address::of_file(path.strip_prefix("//").unwrap_or(path)).map(Some);
        }
        let Some((scheme, rest)) = name.split_once(':') else {
            return Ok(None);
        };
        match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix("//")) {
            ("postgres" | "postgresql", Some(rest)) => Address::of_server(Dialect::Postgres, rest, password).map(Some),
            ("mysql" | "mariadb", Some(rest)) => Address::of_server(Dialect::MySql, rest, password).map(Some),
            ("s3" | "s3a" | "gs" | "az" | "abfs" | "abfss" | "file", _) => Ok(None),
            ("postgres" | "postgresql" | "mysql" | "mariadb" | "jdbc", _) => Err(wrong(&format!("use {FORMS}"))),
            (_, Some(rest)) if rest.contains(['@', '?', ';']) => Err(wrong(&format!("use {FORMS}"))),
            _ => Ok(None),
        }
    }

    fn of_file(path: &str) -> Result<Self> {
        if path.is_empty() || path == ":memory:" || path.starts_with("file:") || path.contains('?') {
            return Err(wrong("use only a file name, as in sqlite:shop.db"));
        }
        let (connect_options, shown) = (ConnectOptions::Sqlite(path.into()), format!("sqlite:{path}"));
        Ok(Address {
            connect_options,
            verification: None,
            shown,
        })
    }

    fn of_server(dialect: Dialect, rest: &str, password: Option<&str>) -> Result<Self> {
        let (authority, tail) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // Else a piece of the password would be taken for a host or a database.
        if tail.contains('@') || rest.contains('#') {
            return Err(wrong(ESCAPES));
        }
        let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let names: Vec<_> = pairs.map(|pair| pair.split('=').next().unwrap_or(pair)).collect();
        let (scheme, known) = match dialect {
            Dialect::Postgres => ("postgres", OF_POSTGRES),
            _ => ("mysql", OF_MYSQL),
        };
        if !names.iter().all(|name| known.split(' ').any(|it| it == *name)) {
            return Err(wrong(&format!("the supported query parameters are: {known}")));
        }
        if host.is_empty() && !names.contains(&"host") {
            return Err(wrong(&format!("the host is missing: use {FORMS}")));
        }
        let password = password.filter(|_| !login.contains(':') && !names.contains(&"password"));
        let whole = format!("{scheme}://{rest}");
        let unread = |_| wrong(&format!("check the host, port and sslmode; {ESCAPES}"));
        let (connect_options, verification) = if dialect == Dialect::Postgres {
            let options: PgConnectOptions = whole.parse().map_err(unread)?;
            let options = password.into_iter().fold(options, PgConnectOptions::password);
            // PgBouncer rejects this startup parameter. Each transaction sets it instead.
            let options = options.extra_float_digits(None);
            let verification = postgres_verification(&options, query, &variable)?;
            (ConnectOptions::Postgres(Box::new(options)), verification)
        } else {
            let options: MySqlConnectOptions = whole.parse().map_err(unread)?;
            if options.get_database().is_none() {
                return Err(wrong(&format!("the database is missing: use {FORMS}")));
            }
            let options = password.into_iter().fold(options, MySqlConnectOptions::password);
            let verification = mysql_verification(&options, query);
            (ConnectOptions::MySql(Box::new(options)), verification)
        };
        let shown = format!("{scheme}://{host}{path}");
        Ok(Address {
            connect_options,
            verification,
            shown,
        })
    }

    /// One of its tables. A dot is a part of the name.
    pub fn table(self, schema: Option<&str>, name: &str) -> Result<TableAddress> {
        let dialect = self.dialect();
        if schema.is_some() && dialect != Dialect::Postgres {
            bail!("--schema applies only to PostgreSQL");
        }
        if let Some(name) = schema.into_iter().chain([name]).find(|name| !dialect.takes_name(name)) {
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
    /// Another table in the same place.
    pub(crate) fn beside(&self, name: &str) -> Self {
        let name = name.to_owned();
        TableAddress { name, ..self.clone() }
    }

    /// As a statement names it.
    pub(crate) fn sql(&self) -> String {
        let dialect = self.address.dialect();
        let names = self.schema.iter().chain([&self.name]);
        names.map(|name| dialect.quote(name)).collect::<Vec<_>>().join(".")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

impl fmt::Display for TableAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.sql(), self.address)
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn wrong(advice: &str) -> Error {
    Error::Wrong(format!("invalid database URL: {advice}"))
}
