//! Retries failed operations with exponential backoff.
//!
//! The retries of `object_store` are disabled. They measure time from the start of a request, so a long transfer has no
//! budget left, and they reuse its signature, which expires. Here each attempt is a new request.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use object_store::path::Path;
use object_store::{Error, Result, RetryConfig};
use parking_lot::Mutex;

use crate::Options;
use crate::failure::{Failure, Kind, generic_error};

const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(20);
/// The retry budget for connecting to a store that has never answered: the endpoint is probably wrong.
const FIRST_CONNECT_BUDGET: Duration = Duration::from_millis(500);
/// The reduced retry budget after an operation has given up, until a request succeeds again. It keeps a failed
/// command's cleanup from waiting for the full budget again.
const BUDGET_AFTER_FAILURE: Duration = Duration::from_secs(3);
/// Retries are reported once they have lasted this long, and then at most once per interval.
const RETRY_REPORT_DELAY: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The retry policy of one store.
pub(crate) struct Retry {
    pub(crate) options: Options,
    report: Option<fn(&str)>,
    last_report: Mutex<Option<Instant>>,
    has_responded: AtomicBool,
    has_given_up: AtomicBool,
}

/// The failures of one operation since it last made progress.
#[derive(Default)]
pub(crate) struct Failures {
    count: u32,
    since: Option<Instant>,
}

/// A config that disables the built-in retries of `object_store`.
pub(crate) fn disabled() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

impl Retry {
    pub(crate) fn new(options: Options, report: Option<fn(&str)>) -> Self {
        Retry {
            options,
            report,
            last_report: Mutex::new(None),
            has_responded: AtomicBool::new(false),
            has_given_up: AtomicBool::new(false),
        }
    }

    /// Runs an operation until it succeeds, fails permanently, or exhausts the retry budget.
    pub(crate) async fn run<T, F: Future<Output = Result<T>>>(
        &self,
        path: &Path,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let mut failures = Failures::default();
        loop {
            match attempt().await {
                Ok(value) => {
                    self.has_responded.store(true, Ordering::Relaxed);
                    self.has_given_up.store(false, Ordering::Relaxed);
                    return Ok(value);
                }
                Err(error) => self.back_off(path, error, &mut failures).await?,
            }
        }
    }

    /// Sleeps until the next attempt. Returns the error if it is permanent or the retry budget is exhausted.
    pub(crate) async fn back_off(&self, path: &Path, error: Error, failures: &mut Failures) -> Result<()> {
        let Some(mut failure) = Failure::of(&error).cloned() else {
            return Err(error);
        };
        if failure.kind != Kind::Unreachable {
            self.has_responded.store(true, Ordering::Relaxed);
        }
        let Options {
            retry_for,
            stall_timeout,
        } = self.options;
        let retry_for = match self.has_given_up.load(Ordering::Relaxed) {
            true => retry_for.min(BUDGET_AFTER_FAILURE),
            false => retry_for,
        };
        let (budget, requested) = match failure.kind {
            Kind::Refused | Kind::PastEnd => return Err(generic_error(failure)),
            Kind::NotFound => {
                let (path, source) = (path.to_string(), failure.into());
                return Err(Error::NotFound { path, source });
            }
            Kind::Unreachable if !self.has_responded.load(Ordering::Relaxed) => {
                (retry_for.min(FIRST_CONNECT_BUDGET), None)
            }
            Kind::Unreachable | Kind::Stalled => (retry_for, None),
            Kind::Transient(pause) => (retry_for, Some(pause)),
        };
        let now = Instant::now();
        let stall_began = now.checked_sub(stall_timeout).filter(|_| failure.kind == Kind::Stalled);
        let spent = now - *failures.since.get_or_insert(stall_began.unwrap_or(now));
        failures.count += 1;
        if spent >= budget {
            self.has_given_up.store(true, Ordering::Relaxed);
            if failures.count > 1 {
                failure.message += &format!("; gave up after {} attempts in {spent:.1?}", failures.count);
            }
            return Err(generic_error(failure));
        }
        if spent >= RETRY_REPORT_DELAY {
            self.report(&failure, budget - spent);
        }
        let pause = backoff(failures.count, rand::random()).max(requested.unwrap_or_default());
        tokio::time::sleep(pause.min(budget - spent)).await;
        Ok(())
    }

    fn report(&self, failure: &Failure, left: Duration) {
        let Some(report) = self.report else { return };
        let mut reported = self.last_report.lock();
        if reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            *reported = Some(Instant::now());
            report(&format!("{failure}; retrying for up to {} s", left.as_secs()));
        }
    }
}

/// Doubles with each failure. `jitter`, from 0 to 1, takes off up to half.
fn backoff(failures: u32, jitter: f64) -> Duration {
    let full = INITIAL_BACKOFF.saturating_mul(2_u32.saturating_pow(failures - 1));
    full.min(MAX_BACKOFF).mul_f64(1.0 - jitter / 2.0)
}
