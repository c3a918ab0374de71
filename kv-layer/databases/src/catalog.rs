//! Reads a table's columns and constraints from the database's catalog.

use files::{listed, quoted};

use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::session::Session;
use crate::value::Cell;
use crate::{Error, Result, TableAddress};

// Each result row has a column's name, declared type, base type, whether it has a default (2: an identity that cannot
// be updated), whether it is generated, its position in the primary key, whether it is NOT NULL, and the expression
// that assigns its default.
const SQLITE_COLUMNS: &str = "SELECT name, type, type, dflt_value IS NOT NULL, hidden > 0, pk, \"notnull\", \
    '(' || dflt_value || ')' FROM pragma_table_xinfo(?) WHERE hidden <> 1 ORDER BY cid";
const POSTGRES_COLUMNS: &str = "SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), \
    CASE t.typtype WHEN 'd' THEN format_type(t.typbasetype, t.typtypmod) ELSE format_type(a.atttypid, a.atttypmod) END, \
    CASE a.attidentity WHEN 'a' THEN 2 ELSE (a.atthasdef OR a.attidentity <> '' OR t.typdefault IS NOT NULL)::int END::text, \
    (a.attgenerated <> '')::int::text, \
    (SELECT k.place::text FROM pg_index i, unnest(i.indkey::int2[]) WITH ORDINALITY k(attnum, place) \
     WHERE i.indrelid = a.attrelid AND i.indisprimary AND k.attnum = a.attnum AND k.place <= i.indnkeyatts), \
    a.attnotnull::int::text, 'DEFAULT'::text \
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid \
    WHERE a.attrelid = to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";
/// MariaDB stores JSON as text with a check constraint. MySQL ignores the `/*M!` comment that detects it.
const MYSQL_COLUMNS: &str = "SELECT CAST(c.column_name AS CHAR), CAST(c.column_type AS CHAR), \
    CAST(CASE WHEN c.data_type = 'datetime' AND c.column_comment = 'UTC' THEN REPLACE(c.column_type, 'datetime', 'timestamp') \
     WHEN c.data_type = 'longtext' AND c.column_comment = 'JSON' THEN 'json' \
     /*M! WHEN CONCAT('json_valid(`', REPLACE(c.column_name, '`', '``'), '`)') IN (SELECT check_clause \
      FROM information_schema.check_constraints WHERE constraint_schema = DATABASE() AND table_name = @weir_table) THEN 'json' */ \
     ELSE c.column_type END AS CHAR), \
    CAST(c.column_default <> 'NULL' OR c.extra LIKE '%auto_increment%' AS CHAR), \
    CAST(c.extra LIKE '%VIRTUAL%' OR c.extra LIKE '%STORED%' AS CHAR), CAST(k.seq_in_index AS CHAR), \
    CAST(c.is_nullable = 'NO' AS CHAR), 'DEFAULT' \
    FROM information_schema.columns c LEFT JOIN (SELECT column_name, seq_in_index FROM information_schema.statistics \
     WHERE table_schema = DATABASE() AND table_name = ? AND index_name = 'PRIMARY') k ON BINARY k.column_name = BINARY c.column_name \
    WHERE c.table_schema = DATABASE() AND c.table_name = ? ORDER BY c.ordinal_position";

// The tables whose rows a foreign key deletes or updates when a row of this table is deleted.
const SQLITE_DEPENDENT_TABLES: &str = "SELECT t.name FROM sqlite_schema t, pragma_foreign_key_list(t.name) k \
    WHERE t.type = 'table' AND k.\"table\" = ?1 COLLATE NOCASE AND t.name <> ?1 COLLATE NOCASE \
    AND k.on_delete NOT IN ('NO ACTION', 'RESTRICT')";
const POSTGRES_DEPENDENT_TABLES: &str = "SELECT DISTINCT conrelid::regclass::text FROM pg_constraint \
    WHERE confrelid IN (SELECT oid FROM storage) AND confdeltype IN ('c', 'n', 'd') AND conrelid <> to_regclass($1) \
    AND conrelid NOT IN (SELECT relid FROM pg_partition_tree(to_regclass($1)))";
const MYSQL_DEPENDENT_TABLES: &str = "SELECT CAST(table_name AS CHAR) FROM information_schema.referential_constraints \
    WHERE unique_constraint_schema = DATABASE() AND referenced_table_name = ? \
    AND NOT (BINARY table_name = BINARY referenced_table_name AND BINARY constraint_schema = BINARY unique_constraint_schema) \
    AND delete_rule NOT IN ('NO ACTION', 'RESTRICT')";
/// Defines `storage`: the relation `$1`, the tables under it if it is a view, and their partitions or TimescaleDB chunks.
pub(crate) const POSTGRES_UNDERLYING_TABLES_CTE: &str = "WITH RECURSIVE storage(oid) AS (SELECT to_regclass($1)::oid UNION \
    SELECT below.oid FROM storage s, LATERAL (SELECT c.oid FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid \
     WHERE i.inhparent = s.oid AND (c.relispartition OR c.relnamespace::regnamespace::text = '_timescaledb_internal') \
     UNION ALL SELECT d.refobjid FROM pg_rewrite r JOIN pg_depend d ON d.objid = r.oid \
     WHERE r.ev_class = s.oid AND r.ev_type = '1' AND d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass) below)";
const SQLITE_CONFLICT_CLAUSE: &str = "SELECT 'yes' FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE \
    AND (sql LIKE '%on%conflict%replace%' OR sql LIKE '%on%conflict%ignore%' OR sql LIKE '%on%conflict%rollback%')";

// The columns of unique indexes and exclusion constraints. NULL stands for an expression or a predicate.
const SQLITE_UNIQUE_COLUMNS: &str = "SELECT c.name FROM pragma_index_list(?1) i, pragma_index_info(i.name) c WHERE i.\"unique\" \
    UNION SELECT NULL FROM pragma_index_list(?1) WHERE \"unique\" AND partial UNION SELECT name FROM pragma_table_info(?1) WHERE pk";
const POSTGRES_UNIQUE_COLUMNS: &str = "SELECT a.attname::text FROM pg_index i \
    CROSS JOIN unnest(i.indkey::int2[] || CASE WHEN i.indpred IS NOT NULL THEN '{0}'::int2[] END) k(attnum) \
    LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum \
    WHERE i.indrelid IN (SELECT oid FROM storage) AND (i.indisunique OR i.indisexclusion)";
const MYSQL_UNIQUE_COLUMNS: &str = "SELECT CAST(column_name AS CHAR) FROM information_schema.statistics \
    WHERE table_schema = DATABASE() AND table_name = ? AND non_unique = 0";

// The columns whose updates a foreign key copies to other rows.
const SQLITE_CASCADING_COLUMNS: &str = "SELECT c.name FROM sqlite_schema t, pragma_foreign_key_list(t.name) k, pragma_table_info(?1) c \
    WHERE t.type = 'table' AND k.\"table\" = ?1 COLLATE NOCASE AND k.on_update = 'CASCADE' \
    AND (c.name = k.\"to\" COLLATE NOCASE OR k.\"to\" IS NULL AND c.pk)";
const POSTGRES_CASCADING_COLUMNS: &str = "SELECT a.attname::text FROM pg_constraint k JOIN pg_attribute a ON a.attrelid = k.confrelid \
    AND a.attnum = ANY (k.confkey) WHERE k.confrelid IN (SELECT oid FROM storage) AND k.confupdtype = 'c'";
const MYSQL_CASCADING_COLUMNS: &str = "SELECT CAST(c.referenced_column_name AS CHAR) FROM information_schema.key_column_usage c \
    JOIN information_schema.referential_constraints k USING (constraint_schema, constraint_name) \
    WHERE c.referenced_table_schema = DATABASE() AND c.referenced_table_name = ? AND k.update_rule = 'CASCADE'";

const POSTGRES_SCHEMA: &str = "SELECT COALESCE((SELECT n.nspname FROM pg_class c \
    JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass($1)), current_schema())::text";
const MYSQL_UNIQUE_INDEXES: &str = "SELECT CAST(index_name AS CHAR), \
    CAST(IF(nullable = 'YES' OR sub_part IS NOT NULL, '', column_name) AS CHAR) FROM information_schema.statistics \
    WHERE table_schema = DATABASE() AND table_name = ? AND non_unique = 0 ORDER BY BINARY index_name";
const MYSQL_IS_TRANSACTIONAL: &str = "SELECT 'yes' FROM information_schema.tables t JOIN information_schema.engines e \
    ON e.engine = t.engine WHERE t.table_schema = DATABASE() AND t.table_name = ? AND e.transactions = 'YES'";

/// A column of an external table.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// The declared type, as the catalog reports it.
    pub(crate) declared: String,
    /// The type in lower case. For a domain, its underlying type.
    pub(crate) base: String,
    pub(crate) kind: Kind,
    /// The expression that assigns its default, if it has one.
    pub(crate) default: Option<String>,
    pub(crate) is_required: bool,
    /// `GENERATED ALWAYS AS IDENTITY`: the value cannot be updated.
    pub(crate) is_immutable: bool,
    pub(crate) is_computed: bool,
}

/// A table or view in an external database.
#[derive(Debug, Clone)]
pub(crate) struct Table {
    pub(crate) dialect: Dialect,
    /// The quoted name for use in SQL.
    pub(crate) sql: String,
    pub(crate) columns: Vec<Column>,
    /// Whether a SQLite constraint has an ON CONFLICT clause that replaces or skips a row, or rolls back, instead of
    /// failing.
    has_conflict_clause: bool,
    primary: Vec<usize>,
}

impl Column {
    /// A column that is not created yet.
    pub(crate) fn planned(name: &str, kind: Kind, declared: String) -> Self {
        Column {
            name: name.to_owned(),
            base: declared.to_ascii_lowercase(),
            declared,
            kind,
            default: None,
            is_required: false,
            is_immutable: false,
            is_computed: false,
        }
    }
}

impl Table {
    /// A table that is not created yet, with only its key columns.
    pub(crate) fn of_key(dialect: Dialect, columns: Vec<Column>) -> Self {
        Table {
            dialect,
            sql: String::new(),
            primary: (0..columns.len()).collect(),
            columns,
            has_conflict_clause: false,
        }
    }

    /// Returns `None` if the table does not exist.
    pub(crate) async fn describe(session: &mut Session, target: &TableAddress) -> Result<Option<Self>> {
        let (dialect, name) = (session.dialect, name_param(target));
        let rows = match dialect {
            Dialect::Sqlite => session.query(SQLITE_COLUMNS, &[name]).await?,
            Dialect::Postgres => session.query(POSTGRES_COLUMNS, &[name]).await?,
            Dialect::MySql => {
                session
                    .execute("SET @weir_table = CAST(? AS BINARY)", std::slice::from_ref(&name))
                    .await?;
                session.query(MYSQL_COLUMNS, &[name.clone(), name]).await?
            }
        };
        let (mut columns, mut primary) = (Vec::new(), Vec::new());
        for row in &rows {
            let [
                name,
                declared,
                base,
                has_default,
                is_computed,
                key_position,
                is_required,
                default,
            ] = &row[..]
            else {
                continue;
            };
            primary.extend((key_position.as_int() > 0).then_some((key_position.as_int(), columns.len())));
            columns.push(Column {
                name: name.text().to_owned(),
                declared: declared.text().to_owned(),
                base: base.text().to_ascii_lowercase(),
                kind: Kind::of(base.text(), dialect),
                default: (has_default.as_int() > 0).then(|| default.text().to_owned()),
                is_required: is_required.as_int() == 1,
                is_immutable: has_default.as_int() == 2,
                is_computed: is_computed.as_int() == 1,
            });
        }
        primary.sort_unstable();
        let has_conflict_clause = dialect == Dialect::Sqlite
            && !session
                .query(SQLITE_CONFLICT_CLAUSE, &[name_param(target)])
                .await?
                .is_empty();
        Ok((!columns.is_empty()).then(|| Table {
            dialect,
            sql: target.quoted_name(),
            columns,
            has_conflict_clause,
            primary: primary.into_iter().map(|(_, at)| at).collect(),
        }))
    }

    pub(crate) async fn has_rows(&self, session: &mut Session) -> Result<bool> {
        let sql = format!("SELECT 'yes' FROM {} LIMIT 1", self.sql);
        Ok(!session.query(&sql, &[]).await?.is_empty())
    }

    pub(crate) fn find_column(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    /// Returns the index of a column that was given in a command-line option.
    pub(crate) fn require_column(&self, name: &str, option: &str) -> Result<usize> {
        self.find_column(name).ok_or_else(|| {
            let (name, names) = (quoted(name), listed(self.columns.iter().map(|it| &it.name)));
            Error::Wrong(format!(
                "the table has no column {name} for {option}; its columns are {names}"
            ))
        })
    }

    /// Returns the key columns: `named` if given, or else `_key`, or else the primary key.
    pub(crate) fn key_columns(&self, named: &[String]) -> Result<Vec<usize>> {
        match (named, self.find_column(files::columns::KEY)) {
            ([], Some(own)) => Ok(vec![own]),
            ([], None) if self.primary.is_empty() => {
                bail!("the table has no primary key: specify the columns that identify a row with --key")
            }
            ([], None) => Ok(self.primary.clone()),
            _ => named.iter().map(|name| self.require_column(name, "--key")).collect(),
        }
    }

    /// Whether an export created the table, judging by its `_rest` and `_expires` columns.
    pub(crate) fn is_created_by_export(&self) -> bool {
        self.find_column(files::columns::REST).is_some() && self.find_column(files::columns::EXPIRES).is_some()
    }

    /// The conflict clause for INSERT and UPDATE. Uses `OR ABORT` only if needed, because it also overrides the
    /// conflict clauses of triggers.
    pub(crate) fn on_conflict(&self) -> &'static str {
        if self.has_conflict_clause { " OR ABORT" } else { "" }
    }

    /// A column's quoted name for use in SQL.
    pub(crate) fn quoted_column(&self, at: usize) -> String {
        self.dialect.quote(&self.columns[at].name)
    }
}

/// Qualifies the table with the schema in which it exists or would be created. The export's offsets (`weir_offsets`)
/// must be stored in that schema, regardless of the user's `search_path`.
pub(crate) async fn resolve_schema(session: &mut Session, target: &TableAddress) -> Result<TableAddress> {
    let mut target = target.clone();
    if session.dialect == Dialect::Postgres && target.schema.is_none() {
        let rows = session.query(POSTGRES_SCHEMA, &[name_param(&target)]).await?;
        let schema = rows.iter().flatten().find(|cell| **cell != Cell::Null);
        target.schema = schema.map(|cell| cell.text().to_owned());
    }
    Ok(target)
}

/// The other tables that a foreign key changes when a row is deleted. MySQL shows only those that the user has privileges on.
pub(crate) async fn dependent_tables(session: &mut Session, target: &TableAddress) -> Result<Vec<String>> {
    let by_dialect = [
        SQLITE_DEPENDENT_TABLES,
        POSTGRES_DEPENDENT_TABLES,
        MYSQL_DEPENDENT_TABLES,
    ];
    query_names(session, target, by_dialect).await
}

/// The columns that unique indexes cover. An empty name stands for an expression.
pub(crate) async fn unique_columns(session: &mut Session, target: &TableAddress) -> Result<Vec<String>> {
    let by_dialect = [SQLITE_UNIQUE_COLUMNS, POSTGRES_UNIQUE_COLUMNS, MYSQL_UNIQUE_COLUMNS];
    query_names(session, target, by_dialect).await
}

/// The columns that a visible foreign key references with ON UPDATE CASCADE.
pub(crate) async fn cascading_columns(session: &mut Session, target: &TableAddress) -> Result<Vec<String>> {
    let by_dialect = [
        SQLITE_CASCADING_COLUMNS,
        POSTGRES_CASCADING_COLUMNS,
        MYSQL_CASCADING_COLUMNS,
    ];
    query_names(session, target, by_dialect).await
}

async fn query_names(
    session: &mut Session,
    target: &TableAddress,
    [sqlite, postgres, mysql]: [&str; 3],
) -> Result<Vec<String>> {
    let sql = match session.dialect {
        Dialect::Sqlite => sqlite,
        Dialect::Postgres => &format!("{POSTGRES_UNDERLYING_TABLES_CTE} {postgres}"),
        Dialect::MySql => mysql,
    };
    let rows = session.query(sql, &[name_param(target)]).await?;
    Ok(rows.iter().flatten().map(|name| name.text().to_owned()).collect())
}

/// Rejects what MySQL would silently accept: a non-transactional table, or a key without a unique index.
pub(crate) async fn check_writable(session: &mut Session, target: &TableAddress, key: &[&str]) -> Result<()> {
    if session.dialect != Dialect::MySql {
        return Ok(());
    }
    let name = [name_param(target)];
    if session.query(MYSQL_IS_TRANSACTIONAL, &name).await?.is_empty() {
        bail!(
            "{} does not support transactions: it must use ENGINE=InnoDB",
            target.quoted_name()
        );
    }
    let rows = session.query(MYSQL_UNIQUE_INDEXES, &name).await?;
    let is_key = |index: &[Vec<Cell>]| {
        let mut columns = index.iter().filter_map(|row| row.get(1));
        index.len() == key.len() && columns.all(|column| key.contains(&column.text()))
    };
    match rows.chunk_by(|one, other| one.first() == other.first()).any(is_key) {
        true => Ok(()),
        false => bail!(
            "the table needs a primary key, or a unique index with NOT NULL columns, on exactly {}",
            listed(key)
        ),
    }
}

/// The table's name as a parameter for catalog queries.
pub(crate) fn name_param(target: &TableAddress) -> Cell {
    match target.address.dialect() {
        Dialect::Postgres => Cell::Text(target.quoted_name()),
        _ => Cell::Text(target.name.clone()),
    }
}
