//! Imports a file as rows. Each format produces JSON objects with one field per column, from which [`row_builder`]
//! extracts the key and value.

mod declaration;
mod duplicates;
mod folder;
mod generated_keys;
mod hive;
mod key_spellings;
mod row_builder;
mod settings;
mod stream;

use std::fs::File;
use std::io::{Read as _, Seek};
use std::path::PathBuf;

use declaration::Declaration;
pub use declaration::{Fallback, SourceColumn};
pub use duplicates::Positions;
use generated_keys::GeneratedKeys;
pub(crate) use key_spellings::KeyPart;
pub use key_spellings::KeySpellings;
use model::MIN_EXPIRY_MS;
use model::columns::Columns;
use model::text_encoding::Charset;
use row_builder::RowBuilder;

use crate::columns::EXPIRES;
use crate::csv::{CsvReader, Header};
use crate::details::is_exempt_from_ttl;
use crate::layout::{KEY_SETTING, TTL_SETTING, declared_columns};
use crate::split::RecordLimit;
use crate::text_file::TextFile;
use crate::{
    At, Decimal, Details, Error, FieldTypes, Format, Layout, Origin, Result, Row, Settings, Spool, Totals, json_lines,
    parquet,
};

/// Number of leading bytes used to detect the format.
const SNIFF_BYTES: u64 = 4096;

/// How a file or a database table is imported.
#[derive(Debug, Clone)]
pub struct ImportOptions {
    /// If `None`, the format is detected from the first bytes.
    pub format: Option<Format>,
    /// The key columns. If empty, the `_key` or `_key_base64` column of an export is used.
    pub keys: Vec<String>,
    /// CSV columns to read as text, without type inference.
    pub texts: Vec<String>,
    /// The CSV separator. If `None`, it is detected from the first lines.
    pub separator: Option<u8>,
    pub destination: Destination,
    /// The directory for temporary files.
    pub folder: PathBuf,
    /// The current time. Rows that have expired by then are skipped.
    pub now_ms: i64,
    /// The decimal separator of CSV; by default it is detected.
    pub decimal: Option<Decimal>,
    /// What to do with rows of totals in CSV; by default they are an error.
    pub totals: Option<Totals>,
    /// The encoding of CSV or JSON; by default UTF-8. A byte-order mark overrides it.
    pub charset: Option<Charset>,
    /// Keys are derived from the file's content and the row's number. [`ImportOptions::keys`] must be empty.
    pub generates_keys: bool,
    /// The user's columns and strictness, which may be empty. If set, [`Read::settings`] declares the source's columns, or extends the
    /// table's declaration with them.
    pub columns: Option<Columns>,
}

/// The table that rows are imported into.
#[derive(Debug, Clone)]
pub enum Destination {
    /// An existing table with these settings.
    Existing(Settings),
    /// A new table. These settings override those in the file.
    New(Settings),
}

/// The validated rows of an import.
#[derive(Debug)]
pub struct Read {
    pub spool: Spool,
    /// Number of rows, including those that a later row with the same key replaces.
    pub count: u64,
    pub positions: Positions,
    /// Whether any row has [`Details::encoded`], so that it comes from a table with schemas.
    pub has_encoded_values: bool,
    /// Number of rows that were skipped because they have expired.
    pub ended: u64,
    /// Metadata of the table that the file was exported from.
    pub origin: Option<Origin>,
    /// Number of the source table's keys that the export skipped.
    pub missing: u64,
    /// The settings of the existing table, or those to create it with.
    pub settings: Settings,
    /// Warnings for the user about decisions made during the import.
    pub notes: Vec<String>,
}

impl ImportOptions {
    /// Detects the format, and takes the keys from the source.
    pub fn new(destination: Destination, now_ms: i64) -> Self {
        ImportOptions {
            format: None,
            keys: Vec::new(),
            texts: Vec::new(),
            separator: None,
            destination,
            folder: std::env::temp_dir(),
            now_ms,
            decimal: None,
            totals: None,
            charset: None,
            generates_keys: false,
            columns: None,
        }
    }

    /// The record size limit from which the maximum Parquet page size is derived.
    pub(crate) fn page_limit(&self, origin: Option<&Origin>) -> Result<RecordLimit> {
        let layout = Layout::of(&settings::for_table(self, origin, false), 1)?;
        Ok(RecordLimit::for_topic(layout.most_bytes))
    }

    /// Reads and checks all rows of a file, for a table whose fields have the types `in_table`. CSV columns must match them. JSON and
    /// Parquet have their own types, so a mismatch is only a warning.
    pub fn read(&self, file: File, in_table: FieldTypes) -> Result<Read> {
        let format = format_of(&file, self)?;
        let has_csv_options = self.separator.is_some() || self.decimal.is_some() || self.totals.is_some();
        if format != Format::Csv && (has_csv_options || !self.texts.is_empty()) {
            bail!("--text, --separator, --decimal and --totals apply only to CSV files");
        }
        if format == Format::Parquet && self.charset.is_some() {
            bail!("--encoding applies only to CSV and JSON files");
        }
        run_with_parquet_stack(file, |file| self.read_as(format, file, in_table))
    }

    /// The columns for which a file gives no type: those of CSV that are not declared as text.
    pub fn untyped_columns(&self, file: &File) -> Result<Vec<String>> {
        if format_of(file, self)? != Format::Csv {
            return Ok(Vec::new());
        }
        let header = Header::read(&TextFile::open(file, self.charset)?, self)?;
        Ok(header.map_or_else(Vec::new, Header::untyped_columns))
    }

    /// The columns that the table has, or that the user has given for a new one.
    pub(crate) fn declared(&self) -> Result<Columns> {
        Ok(Declaration::new(&self.destination, self.columns.as_ref())?.columns)
    }

    fn read_as(&self, format: Format, file: File, in_table: FieldTypes) -> Result<Read> {
        let mut importer = Importer::new(self)?;
        importer.generated = self.generated_keys(&file, "")?;
        if format == Format::Parquet {
            importer.in_table = in_table;
            folder::read_rows(&mut importer, &parquet::Reader::open(file)?, &[])?;
            return Ok(importer.finish());
        }
        let text = TextFile::open(&file, self.charset)?;
        importer.read.notes.extend(text.warning.clone());
        if format == Format::JsonLines {
            importer.in_table = in_table;
            json_lines::read(&text, |at, object| importer.take(at, object))?;
        } else if let Some(csv) = CsvReader::infer_types(&text, self, &in_table, &mut importer.read.notes)? {
            (importer.keys, importer.is_csv) = (csv.keys().to_vec(), true);
            csv.read(|at, object| importer.take(at, object))?;
        }
        Ok(importer.finish())
    }

    fn generated_keys(&self, file: &File, path: &str) -> Result<Option<GeneratedKeys>> {
        self.generates_keys.then(|| GeneratedKeys::of(file, path)).transpose()
    }
}

/// Reads a file on a thread whose stack suffices for its Parquet schema.
fn run_with_parquet_stack<T: Send>(file: File, read: impl FnOnce(File) -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(parquet::stack_bytes(&file));
        let read = thread.spawn_scoped(scope, || read(file))?.join();
        // The `parquet` crate panics on some corrupt files.
        read.unwrap_or_else(|_| Err(Error::File("the file is corrupt: export it again".to_owned())))
    })
}

fn format_of(mut file: &File, options: &ImportOptions) -> Result<Format> {
    let mut prefix = Vec::new();
    file.rewind()?;
    file.take(SNIFF_BYTES).read_to_end(&mut prefix)?;
    options.format.map_or_else(|| Format::detect(&prefix), Ok)
}

/// Validates and spools the rows of a file or a database table.
pub struct Importer<'r> {
    options: &'r ImportOptions,
    keys: Vec<String>,
    /// The keys of the current file, if they are generated.
    generated: Option<GeneratedKeys>,
    /// Created at the first row, which shows whether the values are raw bytes.
    builder: Option<RowBuilder>,
    /// The existing table's field types. A mismatch produces a warning.
    in_table: FieldTypes,
    declaration: Declaration,
    is_csv: bool,
    /// Whether the `kv.key` of a new table was derived from the source's columns, and not chosen by the user.
    pub is_key_format_inferred: bool,
    /// The `kv.ttl.ms` of the destination.
    ttl_ms: Option<i64>,
    /// The write time of rows in a snapshot that has a `kv.ttl.ms`, but no timestamps.
    default_timestamp: Option<i64>,
    read: Read,
}

impl<'r> Importer<'r> {
    pub fn new(options: &'r ImportOptions) -> Result<Self> {
        Ok(Importer {
            declaration: Declaration::new(&options.destination, options.columns.as_ref())?,
            is_csv: false,
            is_key_format_inferred: false,
            ttl_ms: None,
            default_timestamp: None,
            options,
            keys: options.keys.clone(),
            generated: None,
            builder: None,
            in_table: FieldTypes::default(),
            read: Read {
                spool: Spool::new(&options.folder, options.now_ms)?,
                count: 0,
                positions: Positions::default(),
                has_encoded_values: false,
                ended: 0,
                origin: None,
                missing: 0,
                settings: Settings::new(),
                notes: Vec::new(),
            },
        })
    }

    /// Call before the rows that have these columns.
    pub fn add_source(&mut self, columns: Vec<SourceColumn>) {
        self.declaration.add_source(columns);
    }

    /// Call after the last row.
    pub fn finish(mut self) -> Read {
        match &self.builder {
            Some(builder) => {
                // One source writes each time in one way.
                let has_uniform_times =
                    self.declaration.has_source && matches!(self.options.destination, Destination::New(_));
                self.read.spool.key_parts =
                    builder.key_parts(&self.declaration.columns, self.is_csv, has_uniform_times);
            }
            None => {
                self.read.settings = self.settings(false);
                // Without rows, a conflicting key does no harm.
                _ = self.declare_key();
            }
        }
        self.declaration.sync(&mut self.read.settings);
        self.read
    }

    /// Validates and spools a row, given as a JSON object with one field per column.
    pub fn take(&mut self, at: At, object: &[u8]) -> Result<()> {
        let builder = match &mut self.builder {
            Some(builder) => builder,
            None => {
                let builder = self.start(object)?;
                self.builder.insert(builder)
            }
        };
        let (read, generated) = (&mut self.read, self.generated.as_mut().map(GeneratedKeys::next_key));
        let row = builder
            .build_row(object, generated)
            .map_err(|problem| at.error(problem))?;
        let warning = self
            .declaration
            .observe(row.key, row.value)
            .map_err(|problem| at.error(problem))?;
        read.notes.extend(warning.map(|warning| format!("{at}: {warning}")));
        if !self.in_table.is_empty() {
            let conflicts = self.in_table.take_conflicts(row.value).into_iter();
            read.notes
                .extend(conflicts.map(|conflict| format!("{at}: {conflict}; the file's values were kept")));
        }
        let mut details = Details::parse(row.details).map_err(|problem| at.error(problem))?;
        read.has_encoded_values |= details.encoded.is_some();
        let completed;
        let row = match (details.timestamp.or(row.expires), self.default_timestamp) {
            (None, Some(timestamp)) if !is_exempt_from_ttl(row.key) => {
                details.timestamp = Some(timestamp);
                completed = details.to_json();
                Row {
                    details: &completed,
                    ..row
                }
            }
            _ => row,
        };
        let has_expired = row.expires.is_none() && details.has_expired(self.ttl_ms, self.options.now_ms);
        if !has_expired && read.spool.put(row)? {
            read.positions.add_row(read.count, at);
            read.count += 1;
            return Ok(());
        }
        read.ended += 1;
        match row.expires.filter(|expiry| *expiry < MIN_EXPIRY_MS) {
            Some(expiry) => Err(at.error(format!(
                "{EXPIRES} is {expiry}, which is before September 2001, so the row would be lost: use milliseconds since 1970, \
                 not seconds, or leave it empty"
            ))),
            None => Ok(()),
        }
    }

    fn start(&mut self, first_row: &[u8]) -> Result<RowBuilder> {
        let details = row_builder::details_of(first_row);
        if details.encoded.is_some() && self.read.origin.is_none() {
            // The schemas declare the columns, whatever types the source has given them.
            self.declaration = Declaration::new(&self.options.destination, self.options.columns.as_ref())?;
        }
        let lacks_keys = self.keys.is_empty() && self.generated.is_none();
        let is_bytes = lacks_keys && row_builder::is_bytes_row(first_row);
        if lacks_keys && !row_builder::has_key_column(first_row) {
            self.keys.clone_from(&self.declaration.columns.key);
        }
        self.declare_key()?;
        self.read.settings = self.settings(is_bytes);
        self.inherit_settings(details);
        self.declaration.sync(&mut self.read.settings);
        let (layout, origin) = (Layout::of(&self.read.settings, 1)?, self.read.origin.as_ref());
        settings::check_value_format(&layout, origin, is_bytes)?;
        self.ttl_ms = layout.ttl_ms;
        let has_ttl = |origin: &&Origin| Layout::of(&origin.settings, 1).is_ok_and(|it| it.ttl_ms.is_some());
        self.default_timestamp = origin.filter(has_ttl).map(|origin| origin.taken_ms);
        let exported = origin.map(|it| declared_columns(&it.settings)).unwrap_or_default();
        Ok(RowBuilder::new(layout, self.keys.clone(), exported))
    }

    /// Gives a new table the settings that a row's details record, unless the user has chosen others.
    fn inherit_settings(&mut self, details: Details) {
        let Destination::New(given) = &self.options.destination else {
            return;
        };
        let is_chosen = given.contains_key(KEY_SETTING) && !self.is_key_format_inferred;
        let keeps_keys = self.keys.is_empty() && self.generated.is_none();
        let settings = &mut self.read.settings;
        if let Some(format) = details.key.filter(|_| keeps_keys && !is_chosen) {
            settings.insert(KEY_SETTING.to_owned(), format);
        }
        if let Some(ttl_ms) = details.ttl {
            settings.entry(TTL_SETTING.to_owned()).or_insert(ttl_ms.to_string());
        }
    }

    fn declare_key(&mut self) -> Result<()> {
        match self.keys.is_empty() && self.generated.is_none() {
            true => Ok(()),
            false => self.declaration.set_key(&self.keys),
        }
    }

    fn settings(&self, is_bytes: bool) -> Settings {
        let mut origin = self.read.origin.clone();
        // The key type of an exported table does not apply to generated keys.
        if let (Some(origin), Some(_)) = (&mut origin, &self.generated) {
            origin.settings.remove(KEY_SETTING);
        }
        settings::for_table(self.options, origin.as_ref(), is_bytes)
    }
}
