//! The encoded output is checked against OpenTelemetry's schema in `broker/package/tests/test_traces.py`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use weir_config::{Assignment, Origin, Settings};
use weir_wire::{RequestHeader, versions};

use super::config::{TraceConfig, TraceError};
use super::request_timer::Phase;
use super::sample::Sampler;
use super::{MAX_QUEUED, Traces};
use crate::connection::{ConnectionInfo, Outcome, Request};

const ON: (&str, &str) = ("weir.traces.slow.ms", "3600000");
const HOUR: Duration = Duration::from_secs(3600);

fn config(set: &[(&str, &str)], variables: &[(&str, &str)]) -> Result<Option<TraceConfig>, TraceError> {
    let assignment = |(name, value): &(&str, &str)| Assignment {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
        origin: Origin::Set,
    };
    let variable = |name: &str| Some(variables.iter().find(|(it, _)| *it == name)?.1.to_owned());
    TraceConfig::new(&Settings::new(set.iter().map(assignment)).unwrap(), 1, "h", variable)
}

fn request(key: ApiKey, api_version: i16, body: &[u8]) -> Request {
    let address = "127.0.0.1:1".parse().unwrap();
    Request {
        header: RequestHeader {
            api: versions::by_key(key as i16).unwrap(),
            api_version,
            correlation_id: 7,
            client_id: None,
        },
        body: Bytes::copy_from_slice(body),
        connection: Arc::new(ConnectionInfo::new(1, address, address, "L".into())),
        received_at: Instant::now(),
    }
}

#[test]
fn only_slow_ms_setting_enables_tracing() {
    assert!(
        config(&[], &[("OTEL_EXPORTER_OTLP_ENDPOINT", "http://c")])
            .unwrap()
            .is_none()
    );
    assert!(config(&[ON], &[]).unwrap().is_some());
    assert!(config(&[ON], &[("OTEL_SDK_DISABLED", "TRUE")]).unwrap().is_none());
    assert!(config(&[ON], &[("OTEL_TRACES_EXPORTER", "none")]).unwrap().is_none());
}

#[test]
fn most_specific_endpoint_wins() {
    let endpoint = |set: &[_], variables: &[_]| config(set, variables).unwrap().unwrap().endpoint.to_string();
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://all/otlp/"),
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://traces:1/here"),
    ];
    assert_eq!(endpoint(&[ON], &[]), "http://localhost:4318/v1/traces");
    assert_eq!(endpoint(&[ON], &variables[..1]), "https://all/otlp/v1/traces");
    assert_eq!(endpoint(&[ON], &variables), "http://traces:1/here");
    for set in ["http://[::1]:2", "http://[::1]:2/v1/traces"] {
        let set = [ON, ("weir.traces.endpoint", set)];
        assert_eq!(endpoint(&set, &variables), "http://[::1]:2/v1/traces");
    }
}

#[test]
fn errors_name_the_variable_but_not_its_value() {
    for (what, value) in [
        ("ENDPOINT", "http://ana:hunter2@c"),
        ("ENDPOINT", "hunter2:4318"),
        ("HEADERS", "hunter2"),
        ("HEADERS", "key=hunter2%0A"),
        ("TRACES_PROTOCOL", "grpc"),
        ("TIMEOUT", "0"),
        ("CLIENT_KEY", "hunter2.pem"),
    ] {
        let name = format!("OTEL_EXPORTER_OTLP_{what}");
        let message = config(&[ON], &[(&name, value)]).unwrap_err().to_string();
        assert!(message.contains(&name) && !message.contains("hunter2"), "{message}");
    }
    let taken = config(&[ON], &[("OTEL_EXPORTER_OTLP_HEADERS", "key=hunter2")]);
    assert!(!format!("{:?}", taken.unwrap()).contains("hunter2"));
}

#[test]
fn sampler_applies_ratio_and_per_second_cap() {
    let begin = Instant::now();
    let mut sampler = Sampler::new(0.5, 2, begin);
    let requests = [(0, 0.5), (1, 0.0), (2, 0.49), (999, 0.0), (1000, 0.0)];
    let taken = requests.map(|(ms, chance)| sampler.sample(begin + Duration::from_millis(ms), chance));
    assert_eq!(taken, [false, true, true, false, true]);
    assert!(!Sampler::new(0.0, 2, begin).sample(begin, 0.0));
}

#[tokio::test]
async fn long_poll_wait_does_not_count_as_slow() {
    let mut config = config(&[ON], &[]).unwrap().unwrap();
    // Longer than any handler takes, even on a busy machine, so only the wait can exceed it.
    config.threshold = Duration::from_millis(500);
    let (traces, mut queued) = Traces::new(&config);
    let long = (HOUR.as_millis() as i32).to_be_bytes();
    let requests = [
        request(ApiKey::Fetch, 15, &long),
        request(ApiKey::Fetch, 14, &[[0; 4], long].concat()),
        request(ApiKey::JoinGroup, 5, &[]),
        request(ApiKey::Fetch, 15, &[0; 4]),
        request(ApiKey::Produce, 9, &long),
    ];
    let outcomes = requests.map(|mut request| {
        request.received_at = Instant::now();
        traces.watch(request, |_| Outcome::later(async { Outcome::Silent }))
    });
    tokio::time::sleep(config.threshold).await;
    for outcome in outcomes {
        let Outcome::Later(future) = outcome else {
            panic!("{outcome:?}")
        };
        assert!(matches!(future.await, Outcome::Silent));
    }
    let all = std::iter::from_fn(|| queued.try_recv().ok());
    let traced: Vec<_> = all.map(|trace| (trace.request.api, trace.request.bytes)).collect();
    assert_eq!(traced, [("Fetch", 4), ("Produce", 4)]);
}

#[tokio::test]
async fn tracing_preserves_outcome_variants_and_records_all_phases() {
    let (traces, mut queued) = Traces::new(&config(&[("weir.traces.slow.ms", "0")], &[]).unwrap().unwrap());
    let large = || Outcome::large(|| Outcome::Close("no".into()));
    let call = |_| Outcome::detached(async move { large() });
    let Outcome::Detached(future) = traces.watch(request(ApiKey::Metadata, 1, &[]), call) else {
        panic!("expected Outcome::Detached")
    };
    let Outcome::Large(build) = future.await else {
        panic!("expected Outcome::Large")
    };
    assert!(queued.try_recv().is_err());
    assert!(matches!(build(), Outcome::Close(_)));
    let trace = queued.try_recv().unwrap();
    let (phases, ends): (Vec<_>, Vec<_>) = trace.phases.into_iter().unzip();
    assert_eq!(
        phases,
        [
            Phase::Queue,
            Phase::Handle,
            Phase::HeadOfLine,
            Phase::Wait,
            Phase::Build
        ]
    );
    assert!(ends.is_sorted() && trace.failed);
}

#[test]
fn drops_traces_when_queue_is_full() {
    let set = [("weir.traces.slow.ms", "0"), ("weir.traces.per.second", "100000")];
    let (traces, queued) = Traces::new(&config(&set, &[]).unwrap().unwrap());
    for _ in 0..MAX_QUEUED + 3 {
        traces.watch(request(ApiKey::Produce, 9, &[]), |_| Outcome::Silent);
    }
    assert_eq!((queued.len(), traces.counts.dropped.load(Relaxed)), (MAX_QUEUED, 3));
}
