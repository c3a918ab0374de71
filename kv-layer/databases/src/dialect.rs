//! Identifier and type syntax of SQLite, PostgreSQL and MySQL.

use crate::column_type::Kind;

/// Reserved names of system columns.
const POSTGRES_RESERVED: [&str; 6] = ["tableoid", "xmin", "xmax", "cmin", "cmax", "ctid"];
const INNODB_RESERVED: [&str; 4] = ["db_row_id", "db_trx_id", "db_roll_ptr", "fts_doc_id"];
/// InnoDB's maximum index key size.
const MAX_KEY_BYTES: usize = 3072;

/// An SQL dialect. `MySql` includes MariaDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Sqlite,
    Postgres,
    MySql,
}

impl Dialect {
    /// Quotes and escapes an identifier.
    pub(crate) fn quote(self, name: &str) -> String {
        match self {
            Dialect::MySql => format!("`{}`", name.replace('`', "``")),
            _ => format!("\"{}\"", name.replace('"', "\"\"")),
        }
    }

    /// Rewrites `?` placeholders as `$1`, `$2`, … for PostgreSQL. Only for static SQL that has no other question marks.
    pub(crate) fn rewrite_placeholders(self, sql: &str) -> String {
        if self != Dialect::Postgres {
            return sql.to_owned();
        }
        let mut pieces = sql.split('?');
        let first = pieces.next().unwrap_or_default().to_owned();
        (1..)
            .zip(pieces)
            .fold(first, |sql, (at, piece)| format!("{sql}${at}{piece}"))
    }

    /// Wraps a text expression so that it is compared bytewise, regardless of its collation.
    pub(crate) fn with_binary_collation(self, text: &str) -> String {
        match self {
            Dialect::Sqlite => format!("{text} COLLATE BINARY"),
            Dialect::Postgres => format!("{text}::text COLLATE \"C\""),
            Dialect::MySql => format!("CAST(CONVERT({text} USING utf8mb4) AS BINARY)"),
        }
    }

    /// The type that casts a value to text.
    pub(crate) fn text_cast_type(self) -> &'static str {
        if self == Dialect::MySql { "CHAR" } else { "TEXT" }
    }

    /// Whether the database stores this identifier unchanged. PostgreSQL silently truncates long ones.
    pub(crate) fn is_valid_name(self, name: &str) -> bool {
        let fits = match self {
            Dialect::Sqlite => name.len() <= 256,
            Dialect::Postgres => name.len() <= 63,
            Dialect::MySql => {
                name.chars().count() <= 64 && !name.ends_with(' ') && name.chars().all(|it| it.len_utf16() == 1)
            }
        };
        fits && !name.is_empty() && !name.contains(char::is_control)
    }

    /// Case-folds a column name as the database does, to detect collisions. Returns `None` if the name is invalid or
    /// reserved.
    pub(crate) fn folded_name(self, name: &str) -> Option<String> {
        let (identity, reserved) = match self {
            Dialect::Sqlite => (name.to_ascii_lowercase(), &[][..]),
            Dialect::Postgres => (name.to_owned(), &POSTGRES_RESERVED[..]),
            Dialect::MySql => {
                let letters = name.chars().flat_map(char::to_uppercase);
                (
                    letters.filter_map(|it| it.to_lowercase().next()).collect(),
                    &INNODB_RESERVED[..],
                )
            }
        };
        (self.is_valid_name(name) && !reserved.contains(&identity.as_str())).then_some(identity)
    }

    /// Maximum number of field columns. A wider row might not fit in a page.
    pub(crate) fn max_columns(self) -> usize {
        match self {
            Dialect::Sqlite => 1000,
            Dialect::Postgres => 300,
            Dialect::MySql => 150,
        }
    }

    /// The SQL type for a new column. [`Kind::of`] maps it back to the same kind or a wider one.
    pub(crate) fn type_of(self, kind: Kind) -> String {
        use Dialect::{MySql, Postgres, Sqlite};
        match (kind, self) {
            (Kind::Bool, _) => "BOOLEAN".into(),
            (Kind::Integer, _) => "BIGINT".into(),
            (Kind::Float | Kind::Float32, _) => "DOUBLE PRECISION".into(),
            (Kind::Decimal { .. }, Postgres) => "NUMERIC".into(),
            (Kind::Decimal { whole, scale }, MySql) if scale <= 30 && whole <= 65 - scale => {
                format!("DECIMAL(65,{scale})")
            }
            // Without TEXT affinity, SQLite would convert long numbers to floats.
            (Kind::Decimal { .. } | Kind::Json, Sqlite) => "JSON TEXT".into(),
            (Kind::Decimal { .. } | Kind::Json, MySql) => "JSON".into(),
            (Kind::Json, Postgres) => "JSONB".into(),
            (Kind::Bytes, Sqlite) => "BLOB".into(),
            (Kind::Bytes, Postgres) => "BYTEA".into(),
            (Kind::Bytes, MySql) => "LONGBLOB".into(),
            (Kind::Date, Postgres | MySql) => "DATE".into(),
            (Kind::TimestampTz(digits), Postgres) => format!("TIMESTAMPTZ({digits})"),
            (Kind::Timestamp(digits), Postgres) => format!("TIMESTAMP({digits})"),
            // MySQL's TIMESTAMP range ends in 2038.
            (Kind::TimestampTz(digits), MySql) => format!("DATETIME({digits}) COMMENT 'UTC'"),
            (Kind::Timestamp(digits), MySql) => format!("DATETIME({digits})"),
            (_, MySql) => "LONGTEXT".into(),
            _ => "TEXT".into(),
        }
    }

    /// The SQL type for one column of a key that has `columns` columns.
    pub(crate) fn type_of_key(self, kind: Kind, columns: usize) -> String {
        match (kind, self) {
            (Kind::Text, Dialect::MySql) => format!("VARCHAR({})", MAX_KEY_BYTES / 4 / columns),
            (Kind::Bytes, Dialect::MySql) => format!("VARBINARY({})", MAX_KEY_BYTES / columns),
            _ => self.type_of(kind),
        }
    }

    /// Options for CREATE TABLE. MySQL gets a binary collation without padding, so that `Ana`, `ana` and `ana ` are
    /// distinct keys. MySQL and MariaDB each ignore the other's conditional comment.
    pub(crate) fn table_options(self) -> &'static str {
        match self {
            Dialect::MySql => {
                " ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4 /*M! COLLATE=utf8mb4_nopad_bin */ /*!80017 COLLATE=utf8mb4_0900_bin */"
            }
            _ => "",
        }
    }
}
