//! From a file to rows. Each format gives its rows as JSON objects with a field for each column; [`row_builder`] finds key and value in them.

mod row_builder;
mod settings;
mod stream;

use std::fs::File;
use std::io::{Read as _, Seek};
use std::path::PathBuf;

use row_builder::RowBuilder;
pub use stream::copy_stream;

use crate::csv::{CsvReader, Header};
use crate::split::RecordLimit;
use crate::{At, Decimal, Error, FieldTypes, Format, Layout, Origin, Result, Settings, Spool, json_lines, parquet};

/// So many bytes tell the format of a file.
const BEGINNING_BYTES: u64 = 4096;

/// How a file is imported.
#[derive(Debug, Clone)]
pub struct ImportOptions {
    /// Its format; else its first bytes say it.
    pub format: Option<Format>,
    /// The columns that make the key; else it has those of an export.
    pub keys: Vec<String>,
    /// Columns of CSV that are text, whatever they look like.
    pub texts: Vec<String>,
    /// What separates the cells of CSV; else its first lines say it.
    pub separator: Option<u8>,
    /// The table that the rows are for.
    pub destination: Destination,
    /// Where they are kept meanwhile.
    pub folder: PathBuf,
    /// Rows that have ended at this time are none.
    pub now_ms: i64,
}

impl ImportOptions {
    /// The maximum size of a record in the file.
    pub(crate) fn limit(&self, origin: Option<&Origin>) -> Result<RecordLimit> {
        let layout = Layout::of(&settings::of_table(self, origin, false), 1)?;
        Ok(RecordLimit::for_topic(layout.most_bytes))
    }
}

/// The table that rows are for.
#[derive(Debug, Clone)]
pub enum Destination {
    /// It is there, with these settings.
    Existing(Settings),
    /// It is made as the file says, but with these.
    New(Settings),
}

/// A file whose rows all fit their table.
#[derive(Debug)]
pub struct Read {
    /// Its rows.
    pub spool: Spool,
    /// How many they are, with those that a later one replaces.
    pub count: u64,
    /// Rows that are none, since they have ended.
    pub ended: u64,
    /// What it says of the table that it was made of.
    pub origin: Option<Origin>,
    /// How many keys of that table it lacks, because they were skipped when it was exported.
    pub missing: u64,
    /// The settings that the table has, or is to have.
    pub settings: Settings,
    /// What was decided on the way that its user should know.
    pub notes: Vec<String>,
}

/// Reads and checks all rows of a file.
pub fn read(file: File, reading: &ImportOptions) -> Result<Read> {
    read_with_types(file, reading, FieldTypes::default(), None)
}

/// The same for a table whose rows have these types. CSV columns take them or are refused. JSON and Parquet have types of their own,
/// so a difference is only noted. Without `decimal`, the cells of CSV show their decimal separator.
pub fn read_with_types(
    file: File,
    reading: &ImportOptions,
    in_table: FieldTypes,
    decimal: Option<Decimal>,
) -> Result<Read> {
    let format = format_of(&file, reading)?;
    if format != Format::Csv && (!reading.texts.is_empty() || reading.separator.is_some() || decimal.is_some()) {
        return Err(Error::File(
            "--text, --separator and --decimal apply only to CSV files".to_owned(),
        ));
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(parquet::stack_bytes(&file));
        let read = thread
            .spawn_scoped(scope, || read_as(format, file, reading, in_table, decimal))?
            .join();
        // Parquet's library panics at some kinds of damage.
        read.unwrap_or_else(|_| Err(Error::File("the file is corrupt: export it again".to_owned())))
    })
}

/// The columns for which a file gives no type: those of CSV that are not declared as text.
pub fn untyped_columns(file: &File, reading: &ImportOptions) -> Result<Vec<String>> {
    Ok(match format_of(file, reading)? {
        Format::Csv => Header::read(file, reading)?.map_or_else(Vec::new, Header::untyped_columns),
        Format::JsonLines | Format::Parquet => Vec::new(),
    })
}

fn format_of(mut file: &File, reading: &ImportOptions) -> Result<Format> {
    let mut beginning = Vec::new();
    file.rewind()?;
    file.take(BEGINNING_BYTES).read_to_end(&mut beginning)?;
    reading.format.map_or_else(|| Format::of_beginning(&beginning), Ok)
}

fn read_as(
    format: Format,
    file: File,
    reading: &ImportOptions,
    in_table: FieldTypes,
    decimal: Option<Decimal>,
) -> Result<Read> {
    let mut importer = Importer::new(reading)?;
    match format {
        Format::JsonLines => {
            importer.in_table = in_table;
            json_lines::read(&file, reading.limit(None)?, |at, object| importer.take(at, object))?;
        }
        Format::Csv => {
            if let Some(csv) = CsvReader::survey(&file, reading, &in_table, decimal, &mut importer.read.notes)? {
                importer.keys = csv.keys().to_vec();
                csv.read(|at, object| importer.take(at, object))?;
            }
        }
        Format::Parquet => {
            let file = parquet::Reader::open(file)?;
            (importer.read.origin, importer.in_table) = (file.origin()?, in_table);
            importer.read.missing = file.missing()?;
            let limit = reading.limit(importer.read.origin.as_ref())?;
            let notes = file.read(limit, |at, object| importer.take(at, object))?;
            importer.read.notes.extend(notes);
        }
    }
    Ok(importer.finish())
}

/// Validates and spools the rows of a file or a database table.
pub struct Importer<'r> {
    reading: &'r ImportOptions,
    keys: Vec<String>,
    /// From the first object on, which tells a table of bytes.
    builder: Option<RowBuilder>,
    /// Rows that differ from these types are noted.
    in_table: FieldTypes,
    read: Read,
}

impl<'r> Importer<'r> {
    /// One without rows.
    pub fn new(reading: &'r ImportOptions) -> Result<Self> {
        Ok(Importer {
            reading,
            keys: reading.keys.clone(),
            builder: None,
            in_table: FieldTypes::default(),
            read: Read {
                spool: Spool::new(&reading.folder, reading.now_ms)?,
                count: 0,
                ended: 0,
                origin: None,
                missing: 0,
                settings: Settings::new(),
                notes: Vec::new(),
            },
        })
    }

    /// There are no more objects.
    pub fn finish(mut self) -> Read {
        if self.builder.is_none() {
            self.read.settings = settings::of_table(self.reading, self.read.origin.as_ref(), false);
        }
        self.read
    }

    /// Checks and keeps a row: an object with a field for each column.
    pub fn take(&mut self, at: At, object: &[u8]) -> Result<()> {
        let read = &mut self.read;
        let builder = match &mut self.builder {
            Some(builder) => builder,
            None => {
                let is_bytes = self.keys.is_empty() && row_builder::is_of_bytes(object);
                read.settings = settings::of_table(self.reading, read.origin.as_ref(), is_bytes);
                let layout = Layout::of(&read.settings, 1)?;
                settings::check_values(&layout, read.origin.as_ref(), is_bytes)?;
                self.builder.insert(RowBuilder::new(layout, self.keys.clone()))
            }
        };
        let row = builder.row(object).map_err(|problem| at.wrong(problem))?;
        if !self.in_table.is_empty() {
            let conflicts = self.in_table.take_conflicts(row.value).into_iter();
            read.notes
                .extend(conflicts.map(|conflict| format!("{at}: {conflict}; the file's values were kept")));
        }
        match read.spool.put(row)? {
            true => read.count += 1,
            false => read.ended += 1,
        }
        Ok(())
    }
}
