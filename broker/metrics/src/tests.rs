use std::sync::Arc;
use std::time::Duration;

use super::{Collector, Kind, Limit, Metrics, TextWriter};
use weir_wire::versions;

struct Logs;

impl Collector for Logs {
    fn collect(&self, out: &mut TextWriter) {
        out.family("weir_log_size_bytes", Kind::Gauge, "Bytes of a partition's log.");
        out.sample(&[("topic", "a\"b\\c\n"), ("partition", "0")], 7);
    }
}

#[test]
fn renders_requests_collectors_and_memory() {
    let metrics = Metrics::default();
    metrics.register(Arc::new(Logs));
    let fetch = versions::position(1).unwrap();
    metrics.requests.answered(fetch, false, Duration::from_micros(100));
    metrics.requests.answered(fetch, true, Duration::from_secs(60));
    metrics.network.connections.increment(3.0);
    metrics.limits.reached(Limit::GroupMaxSize);
    let text = metrics.render();
    for line in [
        "weir_requests_total{api=\"Fetch\"} 2",
        "weir_request_errors_total{api=\"Fetch\"} 1",
        "weir_request_duration_seconds_bucket{api=\"Fetch\",le=\"0.00005\"} 0",
        "weir_request_duration_seconds_bucket{api=\"Fetch\",le=\"0.0001\"} 1",
        "weir_request_duration_seconds_bucket{api=\"Fetch\",le=\"30\"} 1",
        "weir_request_duration_seconds_bucket{api=\"Fetch\",le=\"+Inf\"} 2",
        "weir_request_duration_seconds_sum{api=\"Fetch\"} 60.0001",
        "weir_request_duration_seconds_count{api=\"Fetch\"} 2",
        "weir_connections 3",
        "weir_limit_reached_total{limit=\"group.max.size\"} 1",
        "weir_limit_reached_total{limit=\"max.connections\"} 0",
        "weir_log_size_bytes{topic=\"a\\\"b\\\\c\\n\",partition=\"0\"} 7",
    ] {
        assert!(text.lines().any(|candidate| candidate == line), "{line} not in\n{text}");
    }
    for name in [
        "weir_memory_resident_bytes",
        "process_cpu_seconds_total",
        "process_max_fds",
        "process_open_fds",
        "process_resident_memory_bytes",
        "process_start_time_seconds",
        "process_threads",
        "process_virtual_memory_bytes",
        "process_virtual_memory_max_bytes",
    ] {
        let has_proc = cfg!(all(target_os = "linux", not(weir_portable)));
        assert_eq!(text.contains(&format!("\n{name} ")), has_proc, "{name} in\n{text}");
    }
    let version = format!("\nweir_build_info{{version=\"{}\"}} 1\n", env!("CARGO_PKG_VERSION"));
    assert!(text.contains(&version), "{text}");
    let mut families: Vec<&str> = text.lines().filter(|line| line.starts_with("# TYPE")).collect();
    let before = families.len();
    families.sort_unstable();
    families.dedup();
    assert_eq!(families.len(), before, "a family is written twice");
}

#[test]
fn a_scrape_sums_the_shards_of_all_threads() {
    let metrics = Metrics::default();
    let produce = versions::position(0).unwrap();
    for _ in 0..10 {
        let count = || {
            metrics.network.bytes_in.increment(7);
            metrics.requests.answered(produce, false, Duration::from_millis(100));
        };
        std::thread::scope(|scope| _ = scope.spawn(count));
    }
    let text = metrics.render();
    for line in [
        "weir_network_received_bytes_total 70",
        "weir_requests_total{api=\"Produce\"} 10",
        "weir_request_duration_seconds_sum{api=\"Produce\"} 1",
    ] {
        assert!(text.lines().any(|it| it == line), "{line} is not in {text}");
    }
}

#[test]
fn kafka_names_repeat_the_values_only_if_enabled() {
    let metrics = Metrics::default();
    metrics.register(Arc::new(Logs));
    assert!(!metrics.render().contains("kafka_"));
    metrics.enable_kafka_names();
    let fetch = versions::position(1).unwrap();
    metrics.requests.answered(fetch, true, Duration::from_millis(500));
    // Size, correlation id and throttle time; the error code; session id and topic count.
    let frame = [&[0; 12][..], &70_i16.to_be_bytes(), &[0; 8]].concat();
    metrics
        .requests
        .count_error_codes(fetch, 7, &weir_wire::Response::whole(frame.into()));
    let text = metrics.render();
    for line in [
        r#"weir_response_errors_total{api="Fetch",error="FETCH_SESSION_ID_NOT_FOUND"} 1"#,
        r#"kafka_network_requestmetrics_errors_total{request="Fetch",error="FETCH_SESSION_ID_NOT_FOUND"} 1"#,
        r#"kafka_network_requestmetrics_requests_total{request="FetchConsumer"} 1"#,
        r#"kafka_network_requestmetrics_totaltimems{request="FetchConsumer",quantile="0.50"} 499.712"#,
        r#"kafka_log_log_size{topic="a\"b\\c\n",partition="0"} 7"#,
    ] {
        assert!(text.lines().any(|it| it == line), "{line} is not in {text}");
    }
    assert_eq!(text.matches("error=").count(), 2);
}
