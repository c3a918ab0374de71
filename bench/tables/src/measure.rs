//! Measures wall time, CPU time and memory, and formats the results.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use bench::process::Process;

/// Any error aborts the run.
pub type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// How often a process's memory is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for any single step of a benchmark.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);

/// The wall and CPU time at the start of a measurement.
pub struct Begun {
    process: Process,
    at: Instant,
    cpu: f64,
}

/// Elapsed wall and CPU time.
pub struct Took {
    pub seconds: f64,
    /// CPU seconds of the measured process.
    pub cpu: f64,
}

impl Begun {
    pub fn now(process: Process) -> Result<Self> {
        let (at, cpu) = (Instant::now(), process.cpu()?.total());
        Ok(Begun { process, at, cpu })
    }

    pub fn took(&self) -> Result<Took> {
        Ok(Took {
            seconds: self.at.elapsed().as_secs_f64(),
            cpu: self.process.cpu()?.total() - self.cpu,
        })
    }
}

/// Tracks a process's peak anonymous memory, which excludes the page cache, until dropped.
pub struct Peak(Arc<AtomicU64>);

impl Peak {
    pub fn of(process: Process) -> Self {
        let most = Arc::new(AtomicU64::new(0));
        let looked = Arc::downgrade(&most);
        thread::spawn(move || {
            while let Some(most) = looked.upgrade() {
                most.fetch_max(process.rss_anon().unwrap_or_default(), Relaxed);
                drop(most);
                thread::sleep(SAMPLE_INTERVAL);
            }
        });
        Peak(most)
    }

    pub fn mebibytes(&self) -> f64 {
        mebibytes(self.0.load(Relaxed))
    }
}

pub fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Awaits `done` with a timeout.
pub async fn in_time<T>(what: &str, done: impl Future<Output = T>) -> Result<T> {
    let done = tokio::time::timeout(STEP_TIMEOUT, done).await;
    done.map_err(|_| format!("{what}: timed out after {} seconds", STEP_TIMEOUT.as_secs()).into())
}

/// Returns the median.
pub fn middle(figures: &mut [f64]) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Prints a result as a Markdown table row.
pub fn figure(what: &str, figure: f64) {
    println!("| {what} | {} |", format_number(figure));
}

fn format_number(figure: f64) -> String {
    match figure {
        ..1.0 => return format!("{figure:.3}"),
        ..100.0 => return format!("{figure:.1}"),
        _ => {}
    }
    let digits = format!("{figure:.0}");
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_numbers_with_rounding_and_separators() {
        let figures = [0.12345, 12.345, 123.45, 1234.5, 1_234_567.0].map(format_number);
        assert_eq!(figures, ["0.123", "12.3", "123", "1,234", "1,234,567"]);
    }
}
