//! Stores an export's offsets as a row of `weir_offsets`, next to the target table.
//!
//! Invariant: the row changes only in the transaction that writes the data, and only if its version (`turn`) is still
//! the one that the writer read. So neither the retry of a commit that did succeed nor a competing writer writes
//! anything.

use std::collections::BTreeSet;

use super::WriteOptions;
use crate::catalog::{self, Table};
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::session::Session;
use crate::value::Cell;
use crate::{Error, Result, TableAddress};

pub(super) const TABLE: &str = "weir_offsets";
const KEY_COLUMN: &str = "table_name";
/// The other columns, in the order of [`PositionStore::cells`].
const COLUMNS: [(&str, Kind); 6] = [
    ("topic", Kind::Text),
    ("topic_id", Kind::Text),
    ("next_offsets", Kind::Text),
    ("as_of_ms", Kind::Integer),
    ("fed_columns", Kind::Text),
    ("turn", Kind::Integer),
];

/// The point in a topic's log that an exported table reflects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The source topic.
    pub topic: String,
    /// The topic id, which changes if the topic is recreated.
    pub topic_id: String,
    /// The next offset to export from each partition.
    pub offsets: Vec<i64>,
    /// When these were the end offsets, in milliseconds since 1970.
    pub as_of_ms: i64,
    /// The columns that the export writes. All others are left untouched.
    pub(super) written_columns: BTreeSet<String>,
    /// Increases with each write, for compare-and-set. Stored in the `turn` column.
    version: i64,
}

/// Access to one target table's row in `weir_offsets`.
pub(super) struct PositionStore {
    table: TableAddress,
    name: Cell,
}

impl Position {
    /// Creates a position that is not stored yet.
    pub fn new(topic: String, topic_id: String, offsets: Vec<i64>, as_of_ms: i64) -> Self {
        Position {
            topic,
            topic_id,
            offsets,
            as_of_ms,
            written_columns: BTreeSet::new(),
            // Start from the clock, so that a deleted and recreated row does not reuse a version.
            version: as_of_ms,
        }
    }

    fn from_cells(cells: &[Cell]) -> Option<Self> {
        let [topic, topic_id, offsets, as_of_ms, columns, version] = cells else {
            return None;
        };
        Some(Position {
            topic: topic.text().to_owned(),
            topic_id: topic_id.text().to_owned(),
            offsets: serde_json::from_str(offsets.text()).ok()?,
            as_of_ms: as_of_ms.as_int(),
            written_columns: serde_json::from_str(columns.text()).ok()?,
            version: version.as_int(),
        })
    }
}

impl PositionStore {
    pub(super) fn of(target: &TableAddress) -> Self {
        let name = match target.address.dialect() {
            Dialect::Sqlite => target.name.to_ascii_lowercase(),
            _ => target.name.clone(),
        };
        let (table, name) = (target.with_table_name(TABLE), Cell::Text(name));
        PositionStore { table, name }
    }

    pub(super) async fn read(&self, session: &mut Session) -> Result<Option<Position>> {
        if Table::describe(session, &self.table).await?.is_none() {
            return Ok(None);
        }
        let text = session.dialect.text_cast_type();
        let columns = COLUMNS.map(|(name, _)| format!("CAST({name} AS {text})")).join(", ");
        let sql = self.build_sql(&format!("SELECT {columns} FROM"), &format!("WHERE {KEY_COLUMN} = ?"));
        let rows = session.query(&sql, std::slice::from_ref(&self.name)).await?;
        let corrupt = || {
            Error::Wrong(format!(
                "the table's row in {TABLE} is corrupt: delete that row, and add --replace"
            ))
        };
        let position = rows.first().map(|row| Position::from_cells(row).ok_or_else(corrupt));
        position.transpose()
    }

    /// Creates `weir_offsets` only if it is missing, so that it can be created in advance for a user without that
    /// privilege.
    pub(super) async fn ensure_table(&self, session: &mut Session) -> Result<()> {
        let dialect = session.dialect;
        if Table::describe(session, &self.table).await?.is_none() {
            let columns = COLUMNS.map(|(name, kind)| format!("{name} {} NOT NULL", dialect.type_of(kind)));
            let (key, options) = (dialect.type_of_key(Kind::Text, 1), dialect.table_options());
            let columns = format!(
                "({KEY_COLUMN} {key} NOT NULL PRIMARY KEY, {}){options}",
                columns.join(", ")
            );
            let created = session.execute_batch(&self.build_sql("CREATE TABLE", &columns)).await;
            // A concurrent export may just have created it.
            if Table::describe(session, &self.table).await?.is_none() {
                return created;
            }
        }
        catalog::check_writable(session, &self.table, &[KEY_COLUMN]).await
    }

    /// Locks the row for this transaction by compare-and-set. Returns the position to write before committing.
    pub(super) async fn lock_position_row(
        &self,
        session: &mut Session,
        options: &WriteOptions,
    ) -> Result<Option<Position>> {
        let Some(mut after) = options.after.clone() else {
            return Ok(None);
        };
        assert!(
            session.in_transaction,
            "the position must stay locked until the rows commit"
        );
        let changed = match &options.before {
            Some(before) => {
                after.version = after.version.max(before.version.saturating_add(1));
                let sql = self.build_sql("UPDATE", &format!("SET turn = ? WHERE {KEY_COLUMN} = ? AND turn = ?"));
                let cells = [Cell::Int(after.version), self.name.clone(), Cell::Int(before.version)];
                session.execute(&sql, &cells).await?
            }
            None => {
                let (verb, otherwise) = match session.dialect {
                    Dialect::MySql => ("INSERT IGNORE INTO", ""),
                    _ => ("INSERT INTO", "ON CONFLICT DO NOTHING"),
                };
                let names = COLUMNS.map(|(name, _)| name).join(", ");
                let sql = self.build_sql(
                    verb,
                    &format!("({names}, {KEY_COLUMN}) VALUES (?, ?, ?, ?, ?, ?, ?) {otherwise}"),
                );
                session.execute(&sql, &self.cells(&after)).await?
            }
        };
        (changed == 1).then_some(Some(after)).ok_or(Error::Overtaken)
    }

    /// Stores the position. Must run in the transaction that locked the row.
    pub(super) async fn write(&self, session: &mut Session, position: &Position) -> Result<()> {
        assert!(session.in_transaction, "the position would commit without its rows");
        let columns = COLUMNS.map(|(name, _)| format!("{name} = ?")).join(", ");
        let sql = self.build_sql("UPDATE", &format!("SET {columns} WHERE {KEY_COLUMN} = ?"));
        session.execute(&sql, &self.cells(position)).await.map(drop)
    }

    /// Deletes the row if its version still matches `position`.
    pub(super) async fn delete(&self, session: &mut Session, position: Option<Position>) -> Result<()> {
        let Some(position) = position else { return Ok(()) };
        let sql = self.build_sql("DELETE FROM", &format!("WHERE {KEY_COLUMN} = ? AND turn = ?"));
        let cells = [self.name.clone(), Cell::Int(position.version)];
        let changed = session.execute(&sql, &cells).await?;
        (changed == 1).then_some(()).ok_or(Error::Overtaken)
    }

    fn cells(&self, position: &Position) -> Vec<Cell> {
        vec![
            position.topic.as_str().into(),
            position.topic_id.as_str().into(),
            Cell::Text(serde_json::json!(position.offsets).to_string()),
            Cell::Int(position.as_of_ms),
            Cell::Text(serde_json::json!(position.written_columns).to_string()),
            Cell::Int(position.version),
            self.name.clone(),
        ]
    }

    /// Builds a statement from the SQL before and after the table's name.
    fn build_sql(&self, before: &str, after: &str) -> String {
        let after = self.table.address.dialect().rewrite_placeholders(after);
        format!("{before} {} {after}", self.table.quoted_name())
    }
}
