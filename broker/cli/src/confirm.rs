//! Confirmation prompts for irreversible operations.

use std::io::{self, BufRead, Write};

use super::error::{ToolError, failed};
use super::output::{is_interactive, print_stderr};

/// Prints a warning to standard error, in every output format.
pub(super) fn warn(warning: &str) {
    print_stderr(format_args!("weir: warning: {warning}"));
}

/// Prompts on a terminal, and otherwise proceeds. For commands that scripts already run without `--yes`.
pub(super) fn confirm_on_terminal(assume_yes: bool, question: &str) -> Result<(), ToolError> {
    confirm(assume_yes || !is_interactive(), question)
}

/// Prompts on a terminal, and otherwise requires `--yes`.
pub(super) fn confirm(assume_yes: bool, question: &str) -> Result<(), ToolError> {
    if assume_yes {
        return Ok(());
    }
    if !is_interactive() {
        return Err(ToolError::Usage(format!(
            "{question} There is no terminal to ask on: confirm with --yes"
        )));
    }
    let mut stderr = io::stderr();
    let failed = |problem: io::Error| failed!("cannot ask for confirmation: {problem}");
    write!(stderr, "{question} [y/N] ")
        .and_then(|()| stderr.flush())
        .map_err(failed)?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).map_err(failed)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(ToolError::failed("cancelled; nothing was changed")),
    }
}
