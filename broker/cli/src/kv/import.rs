//! `weir kv import`. The whole file or folder is read and validated before any row is written.

use std::fs::File;

use clap::{Args, ValueHint};
use files::{Decimal, Destination, FieldTypes, Format, ImportOptions, Layout, Origin, Totals, has_schemas};
use model::Values;
use model::columns::{self, Columns};
use model::text_encoding::Charset;

use super::transfer::folder::Folder;
use super::transfer::key_matcher::KeyMatcher;
use super::transfer::log::Log;
use super::transfer::schema_rows::ImportTable;
use super::transfer::{
    self, FormatName, STDIO_NAME, declaration, field_types, memory, now_ms, plural, run_blocking, schema_rows, source,
    table_writer, with_hint,
};
use super::{TableArgs, database};
use crate::cluster_args::ClusterArgs;
use crate::confirm::warn;
use crate::error::{ToolError, bail, failed};
use crate::http_client::HttpClient;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Source: a file, a folder of Parquet files, an s3://, gs:// or az:// URL, or - for standard input. Or a database: postgres://…, mysql://…,
    /// sqlite:FILE
    #[arg(value_hint = ValueHint::AnyPath)]
    file: String,
    /// Comma-separated key columns; customer.id is a nested field [default: _key, as in an export; otherwise the primary key]
    #[arg(long, value_name = "COLUMN", value_delimiter = ',')]
    key: Vec<String>,
    /// Generate keys from a hash of the file and the row number; importing the same file again overwrites its rows
    #[arg(long, conflicts_with = "key")]
    generate_key: bool,
    /// Column types of a new table, such as "id bigint primary key, total numeric(12,2)" [default: those of a database or Parquet file]
    #[arg(long, value_name = "COLUMNS")]
    columns: Option<Columns>,
    /// Make a new table reject rows that do not fit its columns; let the source extend the columns of a strict table
    #[arg(long)]
    strict: bool,
    /// Character encoding of CSV or JSON, such as windows-1252, shift_jis or utf-16 [default: UTF-8, or by byte-order mark]
    #[arg(long, value_name = "NAME")]
    encoding: Option<Charset>,
    /// File format [default: detected from the content]
    #[arg(long, value_enum)]
    format: Option<FormatName>,
    /// CSV columns or partition folders to import as text, regardless of their content
    #[arg(long, value_name = "COLUMN", value_delimiter = ',')]
    text: Vec<String>,
    /// CSV field separator [default: comma, semicolon, tab or |, detected from the first lines]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_separator)]
    separator: Option<u8>,
    /// CSV decimal separator: point reads 1,234.5 as a number, comma reads 1.234,5 [default: detected; an ambiguous file is an error]
    #[arg(long, value_name = "point|comma")]
    decimal: Option<Decimal>,
    /// Skip or keep CSV rows of totals, which have a label such as Total or the sums of the rows above [default: such a row is an error]
    #[arg(long, value_name = "skip|keep")]
    totals: Option<Totals>,
    /// If several rows have the same key, keep the last one instead of failing
    #[arg(long)]
    allow_duplicates: bool,
    /// Import a Parquet export even if it is missing keys that its table skipped
    #[arg(long)]
    allow_skipped: bool,
    /// Setting for a newly created table, such as kv.key=int
    #[arg(long, short = 'c', value_name = "NAME=VALUE", value_parser = parse_setting)]
    config: Vec<(String, String)>,
    /// Number of partitions of a newly created table [default: as recorded in a Parquet export; otherwise 1]
    #[arg(long, short = 'p', value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Validate the file without writing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    database: database::import::DatabaseImportArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

enum Input {
    File(File),
    Folder(Folder),
}

pub(super) async fn run(args: &ImportArgs) -> Result<(), ToolError> {
    let name = &args.table.table;
    let csv_only = args.separator.is_some() || args.decimal.is_some() || args.totals.is_some() || !args.text.is_empty();
    let file_only = csv_only || args.format.is_some() || args.encoding.is_some() || args.generate_key;
    let columns = args.given_columns()?;
    let is_strict = columns.as_ref().is_some_and(|it| it.is_strict);
    let needs_columns = columns.as_ref() != Some(&Columns::default());
    if let Some(db_table) = args.database.database_table(name, &args.file, file_only)? {
        let import = database::import::Import {
            cluster: &args.cluster,
            name,
            db_table: &db_table,
            partitions: args.partitions.unwrap_or(1),
            dry_run: args.dry_run,
            allow_duplicates: args.allow_duplicates,
            is_strict,
            needs_columns,
            options: &|existing| args.import_options(existing),
        };
        return args.database.run(&import).await;
    }
    let location = (args.file != STDIO_NAME)
        .then(|| transfer::parse_location(&args.file))
        .transpose()?;
    let cluster = args.cluster.connect().await?;
    let existing = Log::find(&cluster, name).await?;
    let mut import = args.import_options(existing.as_ref())?;
    let label = if location.is_some() {
        args.file.as_str()
    } else {
        "standard input"
    };
    let input = match &location {
        Some(location) => match Folder::list(location).await? {
            Some(folder) => Input::Folder(folder),
            None => Input::File(source::open(location, &import).await?),
        },
        None => Input::File(source::spool_stdin(&import)?),
    };
    let table = ImportTable::new(name, &import.destination);
    let read_error = |problem: files::Error| failed!("{label}: {problem}\n  nothing was written");
    let types = match (&existing, &input) {
        (Some(log), Input::File(file)) => {
            args.field_types(log, import.untyped_columns(file).map_err(read_error)?)
                .await?
        }
        (Some(log), Input::Folder(_)) => args.field_types(log, Vec::new()).await?,
        (None, _) => FieldTypes::default(),
    };
    let read = match input {
        Input::File(file) => run_blocking(move || import.read(file, types)).await,
        Input::Folder(folder) => {
            // A folder's name says nothing about its files, even if it ends in `.csv`.
            import.format = args.format.map(Format::from);
            folder.read(import, types).await
        }
    };
    let mut read = read.map_err(read_error)?;
    match transfer::incomplete_warning(label, read.missing) {
        Some(problem) if args.allow_skipped => warn(&problem),
        Some(problem) => bail!("{problem}\n  nothing was written; to accept that, add --allow-skipped"),
        None => {}
    }
    let positions = (!args.allow_duplicates).then_some(&read.positions);
    let rows = read.spool.finish().map_err(read_error)?;
    let rows = KeyMatcher::default()
        .distinct_rows(rows, positions, &args.cluster, existing.as_ref())
        .await?
        .map_err(read_error)?;
    let replaced = (read.count > rows.count()).then(|| {
        format!(
            "skipped {} with a duplicate key; the last row wins",
            plural(read.count - rows.count(), "row")
        )
    });
    let expired = (read.ended > 0).then(|| format!("skipped {} that had expired", plural(read.ended, "row")));
    for note in read.notes.into_iter().chain(replaced).chain(expired) {
        eprintln!("weir: {label}: {note}");
    }
    let partitions = match &existing {
        Some(log) => log.topic.partitions.len() as i32,
        None => args
            .partitions
            .or(read.origin.as_ref().map(Origin::partitions))
            .unwrap_or(1),
    };
    memory::check_rows_fit(&cluster, rows.count(), partitions as usize).await?;
    let rows = table
        .encode(&cluster, rows, &mut read.settings, read.has_encoded_values)
        .await?;
    let rows = match &read.origin {
        Some(origin) => schema_rows::check_reader_schema(&cluster, origin, name, rows).await?,
        None => rows,
    };
    if args.dry_run {
        eprintln!("would import {} into {name}", plural(rows.count(), "row"));
        return Ok(());
    }
    let topic = match existing {
        Some(log) => {
            declaration::extend(&log, &read.settings, is_strict).await?;
            log.topic
        }
        None => {
            let mut settings = table_writer::inherited_settings(&cluster, name, &read.settings).await;
            settings.extend(table.wanted);
            let created = declaration::create(&cluster, name, settings, partitions, needs_columns).await;
            created.map_err(|problem| with_hint(problem, "no row was written"))?
        }
    };
    memory::import_rows(&args.cluster, cluster, &topic, &read.settings, rows).await
}

impl ImportArgs {
    /// The columns that override the source's. `None` if `--config` gives the whole declaration.
    fn given_columns(&self) -> Result<Option<Columns>, ToolError> {
        let mut given = self.columns.clone().unwrap_or_default();
        given.is_strict |= self.strict;
        match self.config.iter().any(|(name, _)| name == columns::SETTING) {
            true if given != Columns::default() => Err(ToolError::usage(
                "--columns and --strict set kv.columns: omit --config kv.columns",
            )),
            is_set => Ok((!is_set).then_some(given)),
        }
    }

    /// Returns the table's field types. An import does not require read permission, so a failed scan is only a warning.
    async fn field_types(&self, log: &Log, columns: Vec<String>) -> Result<FieldTypes, ToolError> {
        if Layout::of(&log.settings, 1)?.values == Values::Bytes && !has_schemas(&log.settings) {
            return Ok(FieldTypes::default());
        }
        let (name, is_untyped) = (&log.topic.name, !columns.is_empty());
        match field_types::scan(&HttpClient::new(&self.cluster)?, name, columns).await {
            Err(ToolError::Failed(problem)) => {
                if is_untyped {
                    eprintln!(
                        "weir: cannot read the field types of {name}: {problem}\n  types are inferred from the file alone; mark text \
                         columns with --text"
                    );
                }
                Ok(FieldTypes::default())
            }
            types => types,
        }
    }

    fn import_options(&self, existing: Option<&Log>) -> Result<ImportOptions, ToolError> {
        let destination = match existing {
            Some(log) if self.settings_differ_from(log) => {
                bail!(
                    "{} already exists and does not match --config or --partitions: omit them, or import into a new table",
                    log.topic.name
                );
            }
            Some(log) => Destination::Existing(log.settings.clone().into_iter().chain(self.config.clone()).collect()),
            None => Destination::New(self.config.iter().cloned().collect()),
        };
        // Trust a `.csv` extension: a CSV title or header can start like JSON.
        let by_extension = Format::of_name(&self.file).filter(|format| *format == Format::Csv);
        Ok(ImportOptions {
            format: self.format.map(Format::from).or(by_extension),
            keys: match &self.columns {
                Some(given) if self.key.is_empty() && !self.generate_key => given.key.clone(),
                _ => self.key.clone(),
            },
            texts: self.text.clone(),
            separator: self.separator,
            destination,
            folder: std::env::temp_dir(),
            now_ms: now_ms(),
            decimal: self.decimal,
            totals: self.totals,
            charset: self.encoding,
            generates_keys: self.generate_key,
            columns: self.given_columns()?,
        })
    }

    fn settings_differ_from(&self, log: &Log) -> bool {
        self.partitions
            .is_some_and(|count| count as usize != log.topic.partitions.len())
            || self.config.iter().any(|(name, value)| match log.settings.get(name) {
                Some(actual) => actual != value,
                None => (name.as_str(), value.as_str()) != ("kv.value", "json"),
            })
    }
}

fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"\\t" | b"tab" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, such as ';' or '\\t'"),
    }
}

fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
