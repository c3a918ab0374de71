//! Runs checks and reports them in the runner's format: `PLAN name`, then `CHECK name ok|fail ms detail`.

use std::fmt::{Debug, Display};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A passed check's summary, or the reason for its failure.
pub type Outcome = Result<String, Problem>;

/// A failure message with its source location.
pub struct Problem(String);

impl<E: Display> From<E> for Problem {
    #[track_caller]
    fn from(error: E) -> Self {
        let place = std::panic::Location::caller();
        Self(format!("{error} at {}:{}", place.file(), place.line()))
    }
}

type Body = Box<dyn Fn() -> Outcome + Send + Sync>;

/// The registered checks.
#[derive(Default)]
pub struct Checks(Vec<(String, Body)>);

impl Checks {
    pub fn add(&mut self, name: impl Into<String>, body: impl Fn() -> Outcome + Send + Sync + 'static) {
        self.0.push((name.into(), Box::new(body)));
    }

    /// Runs the checks whose name contains one of `texts`, or all if it is empty. Runs only the restart checks if the
    /// runner has set a control address, and only the others if not.
    pub fn run(&self, threads: usize, texts: &[String]) {
        let restarts = control().is_some();
        let chosen: Vec<_> = self
            .0
            .iter()
            .filter(|(name, _)| name.starts_with("restart.") == restarts)
            .filter(|(name, _)| texts.is_empty() || texts.iter().any(|text| name.contains(text)))
            .collect();
        for (name, _) in &chosen {
            println!("PLAN\t{name}");
        }
        if with_kills() {
            println!("NEXT");
            for asked in std::io::stdin().lines().map_while(Result::ok) {
                let (name, body) = chosen
                    .iter()
                    .find(|(name, _)| *name == asked)
                    .expect("the check is in the plan");
                report(name, body);
                println!("NEXT");
            }
            return;
        }
        let next = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    while let Some((name, body)) = chosen.get(next.fetch_add(1, Ordering::Relaxed)) {
                        report(name, body);
                    }
                });
            }
        });
    }
}

/// Runs a check and prints its result.
fn report(name: &str, body: &Body) {
    let start = Instant::now();
    let outcome = catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|_| Err("it panicked".into()));
    let (verdict, detail) = match outcome {
        Ok(detail) => ("ok", detail),
        Err(Problem(text)) => ("fail", text),
    };
    let detail = detail.replace(['\t', '\n'], " ");
    println!("CHECK\t{name}\t{verdict}\t{}\t{detail}", start.elapsed().as_millis());
}

/// Whether the runner kills a leader during each check. In that mode it sends the check names on stdin, one at a time.
pub fn with_kills() -> bool {
    std::env::var_os("WEIR_COMPAT_KILLS").is_some()
}

/// The runner's address for broker restart requests.
pub fn control() -> Option<String> {
    std::env::var("WEIR_COMPAT_CONTROL").ok()
}

/// The timeout for anything that a check waits for.
pub fn patience() -> Duration {
    Duration::from_secs(number("WEIR_COMPAT_PATIENCE", 300))
}

/// A number from the environment.
pub fn number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(default)
}

/// Fails with both values when they differ.
#[track_caller]
pub fn equal<T: PartialEq + Debug>(expected: T, found: T, what: impl Display) -> Result<(), Problem> {
    if expected == found {
        Ok(())
    } else {
        Err(format!("{what}: expected {expected:?}, found {found:?}").into())
    }
}

/// Fails with `what` if the condition is false.
#[track_caller]
pub fn holds(it: bool, what: impl Display) -> Result<(), Problem> {
    if it { Ok(()) } else { Err(what.into()) }
}

/// Waits until the condition holds.
#[track_caller]
pub fn eventually(what: impl Display, mut condition: impl FnMut() -> Result<bool, Problem>) -> Result<(), Problem> {
    let end = Instant::now() + patience();
    while !condition()? {
        if Instant::now() > end {
            return Err(format!("not within {:?}: {what}", patience()).into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
