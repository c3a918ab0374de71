//! Empties a table for `--replace`, inside the export's transaction.
//!
//! Invariant: no row of another table is deleted, or changed by a foreign key. Foreign keys are found in the catalog;
//! the effects of triggers, rules and inheritance are detected with row counters. After an error the transaction is
//! rolled back.

use std::collections::{BTreeMap, BTreeSet};

use files::listed;

use crate::catalog::{self, POSTGRES_UNDERLYING_TABLES_CTE, Table};
use crate::dialect::Dialect;
use crate::session::Session;
use crate::value::Cell;
use crate::{Error, Result, TableAddress};

const POSTGRES_WRITE_COUNTERS: &str = "SELECT oid::regclass::text, pg_stat_get_xact_tuples_deleted(oid)::text, \
    pg_stat_get_xact_tuples_updated(oid)::text FROM pg_class WHERE relkind = 'r' AND oid NOT IN (SELECT oid FROM storage) \
    AND pg_stat_get_xact_tuples_deleted(oid) + pg_stat_get_xact_tuples_updated(oid) > 0";
/// The data file of each other table. TRUNCATE counts no deletions, but it replaces that file.
const POSTGRES_DATA_FILES: &str = "SELECT oid::regclass::text, relfilenode::text FROM pg_class \
    WHERE relkind = 'r' AND oid NOT IN (SELECT oid FROM storage)";
/// Excludes the files that other sessions have replaced meanwhile.
const POSTGRES_OWN_LOCKS_FILTER: &str =
    "AND oid IN (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock')";
/// The tables that a trigger could delete from, each with the table that stores its rows: for a full-text table or an R-tree, a shadow
/// table. A full-text index with external or no content stores no rows.
const SQLITE_OTHER_TABLES: &str = "SELECT iif(type = 'shadow', substr(name, 1, length(name) - iif(name GLOB '*_rowid', 6, 8)), name), name \
    FROM pragma_table_list WHERE schema = 'main' \
    AND (type = 'table' OR type = 'shadow' AND (name GLOB '*_content' OR name GLOB '*_rowid')) \
    AND name <> ?1 COLLATE NOCASE AND EXISTS (SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ?1 COLLATE NOCASE)";
const MYSQL_WRITE_COUNTERS: &str =
    "SHOW SESSION STATUS WHERE variable_name IN ('Handler_delete', 'Handler_update', 'Handler_write')";
/// Returns a row if the catalog shows a reason for REPLACE to delete a row instead of updating it, such as a second
/// unique index.
const MYSQL_REPLACE_MAY_DELETE: &str = "SELECT 'yes' FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name = ? \
    AND non_unique = 0 HAVING COUNT(DISTINCT index_name) > 1 \
    UNION ALL SELECT 'yes' FROM information_schema.referential_constraints \
    WHERE unique_constraint_schema = DATABASE() AND referenced_table_name = ? \
    UNION ALL SELECT 'yes' FROM information_schema.triggers \
    WHERE event_object_schema = DATABASE() AND event_object_table = ? AND event_manipulation = 'DELETE'";

/// Cumulative counts of written rows. Only the difference between two readings is meaningful.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct RowWriteCounters {
    deleted: i64,
    updated: i64,
    inserted: i64,
}

/// Deletes all rows. Returns warnings for the user.
pub(super) async fn delete_all(
    session: &mut Session,
    target: &TableAddress,
    table: &Table,
) -> Result<BTreeSet<String>> {
    let dependents = catalog::dependent_tables(session, target).await?;
    if !dependents.is_empty() {
        let dependents = listed(&dependents);
        return Err(side_effect_error(&format!(
            "would delete or change rows of {dependents} through a foreign key"
        )));
    }
    let notes = match session.dialect {
        Dialect::MySql => delete_all_mysql(session, target, table).await?,
        _ => delete_all_checked(session, target).await?,
    };
    // Check that the table is now empty. MySQL needs no check, because its triggers cannot skip a deletion.
    match session.dialect == Dialect::MySql || !table.has_rows(session).await? {
        true => Ok(notes),
        false => Err(side_effect_error(
            "leaves rows behind because of a trigger, a rule or another writer",
        )),
    }
}

async fn delete_all_checked(session: &mut Session, target: &TableAddress) -> Result<BTreeSet<String>> {
    let before = other_table_counters(session, target).await?;
    let files = data_files(session, target, "").await?;
    session
        .execute_batch(&format!("DELETE FROM {}", target.quoted_name()))
        .await?;
    for (name, file) in data_files(session, target, POSTGRES_OWN_LOCKS_FILTER).await? {
        if files.get(&name).is_some_and(|before| *before != file) {
            let name = listed([name]);
            return Err(side_effect_error(&format!(
                "would truncate {name} through a trigger or a rule"
            )));
        }
    }
    let mut notes = BTreeSet::new();
    for (name, after) in other_table_counters(session, target).await? {
        let written = after.since(before.get(&name).copied().unwrap_or_default());
        let name = listed([name]);
        if written.deleted > 0 {
            return Err(side_effect_error(&format!(
                "would delete rows of {name} through a trigger, a rule or inheritance"
            )));
        }
        if written.updated > 0 {
            notes.insert(format!(
                "emptying the table updated rows of {name} through a trigger or a rule"
            ));
        }
    }
    Ok(notes)
}

/// The data files of PostgreSQL's other tables, by table name. SQLite has no TRUNCATE.
async fn data_files(session: &mut Session, target: &TableAddress, filter: &str) -> Result<BTreeMap<String, i64>> {
    if session.dialect != Dialect::Postgres {
        return Ok(BTreeMap::new());
    }
    let sql = format!("{POSTGRES_UNDERLYING_TABLES_CTE} {POSTGRES_DATA_FILES} {filter}");
    let rows = session.query(&sql, &[catalog::name_param(target)]).await?;
    let file = |row: &Vec<Cell>| Some((row.first()?.text().to_owned(), row.get(1)?.as_int()));
    Ok(rows.iter().filter_map(file).collect())
}

async fn other_table_counters(
    session: &mut Session,
    target: &TableAddress,
) -> Result<BTreeMap<String, RowWriteCounters>> {
    let (name, mut tables) = ([catalog::name_param(target)], BTreeMap::new());
    if session.dialect == Dialect::Postgres {
        for row in session
            .query(
                &format!("{POSTGRES_UNDERLYING_TABLES_CTE} {POSTGRES_WRITE_COUNTERS}"),
                &name,
            )
            .await?
        {
            if let [name, deleted, updated] = &row[..] {
                let counters: &mut RowWriteCounters = tables.entry(name.text().to_owned()).or_default();
                (counters.deleted, counters.updated) = (deleted.as_int(), updated.as_int());
            }
        }
        return Ok(tables);
    }
    for row in session.query(SQLITE_OTHER_TABLES, &name).await? {
        let [name, storage] = &row[..] else { continue };
        let count = format!("SELECT count(*) FROM {}", session.dialect.quote(storage.text()));
        let count: i64 = session
            .query(&count, &[])
            .await?
            .iter()
            .flatten()
            .map(Cell::as_int)
            .sum();
        tables.entry(name.text().to_owned()).or_default().deleted = -count;
    }
    Ok(tables)
}

/// Empties a MySQL table after probing for hidden foreign keys. The catalog hides those of tables that the user has no
/// privilege on, and InnoDB does not count cascaded deletions. But REPLACE updates a row in place only if no foreign
/// key references its table, so a trial REPLACE in a savepoint reveals them.
async fn delete_all_mysql(session: &mut Session, target: &TableAddress, table: &Table) -> Result<BTreeSet<String>> {
    let (name, delete) = (&table.sql, format!("DELETE FROM {}", table.sql));
    let stored = (0..table.columns.len()).filter(|at| !table.columns[*at].is_computed);
    let columns = stored.map(|at| table.quoted_column(at)).collect::<Vec<_>>().join(", ");
    let replace = format!("REPLACE INTO {name} ({columns}) SELECT {columns} FROM {name} LIMIT 1");
    let (is_unreferenced, has_deleted) = match dry_run(session, &replace).await {
        Ok((rows, written)) => (
            rows == 0 || (written.deleted == 0 && written.updated > 0),
            written.deleted > 0,
        ),
        // A constraint or a trigger has refused the trial.
        Err(Error::Wrong(_)) => (false, false),
        Err(error) => return Err(error),
    };
    let mut notes = BTreeSet::new();
    if is_unreferenced {
        return session.execute_batch(&delete).await.map(|()| notes);
    }
    // This also fails if a foreign key restricts the deletion.
    let (rows, written) = dry_run(session, &delete).await?;
    if written.deleted > rows {
        return Err(side_effect_error(
            "would delete rows of other tables through a trigger or a foreign key that this user cannot see",
        ));
    }
    let reasons = vec![catalog::name_param(target); 3];
    let has_trigger = written.updated + written.inserted > 0;
    if has_deleted && !has_trigger && session.query(MYSQL_REPLACE_MAY_DELETE, &reasons).await?.is_empty() {
        return Err(side_effect_error(
            "could delete or change rows of other tables through a trigger or a foreign key that this user cannot see",
        ));
    }
    if written.updated > 0 {
        notes.insert("emptying the table updated rows of other tables through a trigger".to_owned());
    }
    // The trial was inconclusive, so disable foreign keys to prevent hidden cascades.
    let unchecked = format!("SET foreign_key_checks = 0; {delete}; SET foreign_key_checks = 1");
    session.execute_batch(&unchecked).await?;
    let kept = "if a table that this user cannot see references this one, it keeps all its rows, including those whose parent row was deleted";
    notes.insert(kept.to_owned());
    Ok(notes)
}

/// Runs a statement in MySQL and rolls it back. Returns its affected rows, and what it wrote in all tables.
async fn dry_run(session: &mut Session, sql: &str) -> Result<(i64, RowWriteCounters)> {
    session.execute_batch("SAVEPOINT weir_trial").await?;
    let before = mysql_counters(session).await?;
    let rows = match session.execute(sql, &[]).await {
        Err(error @ Error::Unreachable(_)) => return Err(error),
        rows => rows,
    };
    let written = mysql_counters(session).await?.since(before);
    session.execute_batch("ROLLBACK TO SAVEPOINT weir_trial").await?;
    Ok((rows?.cast_signed(), written))
}

async fn mysql_counters(session: &mut Session) -> Result<RowWriteCounters> {
    let rows = session.query(MYSQL_WRITE_COUNTERS, &[]).await?;
    let value = |name: &str| {
        let row = rows.iter().find(|row| row.first().is_some_and(|it| it.text() == name));
        row.and_then(|row| row.get(1)).map_or(0, Cell::as_int)
    };
    Ok(RowWriteCounters {
        deleted: value("Handler_delete"),
        updated: value("Handler_update"),
        inserted: value("Handler_write"),
    })
}

impl RowWriteCounters {
    fn since(self, before: Self) -> Self {
        RowWriteCounters {
            deleted: self.deleted - before.deleted,
            updated: self.updated - before.updated,
            inserted: self.inserted - before.inserted,
        }
    }
}

fn side_effect_error(effect: &str) -> Error {
    Error::Wrong(format!(
        "emptying the table {effect}: omit --replace, or empty it yourself"
    ))
}
