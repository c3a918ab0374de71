//! Command output: each command prints one value, as a table, JSON or YAML.
//!
//! Invariant: only that value goes to standard output. By default, only terminals get colors. A closed pipe ends the
//! command silently ([`ToolError::Unread`]).

mod page;

#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal, Write};

use anstream::{AutoStream, ColorChoice};
use clap::{Args, ValueEnum};
use serde::Serialize;

use super::error::{ToolError, failed};
pub(super) use page::{Cell, Page, Table};
pub(super) use weir_health::{human_bytes, short_list};

/// How a value is printed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Human-readable columns.
    #[default]
    Table,
    /// One JSON document.
    Json,
    /// One YAML document.
    Yaml,
}

/// When colours are used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Color {
    /// On a terminal, unless NO_COLOR is set.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// How a command prints.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(super) struct OutputArgs {
    /// Output format
    #[arg(
        long,
        value_enum,
        default_value = "table",
        value_name = "FORMAT",
        help_heading = "Output"
    )]
    pub output: Format,
    /// When to use color
    #[arg(
        long,
        value_enum,
        default_value = "auto",
        value_name = "WHEN",
        help_heading = "Output"
    )]
    pub color: Color,
}

/// A command's result. JSON and YAML output use its `Serialize` form.
pub(super) trait Report: Serialize {
    /// Renders the human-readable form.
    fn draw(&self, page: &mut Page);
}

impl Color {
    pub(super) fn choice(self) -> ColorChoice {
        match self {
            Color::Auto => ColorChoice::Auto,
            Color::Always => ColorChoice::Always,
            Color::Never => ColorChoice::Never,
        }
    }
}

impl OutputArgs {
    /// Uses the given format and automatic color.
    pub(super) fn of(output: Format) -> Self {
        OutputArgs {
            output,
            color: Color::default(),
        }
    }

    /// Applies a command's `--json` flag.
    pub(super) fn json_if(self, json: bool) -> Self {
        if json { OutputArgs::of(Format::Json) } else { self }
    }

    /// Prints to standard output.
    pub(super) fn show<R: Report>(&self, report: &R) -> Result<(), ToolError> {
        let text = self.render(report)?;
        let mut stdout = AutoStream::new(io::stdout(), self.color.choice());
        stdout
            .write_all(text.as_bytes())
            .and_then(|()| stdout.flush())
            .map_err(ToolError::from_output)
    }

    /// Prints a list, or a note if it is empty. JSON and YAML show the empty list instead.
    pub(super) fn show_list<T>(&self, list: &Vec<T>, if_empty: &str) -> Result<(), ToolError>
    where
        Vec<T>: Report,
    {
        if list.is_empty() {
            self.note(if_empty);
        }
        self.show(list)
    }

    /// Prints a side message to stderr, but only with table output.
    pub(super) fn note(&self, text: &str) {
        if self.output == Format::Table {
            let mut stderr = AutoStream::new(io::stderr(), self.color.choice());
            // Ignore errors: stderr may be closed.
            let _ = writeln!(stderr, "{text}");
        }
    }

    /// Renders a report with color codes, which the output stream strips if needed.
    pub(super) fn render<R: Report>(&self, report: &R) -> Result<String, ToolError> {
        let failed = |problem: &dyn std::fmt::Display| failed!("cannot serialize the result: {problem}");
        match self.output {
            Format::Table => {
                let mut page = Page::default();
                report.draw(&mut page);
                Ok(page.render())
            }
            Format::Json => {
                let text = serde_json::to_string_pretty(report).map_err(|problem| failed(&problem))?;
                Ok(text + "\n")
            }
            Format::Yaml => serde_saphyr::to_string(report).map_err(|problem| failed(&problem)),
        }
    }
}

/// Whether the user can be prompted: stdin and stderr are both terminals.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Formats a count with its noun: `1 row`, `2 rows`.
pub(super) fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Node ids, separated by commas.
pub(super) fn id_list(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// Ignores errors, so that a command continues if stderr is closed.
pub(super) fn print_stderr(line: impl std::fmt::Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Writes to standard output, and flushes it.
pub(super) fn print_stdout(bytes: &[u8]) -> Result<(), ToolError> {
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
    written.map_err(ToolError::from_output)
}

pub(super) fn write_json_line(out: &mut impl Write, item: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, item)?;
    out.write_all(b"\n")
}

pub(super) fn write_yaml_document(out: &mut impl Write, item: &impl Serialize) -> io::Result<()> {
    let text = serde_saphyr::to_string(item).map_err(|problem| io::Error::other(problem.to_string()))?;
    write!(out, "---\n{text}")
}
