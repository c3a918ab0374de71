//! The names in `/metrics`, on which dashboards, alerts and scripts depend, and the lag of groups in a cluster.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::harness::Weir;
use crate::partial_tables::{cluster_with, eventually};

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

#[test]
fn lag_covers_partitions_that_the_coordinator_does_not_hold() {
    let settings = &[
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
    ];
    let brokers = cluster_with(3, settings);
    let run = |command: &str| {
        eventually(|| match brokers[0].cli(&Vec::from_iter(command.split(' '))) {
            said if said.code == Some(0) => Ok(()),
            said => Err(said.err),
        });
    };
    // This succeeds only after all brokers have registered, so each gets one partition of the next topic.
    run("topic create everywhere --if-not-exists -r 3");
    run("topic create t --if-not-exists -p 3 -r 1");
    for (partition, records) in [("0", 3), ("1", 12), ("2", 102)] {
        brokers[0].ok(&["produce", "t", "-p", partition], &"record\n".repeat(records));
    }
    run("group reset g --topic t --to-offset 2 --execute");
    run("group reset s --share --topic t --to-offset 1 --execute");
    let expected = [
        ("weir_group_lag{", 111),
        ("weir_share_group_lag{", 114),
        ("weir_group_stale_lags ", 0),
        ("weir_group_coordinators{", 1),
    ];
    eventually(|| {
        let scrapes: String = brokers.iter().map(Weir::metrics).collect();
        let sums = expected.map(|(prefix, _)| {
            let series = scrapes.lines().filter(|line| line.starts_with(prefix));
            let values = series.map(|line| line.rsplit_once(' ').unwrap().1.parse::<i64>().unwrap());
            (prefix, values.sum::<i64>())
        });
        (sums == expected).then_some(()).ok_or(format!("{sums:?}"))
    });
}
