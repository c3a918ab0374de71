//! Command errors, their exit statuses, and hints for the user.

use std::io;
use std::process::ExitCode;

use client::ClientError;
pub(super) use weir_health::{SECURITY_ADVICE, advice};

/// The error of a command, which determines its exit status.
#[derive(Debug)]
pub enum ToolError {
    /// Invalid command line: exit status 2.
    Usage(String),
    /// The command failed: exit status 1.
    Failed(String),
    /// The command failed fully or partly, and has already printed why: exit status 1.
    Reported,
    /// Standard output was closed (broken pipe): exit status 0, because the reader has all it wants.
    Unread,
}

/// A [`ToolError::Failed`] with a formatted message.
macro_rules! failed {
    ($($message:tt)*) => { $crate::error::ToolError::Failed(format!($($message)*)) };
}

/// Returns a [`ToolError::Failed`] with a formatted message.
macro_rules! bail {
    ($($message:tt)*) => { return Err($crate::error::failed!($($message)*)) };
}

pub(super) use {bail, failed};

impl ToolError {
    pub(crate) fn failed(problem: impl ToString) -> Self {
        ToolError::Failed(problem.to_string())
    }

    pub(crate) fn undecodable(problem: impl std::fmt::Display) -> Self {
        ToolError::Failed(format!("cannot decode the broker's response: {problem}"))
    }

    pub(crate) fn usage(problem: impl ToString) -> Self {
        ToolError::Usage(problem.to_string())
    }

    /// Converts an error from writing to standard output.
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
    pub(crate) fn fail_silently_if(has_failed: bool) -> Result<(), Self> {
        if has_failed { Err(ToolError::Reported) } else { Ok(()) }
    }

    /// Prints the message and returns the exit status.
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

/// Formats an error, followed by a hint if there is one.
pub(super) fn explain(problem: &ClientError) -> String {
    match advice(problem) {
        Some(advice) => format!("{problem}\n  {advice}"),
        None => problem.to_string(),
    }
}

/// Returns "; did you mean …?", or an empty string if no candidate is similar.
pub(super) fn did_you_mean<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    let name = name.to_lowercase();
    candidates
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(&name, &candidate.to_lowercase()), candidate))
        .filter(|(score, _)| *score >= 0.8)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map_or_else(String::new, |(_, near)| format!("; did you mean {near}?"))
}
