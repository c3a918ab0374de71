//! From a file to rows. Each format gives its rows as JSON objects with a field for each column; [`row_builder`] finds key and value in them.

mod folder;
mod generated_keys;
mod hive;
mod row_builder;
mod settings;
mod stream;

use std::fs::File;
use std::io::{Read as _, Seek};
use std::path::PathBuf;

use generated_keys::GeneratedKeys;
use row_builder::RowBuilder;
pub use stream::copy_stream;

use crate::csv::{CsvReader, Header};
use crate::layout::KEYS;
use crate::split::RecordLimit;
use crate::text_file::TextFile;
use crate::{
    At, Charset, Decimal, Error, FieldTypes, Format, Layout, Origin, Result, Settings, Spool, json_lines, parquet,
};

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
    /// The limit that the size of a Parquet page follows.
    pub(crate) fn page_limit(&self, origin: Option<&Origin>) -> Result<RecordLimit> {
        let layout = Layout::of(&settings::of_table(self, origin, false), 1)?;
        Ok(RecordLimit::for_topic(layout.most_bytes))
    }
}

/// [`ImportOptions`], and the choices that apply only to files.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FileImport {
    /// The options that an import from a database has, too.
    pub options: ImportOptions,
    /// The decimal separator of CSV; by default it is detected.
    pub decimal: Option<Decimal>,
    /// The encoding of CSV or JSON; by default it is detected.
    pub charset: Option<Charset>,
    /// Keys are derived from the file's content and the row's number. [`ImportOptions::keys`] must be empty.
    pub generates_keys: bool,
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
    let mut import = FileImport::new(reading.clone());
    import.decimal = decimal;
    import.read(file, in_table)
}

/// The columns for which a file gives no type: those of CSV that are not declared as text.
pub fn untyped_columns(file: &File, reading: &ImportOptions) -> Result<Vec<String>> {
    FileImport::new(reading.clone()).untyped_columns(file)
}

impl FileImport {
    /// An import that detects everything else, and takes its keys from the file.
    pub fn new(options: ImportOptions) -> Self {
        FileImport {
            options,
            decimal: None,
            charset: None,
            generates_keys: false,
        }
    }

    /// Reads and checks all rows of a file, as [`read_with_types`] does.
    pub fn read(&self, file: File, in_table: FieldTypes) -> Result<Read> {
        let options = &self.options;
        let format = format_of(&file, options)?;
        if format != Format::Csv && (!options.texts.is_empty() || options.separator.is_some() || self.decimal.is_some())
        {
            return Err(Error::File(
                "--text, --separator and --decimal apply only to CSV files".to_owned(),
            ));
        }
        if format == Format::Parquet && self.charset.is_some() {
            return Err(Error::File("--encoding applies only to CSV and JSON files".to_owned()));
        }
        on_parquet_stack(file, |file| self.read_as(format, file, in_table))
    }

    /// See [`untyped_columns`].
    pub fn untyped_columns(&self, file: &File) -> Result<Vec<String>> {
        if format_of(file, &self.options)? != Format::Csv {
            return Ok(Vec::new());
        }
        let header = Header::read(&TextFile::open(file, self.charset)?, self)?;
        Ok(header.map_or_else(Vec::new, Header::untyped_columns))
    }

    fn read_as(&self, format: Format, file: File, in_table: FieldTypes) -> Result<Read> {
        let mut importer = Importer::new(&self.options)?;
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
        } else if let Some(csv) = CsvReader::survey(&text, self, &in_table, &mut importer.read.notes)? {
            importer.keys = csv.keys().to_vec();
            csv.read(|at, object| importer.take(at, object))?;
        }
        Ok(importer.finish())
    }

    fn generated_keys(&self, file: &File, path: &str) -> Result<Option<GeneratedKeys>> {
        self.generates_keys.then(|| GeneratedKeys::of(file, path)).transpose()
    }
}

/// Reads a file on a thread whose stack suffices for its Parquet schema.
fn on_parquet_stack<T: Send>(file: File, read: impl FnOnce(File) -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(parquet::stack_bytes(&file));
        let read = thread.spawn_scoped(scope, || read(file))?.join();
        // Parquet's library panics at some kinds of damage.
        read.unwrap_or_else(|_| Err(Error::File("the file is corrupt: export it again".to_owned())))
    })
}

fn format_of(mut file: &File, reading: &ImportOptions) -> Result<Format> {
    let mut beginning = Vec::new();
    file.rewind()?;
    file.take(BEGINNING_BYTES).read_to_end(&mut beginning)?;
    reading.format.map_or_else(|| Format::of_beginning(&beginning), Ok)
}

/// Validates and spools the rows of a file or a database table.
pub struct Importer<'r> {
    reading: &'r ImportOptions,
    keys: Vec<String>,
    /// The keys of the current file, if they are generated.
    generated: Option<GeneratedKeys>,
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
            generated: None,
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
            self.read.settings = self.settings(false);
        }
        self.read
    }

    /// Checks and keeps a row: an object with a field for each column.
    pub fn take(&mut self, at: At, object: &[u8]) -> Result<()> {
        let builder = match &mut self.builder {
            Some(builder) => builder,
            None => {
                let is_bytes = self.keys.is_empty() && self.generated.is_none() && row_builder::is_of_bytes(object);
                self.read.settings = self.settings(is_bytes);
                let layout = Layout::of(&self.read.settings, 1)?;
                settings::check_values(&layout, self.read.origin.as_ref(), is_bytes)?;
                self.builder.insert(RowBuilder::new(layout, self.keys.clone()))
            }
        };
        let (read, generated) = (&mut self.read, self.generated.as_mut().map(GeneratedKeys::next_key));
        let row = builder.row(object, generated).map_err(|problem| at.wrong(problem))?;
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

    fn settings(&self, is_bytes: bool) -> Settings {
        let mut origin = self.read.origin.clone();
        // The key type of an exported table does not apply to generated keys.
        if let (Some(origin), Some(_)) = (&mut origin, &self.generated) {
            origin.settings.remove(KEYS);
        }
        settings::of_table(self.reading, origin.as_ref(), is_bytes)
    }
}
