//! Runs a continuous export or import until it is stopped, and retries after either side fails.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use databases::TableAddress;

use super::tell;
use crate::error::ToolError;
use crate::signals;

/// Between two attempts; it doubles while they fail.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// How long the same duplicate in a unique index is retried, and how often. A swap is two writes, and a round may see only one.
const DUPLICATE_TIMEOUT: Duration = Duration::from_secs(30);
const DUPLICATE_PAUSE: Duration = Duration::from_secs(1);

/// Why an attempt failed.
pub(super) enum AttemptError {
    /// Weir, or the way to it, has failed. That is always tried again.
    Weir(ToolError),
    Database(databases::Error),
}

/// Work that reconnects to both sides for each attempt.
pub(super) trait Retryable {
    /// Connects and works on. Notes when anything has succeeded.
    async fn attempt(&mut self, has_worked: &mut bool) -> Result<Infallible, AttemptError>;
}

/// A failure before anything has worked ends it, for then something was said wrongly. So does one that cannot pass.
pub(super) async fn until_stopped(work: &mut impl Retryable, theirs: &TableAddress) -> Result<(), ToolError> {
    let attempts = async {
        let (mut has_ever_worked, mut pause, mut told) = (false, FIRST_PAUSE, String::new());
        let mut first_told = Instant::now();
        loop {
            let mut has_worked = false;
            let Err(error) = work.attempt(&mut has_worked).await;
            let is_overtaken = matches!(error, AttemptError::Database(databases::Error::Overtaken));
            has_ever_worked |= has_worked || is_overtaken;
            // Two followers overtake each other again and again: that is told once, and the pause grows until one mostly waits.
            if has_worked && !is_overtaken {
                pause = FIRST_PAUSE;
                told.clear();
            }
            let problem = match error {
                AttemptError::Database(problem) if problem.is_duplicate() => {
                    let seconds = DUPLICATE_TIMEOUT.as_secs();
                    let waiting =
                        format!("{theirs}: {problem}\n  waiting up to {seconds} s for a write that resolves it");
                    if waiting == told && first_told.elapsed() >= DUPLICATE_TIMEOUT {
                        return AttemptError::Database(problem).ending(theirs);
                    }
                    pause = pause.min(DUPLICATE_PAUSE);
                    waiting
                }
                AttemptError::Database(problem @ databases::Error::Overtaken) => {
                    format!("{theirs}: {problem}; resuming from its position")
                }
                AttemptError::Database(databases::Error::Away(problem)) if has_ever_worked => {
                    format!("{theirs}: {problem}\n  retrying")
                }
                AttemptError::Weir(ToolError::Failed(problem)) if has_ever_worked => {
                    format!("{problem}\n  retrying")
                }
                other => return other.ending(theirs),
            };
            if problem != told {
                tell(format_args!("weir: {problem}"));
                (told, first_told) = (problem, Instant::now());
            }
            tokio::time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    };
    tokio::select! {
        biased;
        () = signals::stopped() => Ok(()),
        problem = attempts => Err(problem),
    }
}

impl AttemptError {
    /// One that does not pass.
    pub(super) fn wrong(problem: impl Into<String>) -> Self {
        AttemptError::Database(databases::Error::Wrong(problem.into()))
    }

    pub(super) fn ending(self, theirs: &TableAddress) -> ToolError {
        match self {
            AttemptError::Weir(problem) => problem,
            AttemptError::Database(problem) => ToolError::Failed(format!("{theirs}: {problem}")),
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
