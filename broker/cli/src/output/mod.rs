//! What commands print: one value each, as a table for people or as JSON or YAML for programs.
//!
//! Invariant: nothing but the value goes to standard output; colours go to terminals alone; who stops reading ends the
//! command quietly ([`ToolError::Unread`]).

mod page;

#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal, Write};

use anstream::{AutoStream, ColorChoice};
use clap::{Args, ValueEnum};
use serde::Serialize;

use super::error::ToolError;
pub(super) use page::{Cell, Page};
pub(super) use weir_health::human_bytes;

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

/// Something to print: the value is what programs get, the page what people see.
pub(super) trait Report: Serialize {
    /// Draws it for people.
    fn draw(&self, page: &mut Page);
}

impl Color {
    /// For a stream of this process.
    pub(super) fn choice(self) -> ColorChoice {
        match self {
            Color::Auto => ColorChoice::Auto,
            Color::Always => ColorChoice::Always,
            Color::Never => ColorChoice::Never,
        }
    }
}

impl OutputArgs {
    /// In a format, with colours where they are usual.
    pub(super) fn of(output: Format) -> Self {
        OutputArgs {
            output,
            color: Color::default(),
        }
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

    /// Tells people something beside the result: standard error, and only where they look at a table.
    pub(super) fn tell(&self, text: &str) {
        if self.output == Format::Table {
            let mut stderr = AutoStream::new(io::stderr(), self.color.choice());
            // Nobody may be reading.
            let _ = writeln!(stderr, "{text}");
        }
    }

    /// What is printed, with colours that a stream may strip.
    pub(super) fn render<R: Report>(&self, report: &R) -> Result<String, ToolError> {
        let failed =
            |problem: &dyn std::fmt::Display| ToolError::Failed(format!("cannot serialize the result: {problem}"));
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

/// Whether a person can be asked: both ends are terminals.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// `1 row`, `2 rows`.
pub(super) fn counted(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}
