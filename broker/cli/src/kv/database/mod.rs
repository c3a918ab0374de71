//! `weir kv export` and `import` for SQL databases, once or continuously.

pub(super) mod export;
mod follow;
pub(super) mod import;
mod poll;
mod retry;

use clap::Args;
use databases::{Address, TableAddress};

use crate::error::ToolError;

/// Supplies the password if the database URL has none.
const PASSWORD_VAR: &str = "WEIR_DATABASE_PASSWORD";
const HELP_HEADING: &str = "Database";

/// Selects a table in the database.
#[derive(Debug, Args)]
struct DatabaseTableArgs {
    /// Table name in the database [default: TABLE]
    #[arg(long = "table", value_name = "NAME", help_heading = HELP_HEADING)]
    their_table: Option<String>,
    /// PostgreSQL schema of that table [default: from search_path]
    #[arg(long, value_name = "NAME", help_heading = HELP_HEADING)]
    schema: Option<String>,
}

impl DatabaseTableArgs {
    /// Returns `None` if `url` is not a database URL.
    /// `for_file` and `for_db` say whether options were given that apply only to a file, or only to a database.
    fn resolve(&self, table: &str, url: &str, for_file: bool, for_db: bool) -> Result<Option<TableAddress>, ToolError> {
        // With swapped arguments, the "no such table" error would print the URL's password.
        if table.contains("://") {
            return Err(ToolError::usage("pass the table first, then the file or database"));
        }
        let password = std::env::var(PASSWORD_VAR).ok().filter(|it| !it.is_empty());
        match Address::named(url, password.as_deref()).map_err(ToolError::usage)? {
            Some(_) if for_file => Err(ToolError::usage(
                "--format, --text, --decimal, --totals, --separator, --encoding and --generate-key apply only to files",
            )),
            Some(address) => {
                let db_table = address.table(self.schema.as_deref(), self.their_table.as_deref().unwrap_or(table));
                db_table.map(Some).map_err(ToolError::usage)
            }
            None if for_db || self.their_table.is_some() || self.schema.is_some() => Err(ToolError::usage(
                "these options apply only to a database: postgres://USER@HOST/DATABASE, mysql://USER@HOST/DATABASE or sqlite:FILE",
            )),
            None => Ok(None),
        }
    }
}
