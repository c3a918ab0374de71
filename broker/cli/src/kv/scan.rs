//! `weir kv scan`: fetches and prints rows page by page.

use std::io::{BufWriter, Write};

use clap::{Args, ValueEnum};
use model::JsonRow;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::TableArgs;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{HttpClient, HttpResponse, table_path, table_query, url_encode};

const PAGE_ROWS: u64 = 1_000;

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
    /// Leave out the rows that cannot be decoded, instead of failing
    #[arg(long)]
    skip_invalid: bool,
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

/// One page of a scan response.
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

/// Prints the broker's warning that a query cannot match, if the response has one.
pub(super) fn print_query_warning(response: &HttpResponse) -> Result<(), ToolError> {
    if let Some(warning) = response.json::<WarningResponse>()?.warning {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

pub(super) async fn run(args: &ScanArgs) -> Result<(), ToolError> {
    scan_and_print(args, &args.condition).await
}

/// Runs the scan with `condition` in place of `--where`, and prints the result.
pub(super) async fn scan_and_print(args: &ScanArgs, condition: &str) -> Result<(), ToolError> {
    let http = HttpClient::new(&args.cluster)?;
    let mut stdout = BufWriter::new(std::io::stdout().lock());
    let (mut left, mut after) = (args.limit.unwrap_or(u64::MAX), None::<String>);
    while left > 0 {
        let response = match after.as_deref() {
            Some(cursor) if !args.order.is_empty() => {
                let body = args.sorted_page_body(condition, left, cursor);
                http.post(&table_path(&args.table.table), body).await?
            }
            cursor => http.get(&args.page_path(condition, left, cursor)).await?,
        };
        print_query_warning(&response)?;
        if args.explain {
            let plan: ExplainResponse = response.json()?;
            let plan = writeln!(stdout, "{}", plan.explain).and_then(|()| stdout.flush());
            return plan.map_err(ToolError::from_output);
        }
        if args.count {
            let counted: CountResponse = response.json()?;
            writeln!(stdout, "{}", counted.count).map_err(ToolError::from_output)?;
            break;
        }
        let page: Page<'_> = response.json()?;
        for row in &page.rows {
            args.print_row(row, &mut stdout)?;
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
    fn page_path(&self, condition: &str, left: u64, after: Option<&str>) -> String {
        let page_size = if self.count { u32::MAX.into() } else { PAGE_ROWS };
        let mut params = vec![format!("limit={}", left.min(page_size))];
        let given = [
            ("prefix", self.prefix.as_str()),
            ("where", condition),
            ("order", &self.order),
            ("after", after.unwrap_or_default()),
        ];
        let given = given.into_iter().filter(|(_, value)| !value.is_empty());
        params.extend(given.map(|(name, value)| format!("{name}={}", url_encode(value))));
        params.extend(self.reading.query_param());
        let flags = [
            ("scan", self.scan),
            ("skip_invalid", self.skip_invalid),
            ("count", self.count),
            ("explain", self.explain),
        ];
        params.extend(
            flags
                .into_iter()
                .filter(|(_, flags)| *flags)
                .map(|(name, _)| name.to_owned()),
        );
        table_query(&self.table.table, &params.join("&"))
    }

    /// The cursor of a sorted query contains a row's sort values, which can be too long for a URL.
    fn sorted_page_body(&self, condition: &str, left: u64, after: &str) -> String {
        let mut body = self.reading.body_fields();
        body["find"] = json!({
            "prefix": self.prefix, "where": condition, "order": self.order, "after": after, "limit": left.min(PAGE_ROWS),
            "scan": self.scan, "skip_invalid": self.skip_invalid,
        });
        body.to_string()
    }

    fn print_row(&self, row: &RawValue, out: &mut impl Write) -> Result<(), ToolError> {
        let printed = match self.output {
            RowFormat::Json => writeln!(out, "{}", one_line(row.get())),
            RowFormat::Text => {
                let row: JsonRow<'_> = serde_json::from_str(row.get()).map_err(ToolError::undecodable)?;
                writeln!(out, "{}\t{}", escape_key(row.key_text()), one_line(row.value_text()))
            }
        };
        printed.map_err(ToolError::from_output)
    }
}

/// Line breaks in JSON occur only between tokens, so replacing them is safe.
fn one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// Escapes backslashes and control characters, so that a key stays on one line.
fn escape_key(key: &str) -> String {
    let shown = |letter: char| match letter {
        '\\' => "\\\\".to_owned(),
        letter if letter.is_control() => letter.escape_default().to_string(),
        letter => letter.to_string(),
    };
    key.chars().map(shown).collect()
}
