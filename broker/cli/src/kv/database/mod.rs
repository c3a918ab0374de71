//! `weir kv export` and `import` with a SQL database in place of a file, once or until they are stopped.

pub(super) mod export;
mod follow;
pub(super) mod import;
mod poll;
mod retry;

use std::fmt::Display;
use std::io::Write;

use clap::Args;
use databases::{Address, TableAddress};

use crate::error::ToolError;

/// Has the password of a database whose address has none.
const PASSWORD: &str = "WEIR_DATABASE_PASSWORD";
const HEADING: &str = "Database";

/// Selects a table in the database.
#[derive(Debug, Args)]
struct DatabaseTableArgs {
    /// Table name in the database [default: TABLE]
    #[arg(long = "table", value_name = "NAME", help_heading = HEADING)]
    their_table: Option<String>,
    /// PostgreSQL schema of that table [default: from search_path]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    schema: Option<String>,
}

/// Which kinds of options were given.
struct GivenOptions {
    of_files: bool,
    of_databases: bool,
}

impl DatabaseTableArgs {
    /// Nothing if the place is no database.
    fn find(&self, table: &str, place: &str, given: GivenOptions) -> Result<Option<TableAddress>, ToolError> {
        let usage = |problem: &dyn Display| ToolError::Usage(problem.to_string());
        // Whoever is told that there is no such table would be told the password.
        if table.contains("://") {
            return Err(usage(&"pass the table first, then the file or database"));
        }
        let password = std::env::var(PASSWORD).ok().filter(|it| !it.is_empty());
        match Address::named(place, password.as_deref()).map_err(|problem| usage(&problem))? {
            Some(_) if given.of_files => Err(usage(
                &"--format, --text, --decimal, --separator, --encoding and --generate-key apply only to files",
            )),
            Some(address) => {
                let theirs = address.table(self.schema.as_deref(), self.their_table.as_deref().unwrap_or(table));
                theirs.map(Some).map_err(|problem| usage(&problem))
            }
            None if given.of_databases || self.their_table.is_some() || self.schema.is_some() => Err(usage(
                &"these options apply only to a database: postgres://USER@HOST/DATABASE, mysql://USER@HOST/DATABASE or sqlite:FILE",
            )),
            None => Ok(None),
        }
    }
}

/// The work goes on, whether anybody reads of it or not.
fn tell(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
