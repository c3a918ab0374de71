//! Keeps the names in `/metrics` stable, because dashboards, alerts and scripts depend on them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::harness::Weir;

/// The expected scrape without values, in any order: each family's help and type, and each series with its labels.
const SERIES: &str = include_str!("metrics.txt");

/// Strips the value from a scraped line. Returns `None` for request durations other than Produce, which appear only
/// after their API is called, and for error codes, which depend on timing.
fn strip_value(line: &str) -> Option<String> {
    if line.starts_with('#') {
        return Some(line.to_owned());
    }
    let (series, value) = line.rsplit_once(' ').unwrap();
    assert!(value.parse::<f64>().is_ok(), "{line}");
    let is_there = !series.starts_with("weir_request_duration_seconds") || series.contains("api=\"Produce\"");
    let is_there = is_there && !series.starts_with("weir_response_errors_total");
    is_there.then(|| series.replace(env!("CARGO_PKG_VERSION"), "VERSION"))
}

#[test]
fn scrape_matches_expected_series() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "a record\n");
    weir.ok(&["group", "reset", "g", "--topic", "t", "--to-latest", "--execute"], "");
    // Group metrics are refreshed only every few seconds.
    let begin = Instant::now();
    let scrape = loop {
        let scrape = weir.metrics();
        if scrape.contains("\nweir_group_lag{") {
            break scrape;
        }
        assert!(begin.elapsed() < Duration::from_secs(60), "{scrape}");
        std::thread::sleep(Duration::from_millis(100));
    };
    let (_, text) = scrape.split_once("\r\n\r\n").unwrap();
    let lines: Vec<String> = text.lines().filter_map(strip_value).collect();
    let now: BTreeSet<&str> = lines.iter().map(String::as_str).collect();
    assert_eq!(now.len(), lines.len(), "duplicate series:\n{text}");
    let listed: BTreeSet<&str> = SERIES.lines().collect();
    let (gone, new): (Vec<_>, Vec<_>) = (listed.difference(&now).collect(), now.difference(&listed).collect());
    assert!(
        gone.is_empty() && new.is_empty(),
        "metric series are a public API; update the list if this is intended: removed {gone:#?}, added {new:#?}"
    );
}
