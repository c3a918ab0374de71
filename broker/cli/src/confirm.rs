//! Asking before something that cannot be taken back.

use std::io::{self, BufRead, Write};

use super::error::ToolError;
use super::output::is_interactive;

/// Prints a warning to standard error, in every output format.
pub(super) fn warn(warning: &str) {
    // Nobody may be reading.
    let _ = writeln!(io::stderr(), "weir: warning: {warning}");
}

/// Asks on a terminal, and goes ahead elsewhere: for commands that scripts already run without `--yes`.
pub(super) fn confirm_on_terminal(is_agreed: bool, question: &str) -> Result<(), ToolError> {
    confirm(is_agreed || !is_interactive(), question)
}

/// Asks on a terminal; elsewhere only `--yes` will do.
pub(super) fn confirm(is_agreed: bool, question: &str) -> Result<(), ToolError> {
    if is_agreed {
        return Ok(());
    }
    if !is_interactive() {
        return Err(ToolError::Usage(format!(
            "{question} There is no terminal to ask on: confirm with --yes"
        )));
    }
    let mut stderr = io::stderr();
    let failed = |problem: io::Error| ToolError::Failed(format!("cannot ask for confirmation: {problem}"));
    write!(stderr, "{question} [y/N] ")
        .and_then(|()| stderr.flush())
        .map_err(failed)?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).map_err(failed)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(ToolError::Failed("cancelled; nothing was changed".to_owned())),
    }
}
