//! `weir sql`: runs one query over HTTP on the brokers' client port.

use std::io::{self, BufWriter, Write};

use clap::{Args, ValueEnum};
use model::text_encoding::TextReader;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::cluster_args::{ClusterArgs, block_on};
use super::confirm::warn;
use super::error::{ToolError, failed};
use super::http_client::HttpClient;
use super::output::{Cell, Format, OutputArgs, Page, Report};

const NUMERIC_TYPES: [&str; 6] = ["smallint", "integer", "bigint", "real", "double precision", "numeric"];

/// Arguments of `weir sql`.
#[derive(Debug, Args)]
pub struct SqlArgs {
    /// SQL query, such as "select city, count(*) from users group by city"; - reads it from standard input
    #[arg(value_name = "QUERY")]
    query: String,
    /// Output format
    #[arg(long, value_enum, default_value = "table", value_name = "FORMAT")]
    output: RowFormat,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum RowFormat {
    /// Human-readable columns
    Table,
    /// One document with "columns" and "rows"
    Json,
    /// A header line, then one line per row; NULL is an empty unquoted field
    Csv,
}

/// The response to `POST /sql`. Values stay raw JSON, so that numbers keep their precision.
#[derive(Serialize, Deserialize)]
struct QueryResponse<'a> {
    columns: Vec<Column>,
    #[serde(borrow)]
    rows: Vec<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
struct Warnings {
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Column {
    name: String,
    #[serde(rename = "type")]
    kind: String,
}

pub(super) fn run(args: &SqlArgs) -> Result<(), ToolError> {
    let query = match args.query.as_str() {
        "-" => io::read_to_string(TextReader::new(io::stdin())),
        query => Ok(query.to_owned()),
    };
    let query = query.map_err(|problem| failed!("cannot read the query: {problem}"))?;
    block_on(async { run_query(&HttpClient::new(&args.cluster)?, query, args.output).await })
}

/// Runs a query and prints its result.
pub(super) async fn run_query(http: &HttpClient, query: String, output: RowFormat) -> Result<(), ToolError> {
    let body = http.post("/sql", query).await?.body;
    let Warnings { warnings } = serde_json::from_slice(&body).map_err(ToolError::undecodable)?;
    // Warnings quote field names and keys, which any producer can choose.
    warnings.iter().for_each(|it| warn(&it.replace(char::is_control, " ")));

    let decode = || serde_json::from_slice::<QueryResponse<'_>>(&body).map_err(ToolError::undecodable);
    match output {
        RowFormat::Table => OutputArgs::of(Format::Table).show(&decode()?),
        RowFormat::Json => io::stdout().write_all(&body).map_err(ToolError::from_output),
        RowFormat::Csv => decode()?.write_csv().map_err(ToolError::from_output),
    }
}

impl QueryResponse<'_> {
    fn write_csv(&self) -> io::Result<()> {
        let mut out = BufWriter::new(io::stdout().lock());
        let names: Vec<_> = self.columns.iter().map(|column| csv_field(&column.name)).collect();
        writeln!(out, "{}", names.join(","))?;
        for row in &self.rows {
            let fields = row.iter().map(|value| match value_text(value) {
                Some(text) if value.get().starts_with('"') => csv_field(&text),
                other => other.unwrap_or_default(),
            });
            writeln!(out, "{}", fields.collect::<Vec<_>>().join(","))?;
        }
        out.flush()
    }
}

impl Report for QueryResponse<'_> {
    fn draw(&self, page: &mut Page) {
        let head = |Column { name, kind }: &Column| match NUMERIC_TYPES.contains(&kind.as_str()) {
            true => format!(">{name}"),
            false => name.clone(),
        };
        let heads: Vec<_> = self.columns.iter().map(head).collect();
        let cells = |row: &Vec<&RawValue>| row.iter().map(|value| Cell::or_dash(value_text(value))).collect();
        let heads: Vec<_> = heads.iter().map(String::as_str).collect();
        page.table(&heads, self.rows.iter().map(cells).collect());
        if self.rows.is_empty() {
            page.line(Cell::dim("no rows"));
        }
    }
}

/// Returns a value as text, or `None` for NULL.
fn value_text(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).unwrap_or_else(|_| Some(value.get().to_owned()))
}

/// Quotes a CSV field if needed. Prepends `'` if a spreadsheet would read it as a formula.
fn csv_field(text: &str) -> String {
    let guard = if files::needs_guard(text.as_bytes()) { "'" } else { "" };
    match text.is_empty() || text.contains([',', '"', '\n', '\r']) {
        true => format!("\"{guard}{}\"", text.replace('"', "\"\"")),
        false => format!("{guard}{text}"),
    }
}
