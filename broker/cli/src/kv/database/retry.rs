//! Runs a continuous export or import until it is stopped, and retries after either side fails.

use std::convert::Infallible;
use std::time::Duration;

use databases::Theirs;

use super::tell;
use crate::error::ToolError;
use crate::signals;

/// Between two attempts; it doubles while they fail.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Why an attempt has ended.
pub(super) enum Setback {
    /// Weir, or the way to it, has failed. That is always tried again.
    Weir(ToolError),
    Database(databases::Error),
}

/// One connection to each side after the other.
pub(super) trait Attempts {
    /// Connects and works on. Notes when anything has succeeded.
    async fn attempt(&mut self, has_worked: &mut bool) -> Result<Infallible, Setback>;
}

/// A failure before anything has worked ends it, for then something was said wrongly. So does one that cannot pass.
pub(super) async fn until_stopped(work: &mut impl Attempts, theirs: &Theirs) -> Result<(), ToolError> {
    let attempts = async {
        let (mut has_ever_worked, mut pause, mut told) = (false, FIRST_PAUSE, String::new());
        loop {
            let mut has_worked = false;
            let Err(setback) = work.attempt(&mut has_worked).await;
            let is_overtaken = matches!(setback, Setback::Database(databases::Error::Overtaken));
            has_ever_worked |= has_worked || is_overtaken;
            // Two followers overtake each other again and again: that is told once, and the pause grows until one mostly waits.
            if has_worked && !is_overtaken {
                pause = FIRST_PAUSE;
                told.clear();
            }
            let problem = match setback {
                Setback::Database(problem @ databases::Error::Overtaken) => {
                    format!("{theirs}: {problem}; resuming from its position")
                }
                Setback::Database(databases::Error::Away(problem)) if has_ever_worked => {
                    format!("{theirs}: {problem}\n  retrying")
                }
                Setback::Weir(ToolError::Failed(problem)) if has_ever_worked => {
                    format!("{problem}\n  retrying")
                }
                other => return other.ending(theirs),
            };
            if problem != told {
                tell(format_args!("weir: {problem}"));
                told = problem;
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

impl Setback {
    /// One that does not pass.
    pub(super) fn wrong(problem: impl Into<String>) -> Self {
        Setback::Database(databases::Error::Wrong(problem.into()))
    }

    pub(super) fn ending(self, theirs: &Theirs) -> ToolError {
        match self {
            Setback::Weir(problem) => problem,
            Setback::Database(problem) => ToolError::Failed(format!("{theirs}: {problem}")),
        }
    }
}

impl From<ToolError> for Setback {
    fn from(problem: ToolError) -> Self {
        Setback::Weir(problem)
    }
}

impl From<databases::Error> for Setback {
    fn from(problem: databases::Error) -> Self {
        Setback::Database(problem)
    }
}

impl From<files::Error> for Setback {
    fn from(problem: files::Error) -> Self {
        Setback::Database(problem.into())
    }
}
