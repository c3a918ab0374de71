//! How a command ends that does not succeed, and what its user can do.

use std::io;
use std::process::ExitCode;

use client::ClientError;
pub(super) use weir_health::{SECURITY_ADVICE, advice};

/// How a command ends that does not succeed.
#[derive(Debug)]
pub enum ToolError {
    /// The command line cannot be meant so: exit status 2.
    Usage(String),
    /// It could not be done: exit status 1.
    Failed(String),
    /// It could not be done, or not all of it, and the output says so: exit status 1.
    Reported,
    /// Nobody reads the output any more. That is no failure: the reader has what it wanted.
    Unread,
}

impl ToolError {
    pub(crate) fn failed(problem: impl ToString) -> Self {
        ToolError::Failed(problem.to_string())
    }

    pub(crate) fn undecodable(problem: serde_json::Error) -> Self {
        ToolError::Failed(format!("cannot decode the broker's response: {problem}"))
    }

    pub(crate) fn usage(problem: impl ToString) -> Self {
        ToolError::Usage(problem.to_string())
    }

    /// What writing to standard output ended in.
    pub fn from_output(problem: io::Error) -> Self {
        match problem.kind() {
            io::ErrorKind::BrokenPipe => ToolError::Unread,
            _ => ToolError::Failed(format!("cannot write to standard output: {problem}")),
        }
    }

    /// The message, for a command that reports the error and continues.
    pub(crate) fn reason(&self) -> &str {
        match self {
            ToolError::Failed(reason) | ToolError::Usage(reason) => reason,
            ToolError::Reported | ToolError::Unread => "interrupted",
        }
    }

    /// Exit status 1 if the output, which is already printed, reports a failure.
    pub(crate) fn reported_if(has_failed: bool) -> Result<(), Self> {
        if has_failed { Err(ToolError::Reported) } else { Ok(()) }
    }

    /// Tells the user and gives the exit status.
    pub fn end(self) -> ExitCode {
        match self {
            ToolError::Usage(message) => {
                eprintln!("weir: {message}");
                ExitCode::from(2)
            }
            ToolError::Failed(message) => {
                eprintln!("weir: {message}");
                ExitCode::FAILURE
            }
            ToolError::Reported => ExitCode::FAILURE,
            ToolError::Unread => ExitCode::SUCCESS,
        }
    }
}

impl From<ClientError> for ToolError {
    fn from(problem: ClientError) -> Self {
        ToolError::Failed(explain(&problem))
    }
}

/// The problem, and what to do about it where that is known.
pub(super) fn explain(problem: &ClientError) -> String {
    match advice(problem) {
        Some(advice) => format!("{problem}\n  {advice}"),
        None => problem.to_string(),
    }
}

/// The candidate most like `name`, if one is like it at all.
pub(super) fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase();
    candidates
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(&name, &candidate.to_lowercase()), candidate))
        .filter(|(likeness, _)| *likeness >= 0.8)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| candidate)
}

/// "did you mean …?", where something is near.
pub(super) fn did_you_mean<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    nearest(name, candidates).map_or_else(String::new, |near| format!("; did you mean {near}?"))
}
