//! How far a table of theirs is, as a row of `weir_offsets` beside it.
//!
//! Invariant: the row changes only in the transaction that writes the rows, and only if it still has the turn that its writer has read. So
//! whoever repeats a commit that was done after all, or comes second, writes nothing.

use std::collections::BTreeSet;

use super::WriteOptions;
use crate::catalog::{self, Table};
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::session::Session;
use crate::value::Cell;
use crate::{Error, Result, TableAddress};

pub(super) const TABLE: &str = "weir_offsets";
const NAME: &str = "table_name";
/// The other columns, in the order of [`Position::cells`].
const COLUMNS: [(&str, Kind); 6] = [
    ("topic", Kind::Text),
    ("topic_id", Kind::Text),
    ("next_offsets", Kind::Text),
    ("as_of_ms", Kind::Whole),
    ("fed_columns", Kind::Text),
    ("turn", Kind::Whole),
];

/// The moment of a log that a table has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// Whose log.
    pub topic: String,
    /// The id of that topic, which one that is made anew does not have.
    pub topic_id: String,
    /// For each partition, the first offset that does not count.
    pub offsets: Vec<i64>,
    /// When these were its ends, in milliseconds since 1970.
    pub as_of_ms: i64,
    /// The columns that rows have had fields for. All others are left alone.
    pub(super) fed: BTreeSet<String>,
    /// Grows with each write.
    turn: i64,
}

/// The table of positions, for one table.
pub(super) struct Positions {
    table: TableAddress,
    name: Cell,
}

impl Position {
    /// One that is not written yet.
    pub fn new(topic: String, topic_id: String, offsets: Vec<i64>, as_of_ms: i64) -> Self {
        Position {
            topic,
            topic_id,
            offsets,
            as_of_ms,
            fed: BTreeSet::new(),
            // By the clock, so that a row that is deleted and made anew does not have the same again.
            turn: as_of_ms,
        }
    }

    pub(super) fn feeding(self, fed: BTreeSet<String>) -> Self {
        Position { fed, ..self }
    }

    fn cells(&self) -> Vec<Cell> {
        vec![
            self.topic.as_str().into(),
            self.topic_id.as_str().into(),
            Cell::Text(serde_json::json!(self.offsets).to_string()),
            Cell::Whole(self.as_of_ms),
            Cell::Text(serde_json::json!(self.fed).to_string()),
            Cell::Whole(self.turn),
        ]
    }

    fn of_cells(cells: &[Cell]) -> Option<Self> {
        let [topic, topic_id, offsets, as_of_ms, fed, turn] = cells else {
            return None;
        };
        Some(Position {
            topic: topic.text().to_owned(),
            topic_id: topic_id.text().to_owned(),
            offsets: serde_json::from_str(offsets.text()).ok()?,
            as_of_ms: as_of_ms.whole(),
            fed: serde_json::from_str(fed.text()).ok()?,
            turn: turn.whole(),
        })
    }
}

impl Positions {
    pub(super) fn of(target: &TableAddress) -> Self {
        let name = match target.address.dialect() {
            Dialect::Sqlite => target.name.to_ascii_lowercase(),
            _ => target.name.clone(),
        };
        let (table, name) = (target.beside(TABLE), Cell::Text(name));
        Positions { table, name }
    }

    pub(super) async fn read(&self, session: &mut Session) -> Result<Option<Position>> {
        if Table::describe(session, &self.table).await?.is_none() {
            return Ok(None);
        }
        let text = if session.dialect == Dialect::MySql {
            "CHAR"
        } else {
            "TEXT"
        };
        let columns = COLUMNS.map(|(name, _)| format!("CAST({name} AS {text})")).join(", ");
        let sql = self.sql(&format!("SELECT {columns} FROM"), &format!("WHERE {NAME} = ?"));
        let rows = session.ask(&sql, std::slice::from_ref(&self.name)).await?;
        let unread = || {
            Error::Wrong(format!(
                "the table's row in {TABLE} is corrupt: delete that row, and add --replace"
            ))
        };
        let position = rows.first().map(|row| Position::of_cells(row).ok_or_else(unread));
        position.transpose()
    }

    /// Makes the table, unless it is there: who has not the right to can have another make it.
    pub(super) async fn make(&self, session: &mut Session) -> Result<()> {
        let dialect = session.dialect;
        if Table::describe(session, &self.table).await?.is_none() {
            let columns = COLUMNS.map(|(name, kind)| format!("{name} {} NOT NULL", dialect.type_of(kind)));
            let (key, options) = (dialect.type_of_key(Kind::Text, 1), dialect.table_options());
            let columns = format!("({NAME} {key} NOT NULL PRIMARY KEY, {}){options}", columns.join(", "));
            let made = session.command(&self.sql("CREATE TABLE", &columns)).await;
            // Another one may have made it just now.
            if Table::describe(session, &self.table).await?.is_none() {
                return made;
            }
        }
        catalog::check_writing(session, &self.table, &[NAME]).await
    }

    /// Takes the row for this transaction, and gives the position that it is to write at its end.
    pub(super) async fn claim(&self, session: &mut Session, writing: &WriteOptions) -> Result<Option<Position>> {
        let Some(mut after) = writing.after.clone() else {
            return Ok(None);
        };
        let changed = match &writing.before {
            Some(before) => {
                after.turn = after.turn.max(before.turn.saturating_add(1));
                let sql = self.sql("UPDATE", &format!("SET turn = ? WHERE {NAME} = ? AND turn = ?"));
                let cells = [Cell::Whole(after.turn), self.name.clone(), Cell::Whole(before.turn)];
                session.change(&sql, &cells).await?
            }
            None => {
                let (verb, otherwise) = match session.dialect {
                    Dialect::MySql => ("INSERT IGNORE INTO", ""),
                    _ => ("INSERT INTO", "ON CONFLICT DO NOTHING"),
                };
                let names = COLUMNS.map(|(name, _)| name).join(", ");
                let sql = self.sql(
                    verb,
                    &format!("({names}, {NAME}) VALUES (?, ?, ?, ?, ?, ?, ?) {otherwise}"),
                );
                session.change(&sql, &self.cells(&after)).await?
            }
        };
        (changed == 1).then_some(Some(after)).ok_or(Error::Overtaken)
    }

    /// Within the transaction that has claimed it.
    pub(super) async fn write(&self, session: &mut Session, position: &Position) -> Result<()> {
        let columns = COLUMNS.map(|(name, _)| format!("{name} = ?")).join(", ");
        let sql = self.sql("UPDATE", &format!("SET {columns} WHERE {NAME} = ?"));
        session.change(&sql, &self.cells(position)).await.map(drop)
    }

    /// Deletes the row, if it still is this one.
    pub(super) async fn forget(&self, session: &mut Session, position: Option<Position>) -> Result<()> {
        let Some(position) = position else { return Ok(()) };
        let sql = self.sql("DELETE FROM", &format!("WHERE {NAME} = ? AND turn = ?"));
        let cells = [self.name.clone(), Cell::Whole(position.turn)];
        let changed = session.change(&sql, &cells).await?;
        (changed == 1).then_some(()).ok_or(Error::Overtaken)
    }

    fn cells(&self, position: &Position) -> Vec<Cell> {
        position.cells().into_iter().chain([self.name.clone()]).collect()
    }

    /// A statement, by what stands before and behind the table's name.
    fn sql(&self, before: &str, behind: &str) -> String {
        let behind = self.table.address.dialect().numbered(behind);
        format!("{before} {} {behind}", self.table.sql())
    }
}
