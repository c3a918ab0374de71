//! Reads rows from an external table. Never writes to the database.

mod difference;
pub(crate) mod object;
mod query;
mod watermarks;

use files::columns::{DETAILS, EXPIRES, KEY, VALUE};
use files::split::RecordLimit;
use files::{At, Destination, Fallback, ImportOptions, Importer, Read, SourceColumn, quoted};

use crate::catalog::Table;
use crate::column_type::Kind;
use crate::session::{Access, Session};
use crate::value::Cell;
use crate::{Error, Result, TableAddress};
pub use difference::{changed, count_missing};
pub(crate) use query::select_expr;
pub use watermarks::{PollRange, Watermark, Watermarks};

/// A reader for an external table or view. It must not be reused after an error.
pub struct Source {
    session: Session,
    origin: TableAddress,
    /// The table at the previous read.
    previous: Option<Table>,
}

impl Source {
    /// Connects to the database.
    pub async fn open(origin: &TableAddress) -> Result<Self> {
        let session = Session::open(&origin.address, Access::Read).await?;
        let origin = origin.clone();
        Ok(Source {
            session,
            origin,
            previous: None,
        })
    }

    /// Reads and validates all rows from one consistent snapshot.
    pub async fn read(&mut self, options: ImportOptions) -> Result<Read> {
        let table = self.describe().await?;
        self.select(&table, "", &[], options).await
    }

    /// Reads the rows whose `column` is in `range`. Also returns the column's highest value from before the read.
    pub async fn poll(
        &mut self,
        column: &str,
        range: &PollRange,
        options: ImportOptions,
    ) -> Result<(Option<Watermark>, Read)> {
        let table = self.describe().await?;
        let at = table.require_column(column, "--changed")?;
        let highest = self.session.query(&query::select_max(&table, at)?, &[]).await?;
        let highest = highest.into_iter().flatten().find(|cell| *cell != Cell::Null);
        let (filter, cells) = query::range_filter(&table, at, range);
        Ok((
            highest.map(Watermark),
            self.select(&table, &filter, &cells, options).await?,
        ))
    }

    async fn describe(&mut self) -> Result<Table> {
        self.session
            .reconnect_if_idle(&self.origin.address, Access::Read)
            .await?;
        let table = Table::describe(&mut self.session, &self.origin).await?;
        let advice = "the table does not exist, or this user cannot see it: specify it with --table";
        table.ok_or_else(|| Error::Wrong(advice.to_owned()))
    }

    fn source_columns(&self, table: &Table, reads_all: bool, options: &ImportOptions) -> Result<Vec<SourceColumn>> {
        let is_strict = options.columns.as_ref().is_some_and(|given| given.is_strict);
        // The types of such a table may only be inferred.
        if table.is_created_by_export() && table.find_column(KEY).is_some() && !is_strict {
            return Ok(Vec::new());
        }
        let (Destination::Existing(settings) | Destination::New(settings)) = &options.destination;
        let layout = files::Layout::of(settings, 1)?;
        // A column that was left undeclared may have its misfits in rows that this read skips.
        let is_checked = |it: &SourceColumn| {
            let is_new = self
                .previous
                .as_ref()
                .is_some_and(|table| table.find_column(&it.column.name).is_none());
            reads_all
                || is_new
                || it.fallback != Some(Fallback::Undeclare)
                || layout.columns().get(&it.column.name).is_some()
        };
        Ok(table
            .columns
            .iter()
            .filter_map(|it| it.to_source(table.dialect))
            .filter(is_checked)
            .collect())
    }

    async fn select(
        &mut self,
        table: &Table,
        filter: &str,
        cells: &[Cell],
        mut options: ImportOptions,
    ) -> Result<Read> {
        let key = table.key_columns(&options.keys)?;
        let has_key_format = matches!(&options.destination, Destination::New(given) if given.contains_key("kv.key"));
        fill_options(&mut options, table, &key);
        let limit = record_limit(&options);
        let sql = format!("{} {filter}", query::select_all(table, &key, limit.bytes()));
        let (mut importer, mut number) = (Importer::new(&options)?, 0);
        importer.is_key_format_inferred = !has_key_format;
        importer.add_source(self.source_columns(table, filter.is_empty(), &options)?);
        self.previous = Some(table.clone());
        let are_bytes: Vec<_> = table.columns.iter().map(|it| it.kind == Kind::Bytes).collect();
        let mut visit = |mut row: Vec<Cell>| {
            number += 1;
            let fits = row.pop().is_some_and(|fits| fits != Cell::Null);
            let object = fits.then(|| object::from_row(table, &row));
            let Some(object) = object.filter(|object| object.len() <= limit.bytes()) else {
                let name = match key.iter().any(|at| row.get(*at) == Some(&Cell::Null)) {
                    true => format!("row number {number}"),
                    false => row_name(table, &row, &key),
                };
                let advice = "shorten it, or import a view without it";
                return Err(Error::Wrong(limit.exceeded(&name, advice)));
            };
            let taken = importer.take(At::Row(number), object.as_bytes());
            taken.map_err(|problem| match problem {
                files::Error::Row { problem, .. } => {
                    Error::Wrong(format!("{}: {problem}", row_name(table, &row, &key)))
                }
                other => other.into(),
            })
        };
        self.session.for_each_row(&sql, cells, &are_bytes, &mut visit).await?;
        Ok(importer.finish())
    }
}

/// The same limit as for a record in a file.
fn record_limit(options: &ImportOptions) -> RecordLimit {
    let (Destination::Existing(settings) | Destination::New(settings)) = &options.destination;
    let max_message_bytes = settings.get("max.message.bytes").and_then(|it| it.parse().ok());
    RecordLimit::for_topic(max_message_bytes.unwrap_or(0))
}

/// Names a row by its key, for a message.
fn row_name(table: &Table, row: &[Cell], key: &[usize]) -> String {
    let key: Vec<_> = key.iter().map(|at| object::display_cell(table, row, *at)).collect();
    format!("row {}", quoted(key.join("/")))
}

/// Fills in options from the table's schema: the key columns and, for a new table, `kv.key` and `kv.value`.
fn fill_options(options: &mut ImportOptions, table: &Table, key: &[usize]) {
    let names = key.iter().map(|at| table.columns[*at].name.clone());
    options.keys = names.filter(|name| key.len() > 1 || name != KEY).collect();
    let Destination::New(settings) = &mut options.destination else {
        return;
    };
    let parts = key.iter().map(|at| table.columns[*at].kind == Kind::Integer);
    let parts: Vec<_> = parts.map(|is_whole| if is_whole { "int" } else { "string" }).collect();
    if parts != ["string"] {
        settings.entry("kv.key".to_owned()).or_insert_with(|| parts.join("/"));
    }
    let is_value =
        |at: usize| key.contains(&at) || [VALUE, EXPIRES, DETAILS].contains(&table.columns[at].name.as_str());
    if table.find_column(VALUE).is_some() && (0..table.columns.len()).all(is_value) {
        settings
            .entry("kv.value".to_owned())
            .or_insert_with(|| "bytes".to_owned());
    }
}
