//! `weir kv scan`: rows, a page after the other.

use std::io::{BufWriter, Write};

use clap::{Args, ValueEnum};
use model::JsonRow;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::TableArgs;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{self, HttpClient, HttpRequest, escaped};

#[derive(Debug, Args)]
pub(super) struct ScanArgs {
    #[command(flatten)]
    pub(super) table: TableArgs,
    /// Only rows whose key starts with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Only rows that match a condition, such as "city = 'Oslo' and age >= 18"
    #[arg(
        long = "where",
        value_name = "CONDITION",
        default_value = "",
        hide_default_value = true
    )]
    pub(super) condition: String,
    /// Sort by fields, such as "age desc, name" [default: by key; by relevance in a text search]
    #[arg(long, value_name = "FIELDS", default_value = "", hide_default_value = true)]
    order: String,
    /// Maximum number of rows
    #[arg(long, short = 'n', value_name = "N")]
    limit: Option<u64>,
    /// Allow a full scan of a large table if no index applies
    #[arg(long)]
    scan: bool,
    /// Print only the number of rows
    #[arg(long, conflicts_with = "order")]
    count: bool,
    /// Print the query plan instead of the rows
    #[arg(long)]
    explain: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    output: RowFormat,
    #[command(flatten)]
    reading: super::read_options::ReadOptionArgs,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum RowFormat {
    /// Key and value, separated by a tab
    #[value(alias = "table")]
    Text,
    /// One object per line, including the row's revision
    Json,
}

/// A page as the HTTP API gives it.
#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    rows: Vec<&'a RawValue>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct ExplainResponse {
    explain: String,
}

#[derive(Deserialize)]
struct CountResponse {
    count: u64,
}

#[derive(Deserialize)]
struct WarningResponse {
    warning: Option<String>,
}

/// Prints the broker's warning that a search cannot match, if its answer has one.
pub(super) fn warn(answer: &[u8]) -> Result<(), ToolError> {
    if let Some(warning) = read::<WarningResponse>(answer)?.warning {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

pub(super) async fn run(args: &ScanArgs) -> Result<(), ToolError> {
    print(args, &args.condition).await
}

/// Prints the rows that meet this condition, as the other arguments say.
pub(super) async fn print(args: &ScanArgs, condition: &str) -> Result<(), ToolError> {
    let http = HttpClient::new(&args.cluster)?;
    let mut stdout = BufWriter::new(std::io::stdout().lock());
    let (mut left, mut after) = (args.limit.unwrap_or(u64::MAX), None);
    while left > 0 {
        let answer = http.ask(args.page(condition, left, after.as_deref())).await?;
        warn(&answer.body)?;
        if args.explain {
            let said: ExplainResponse = read(&answer.body)?;
            let said = writeln!(stdout, "{}", said.explain).and_then(|()| stdout.flush());
            return said.map_err(ToolError::from_output);
        }
        if args.count {
            let counted: CountResponse = read(&answer.body)?;
            writeln!(stdout, "{}", counted.count).map_err(ToolError::from_output)?;
            break;
        }
        let page: Page<'_> = read(&answer.body)?;
        for row in &page.rows {
            args.print(row, &mut stdout)?;
        }
        left -= page.rows.len() as u64;
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    stdout.flush().map_err(ToolError::from_output)
}

impl ScanArgs {
    fn page(&self, condition: &str, left: u64, after: Option<&str>) -> HttpRequest {
        let most = if self.count { u32::MAX.into() } else { 1_000 };
        let mut words = vec![format!("limit={}", left.min(most))];
        let given = [
            ("prefix", self.prefix.as_str()),
            ("where", condition),
            ("order", &self.order),
            ("after", after.unwrap_or_default()),
        ];
        let given = given.into_iter().filter(|(_, value)| !value.is_empty());
        words.extend(given.map(|(name, value)| format!("{name}={}", escaped(value))));
        words.extend(self.reading.word());
        let said = [("scan", self.scan), ("count", self.count), ("explain", self.explain)];
        words.extend(
            said.into_iter()
                .filter(|(_, said)| *said)
                .map(|(name, _)| name.to_owned()),
        );
        HttpRequest::get(format!("{}?{}", http_client::table(&self.table.table), words.join("&")))
    }

    fn print(&self, row: &RawValue, out: &mut impl Write) -> Result<(), ToolError> {
        let printed = match self.output {
            RowFormat::Json => writeln!(out, "{}", one_line(row.get())),
            RowFormat::Text => {
                let row: JsonRow<'_> = read(row.get().as_bytes())?;
                writeln!(out, "{}\t{}", shown(row.key_text()), one_line(row.value_text()))
            }
        };
        printed.map_err(ToolError::from_output)
    }
}

/// JSON as one line: ends of lines stand between its parts alone, never in a text.
fn one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// A key as it is, but for what would break its line.
fn shown(key: &str) -> String {
    let shown = |letter: char| match letter {
        '\\' => "\\\\".to_owned(),
        letter if letter.is_control() => letter.escape_default().to_string(),
        letter => letter.to_string(),
    };
    key.chars().map(shown).collect()
}

pub(super) fn read<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, ToolError> {
    serde_json::from_slice(json)
        .map_err(|problem| ToolError::Failed(format!("cannot decode the broker's response: {problem}")))
}
