//! Runs a continuous export or import until it is stopped, and retries after either side fails.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use databases::TableAddress;

use crate::error::{ToolError, failed};
use crate::output::print_stderr;
use crate::signals;

/// The backoff doubles after each failed attempt.
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// How long and how often a unique index violation is retried. Swapping two values takes two writes, and a round may
/// see only the first.
const UNIQUE_VIOLATION_TIMEOUT: Duration = Duration::from_secs(30);
const UNIQUE_VIOLATION_BACKOFF: Duration = Duration::from_secs(1);

/// Why an attempt failed.
pub(super) enum AttemptError {
    /// Weir or the connection to it failed. Retried if any attempt has made progress.
    Weir(ToolError),
    Database(databases::Error),
}

/// Work that reconnects to both sides for each attempt.
pub(super) trait Retryable {
    /// Connects and runs until an error. Sets `progressed` after the first success.
    async fn attempt(&mut self, progressed: &mut bool) -> Result<Infallible, AttemptError>;
}

/// Retries transient errors. A failure before any progress is fatal, because it points to a wrong argument.
pub(super) async fn until_stopped(work: &mut impl Retryable, db_table: &TableAddress) -> Result<(), ToolError> {
    let attempts = async {
        let (mut ever_progressed, mut backoff, mut last_error) = (false, MIN_BACKOFF, String::new());
        let mut error_since = Instant::now();
        loop {
            let mut progressed = false;
            let Err(error) = work.attempt(&mut progressed).await;
            let is_overtaken = matches!(error, AttemptError::Database(databases::Error::Overtaken));
            ever_progressed |= progressed || is_overtaken;
            // Two exports to the same table keep overtaking each other. Report that once, and let the backoff grow
            // until one mostly waits.
            if progressed && !is_overtaken {
                backoff = MIN_BACKOFF;
                last_error.clear();
            }
            let problem = match error {
                AttemptError::Database(problem) if problem.is_duplicate() => {
                    let seconds = UNIQUE_VIOLATION_TIMEOUT.as_secs();
                    let waiting =
                        format!("{db_table}: {problem}\n  waiting up to {seconds} s for a write that resolves it");
                    if waiting == last_error && error_since.elapsed() >= UNIQUE_VIOLATION_TIMEOUT {
                        return AttemptError::Database(problem).into_tool_error(db_table);
                    }
                    backoff = backoff.min(UNIQUE_VIOLATION_BACKOFF);
                    waiting
                }
                AttemptError::Database(problem @ databases::Error::Overtaken) => {
                    format!("{db_table}: {problem}; resuming from its position")
                }
                AttemptError::Database(databases::Error::Unreachable(problem)) if ever_progressed => {
                    format!("{db_table}: {problem}\n  retrying")
                }
                AttemptError::Weir(ToolError::Failed(problem)) if ever_progressed => {
                    format!("{problem}\n  retrying")
                }
                other => return other.into_tool_error(db_table),
            };
            if problem != last_error {
                print_stderr(format_args!("weir: {problem}"));
                (last_error, error_since) = (problem, Instant::now());
            }
            tokio::time::sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
    };
    tokio::select! {
        biased;
        () = signals::shutdown_signal() => Ok(()),
        problem = attempts => Err(problem),
    }
}

impl AttemptError {
    /// An error that is not retried.
    pub(super) fn fatal(problem: impl Into<String>) -> Self {
        AttemptError::Database(databases::Error::Wrong(problem.into()))
    }

    pub(super) fn into_tool_error(self, db_table: &TableAddress) -> ToolError {
        match self {
            AttemptError::Weir(problem) => problem,
            AttemptError::Database(problem) => failed!("{db_table}: {problem}"),
        }
    }
}

impl From<ToolError> for AttemptError {
    fn from(problem: ToolError) -> Self {
        AttemptError::Weir(problem)
    }
}

impl From<databases::Error> for AttemptError {
    fn from(problem: databases::Error) -> Self {
        AttemptError::Database(problem)
    }
}

impl From<files::Error> for AttemptError {
    fn from(problem: files::Error) -> Self {
        AttemptError::Database(problem.into())
    }
}
