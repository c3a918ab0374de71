//! How the three spell names and types.

use crate::column_type::Kind;

/// Columns that the databases have for themselves.
const OF_POSTGRES: [&str; 6] = ["tableoid", "xmin", "xmax", "cmin", "cmax", "ctid"];
const OF_INNODB: [&str; 4] = ["db_row_id", "db_trx_id", "db_roll_ptr", "fts_doc_id"];
/// Bytes of a key in InnoDB.
const KEY_BYTES: usize = 3072;

/// A kind of database. MariaDB speaks as MySQL does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Sqlite,
    Postgres,
    MySql,
}

impl Dialect {
    /// A name that stays one, whatever it has.
    pub(crate) fn quote(self, name: &str) -> String {
        match self {
            Dialect::MySql => format!("`{}`", name.replace('`', "``")),
            _ => format!("\"{}\"", name.replace('"', "\"\"")),
        }
    }

    /// A statement of our own, with a `?` for each parameter, as this database wants it.
    pub(crate) fn numbered(self, sql: &str) -> String {
        if self != Dialect::Postgres {
            return sql.to_owned();
        }
        let mut pieces = sql.split('?');
        let first = pieces.next().unwrap_or_default().to_owned();
        (1..)
            .zip(pieces)
            .fold(first, |sql, (at, piece)| format!("{sql}${at}{piece}"))
    }

    /// An expression for a text that is compared by its bytes, whatever its collation.
    pub(crate) fn bytewise(self, text: &str) -> String {
        match self {
            Dialect::Sqlite => format!("{text} COLLATE BINARY"),
            Dialect::Postgres => format!("{text}::text COLLATE \"C\""),
            Dialect::MySql => format!("CAST(CONVERT({text} USING utf8mb4) AS BINARY)"),
        }
    }

    /// Whether it keeps such a name as it is. PostgreSQL would cut a long one short without a word.
    pub(crate) fn takes_name(self, name: &str) -> bool {
        let fits = match self {
            Dialect::Sqlite => name.len() <= 256,
            Dialect::Postgres => name.len() <= 63,
            Dialect::MySql => {
                name.chars().count() <= 64 && !name.ends_with(' ') && name.chars().all(|it| it.len_utf16() == 1)
            }
        };
        fits && !name.is_empty() && !name.contains(char::is_control)
    }

    /// What two columns of a table must not have in common; nothing for a name that none can have.
    pub(crate) fn column_identity(self, name: &str) -> Option<String> {
        let (identity, taken) = match self {
            Dialect::Sqlite => (name.to_ascii_lowercase(), &[][..]),
            Dialect::Postgres => (name.to_owned(), &OF_POSTGRES[..]),
            Dialect::MySql => {
                let letters = name.chars().flat_map(char::to_uppercase);
                (
                    letters.filter_map(|it| it.to_lowercase().next()).collect(),
                    &OF_INNODB[..],
                )
            }
        };
        (self.takes_name(name) && !taken.contains(&identity.as_str())).then_some(identity)
    }

    /// So many fields get columns: a row of more might not fit a page.
    pub(crate) fn most_columns(self) -> usize {
        match self {
            Dialect::Sqlite => 1000,
            Dialect::Postgres => 300,
            Dialect::MySql => 150,
        }
    }

    /// The type of a new column, of which [`Kind::of`] makes the same kind again, or one that holds as much.
    pub(crate) fn type_of(self, kind: Kind) -> String {
        use Dialect::{MySql, Postgres, Sqlite};
        match (kind, self) {
            (Kind::Bool, _) => "BOOLEAN".into(),
            (Kind::Whole, _) => "BIGINT".into(),
            (Kind::Float | Kind::Single, _) => "DOUBLE PRECISION".into(),
            (Kind::Decimal { .. }, Postgres) => "NUMERIC".into(),
            (Kind::Decimal { whole, scale }, MySql) if scale <= 30 && whole <= 65 - scale => {
                format!("DECIMAL(65,{scale})")
            }
            // Without the second word SQLite would make floats of long numbers.
            (Kind::Decimal { .. } | Kind::Json, Sqlite) => "JSON TEXT".into(),
            (Kind::Decimal { .. } | Kind::Json, MySql) => "JSON".into(),
            (Kind::Json, Postgres) => "JSONB".into(),
            (Kind::Bytes, Sqlite) => "BLOB".into(),
            (Kind::Bytes, Postgres) => "BYTEA".into(),
            (Kind::Bytes, MySql) => "LONGBLOB".into(),
            (Kind::Date, Postgres | MySql) => "DATE".into(),
            (Kind::Instant(digits), Postgres) => format!("TIMESTAMPTZ({digits})"),
            (Kind::Local(digits), Postgres) => format!("TIMESTAMP({digits})"),
            // Its TIMESTAMP ends in 2038.
            (Kind::Instant(digits), MySql) => format!("DATETIME({digits}) COMMENT 'UTC'"),
            (Kind::Local(digits), MySql) => format!("DATETIME({digits})"),
            (_, MySql) => "LONGTEXT".into(),
            _ => "TEXT".into(),
        }
    }

    /// The same for one of so many columns of a key.
    pub(crate) fn type_of_key(self, kind: Kind, columns: usize) -> String {
        match (kind, self) {
            (Kind::Text, Dialect::MySql) => format!("VARCHAR({})", KEY_BYTES / 4 / columns),
            (Kind::Bytes, Dialect::MySql) => format!("VARBINARY({})", KEY_BYTES / columns),
            _ => self.type_of(kind),
        }
    }

    /// What stands behind the columns of a new table. MySQL's texts are told apart by their bytes: `Ana`, `ana` and `ana ` are
    /// three keys. Each of the two servers passes over the comment that is for the other.
    pub(crate) fn table_options(self) -> &'static str {
        match self {
            Dialect::MySql => {
                " ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4 /*M! COLLATE=utf8mb4_nopad_bin */ /*!80017 COLLATE=utf8mb4_0900_bin */"
            }
            _ => "",
        }
    }
}
