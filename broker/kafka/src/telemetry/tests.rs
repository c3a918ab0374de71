use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use node::metadata::image::Image;
use node::metadata::record::{ConfigRecord, Record};
use proptest::prelude::*;
use storage::compression::{Codec, compress};
use uuid::Uuid;
use weir_metrics::{Collector, Limit, LimitCounters, TextWriter};
use weir_network::connection::ConnectionInfo;

use super::otlp::{AttributeValue, MAX_RESOURCE_ATTRIBUTES, MalformedMetrics, NumberKind, for_each_point};
use super::series::{MAX_BYTES, MAX_SERIES, MAX_SERIES_PER_CLIENT};
use super::{ClientIdentity, ClientTelemetry, MAX_INSTANCES, Push};

fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

fn bytes(number: u64, content: &[u8]) -> Vec<u8> {
    [varint(number << 3 | 2), varint(content.len() as u64), content.to_vec()].concat()
}

fn fixed(number: u64, bits: u64) -> Vec<u8> {
    [varint(number << 3 | 1), bits.to_le_bytes().to_vec()].concat()
}

fn integer(number: u64, value: u64) -> Vec<u8> {
    [varint(number << 3), varint(value)].concat()
}

fn attribute(number: u64, key: &str, value: Vec<u8>) -> Vec<u8> {
    bytes(number, &[bytes(1, key.as_bytes()), bytes(2, &value)].concat())
}

fn text(value: &str) -> Vec<u8> {
    bytes(1, value.as_bytes())
}

fn gauge(name: &str, value: f64) -> Vec<u8> {
    let point = [fixed(4, value.to_bits()), attribute(7, "node_id", text("3"))].concat();
    bytes(2, &[bytes(1, name.as_bytes()), bytes(5, &bytes(1, &point))].concat())
}

fn sum(name: &str, value: i64, temporality: u64, is_monotonic: u64) -> Vec<u8> {
    let point = bytes(1, &fixed(6, value as u64));
    let sum = [point, integer(2, temporality), integer(3, is_monotonic)].concat();
    bytes(2, &[bytes(1, name.as_bytes()), bytes(7, &sum)].concat())
}

fn metrics_data(metrics: &[Vec<u8>]) -> Vec<u8> {
    let resource = bytes(1, &attribute(1, "group_id", text("g")));
    bytes(1, &[resource, bytes(2, &metrics.concat())].concat())
}

fn client() -> ClientIdentity {
    ClientIdentity {
        client_id: "producer-1".into(),
        software: Some(("apache-kafka-java".into(), "4.3.0".into())),
        source: "10.0.0.7:4711".parse().unwrap(),
    }
}

fn connection() -> Arc<ConnectionInfo> {
    Arc::new(ConnectionInfo {
        id: 1,
        peer: client().source,
        local: client().source,
        listener: "PLAINTEXT".into(),
        software: Default::default(),
        shown: Default::default(),
        sequence: Default::default(),
        misdirected_requests: Default::default(),
        mute_request: Default::default(),
    })
}

/// An image with these subscription settings.
fn image(subscriptions: &[(&str, &str, &str)]) -> Image {
    let records: Vec<_> = subscriptions
        .iter()
        .map(|(subscription, name, value)| {
            Record::Config(ConfigRecord {
                resource_type: 16,
                resource_name: (*subscription).to_owned(),
                name: (*name).to_owned(),
                value: Some((*value).to_owned()),
            })
        })
        .collect();
    Image::empty("cluster").after(&records, 0, 1).unwrap()
}

struct Rig {
    telemetry: ClientTelemetry,
    limits: Arc<LimitCounters>,
    connection: Arc<ConnectionInfo>,
}

impl Rig {
    fn new(subscriptions: &[(&str, &str, &str)]) -> Self {
        let limits = Arc::new(LimitCounters::default());
        let telemetry = ClientTelemetry::new(limits.clone());
        telemetry.set_subscriptions(&image(subscriptions));
        Rig {
            telemetry,
            limits,
            connection: connection(),
        }
    }

    fn subscribe(&self, id: u128, now_ms: u64) -> Result<super::MetricsSubscription, ResponseError> {
        let new_id = || Uuid::from_u128(77);
        self.telemetry
            .subscription(Uuid::from_u128(id), &client(), &self.connection, new_id, now_ms)
    }

    fn push(&self, push: &Push<'_>, now_ms: u64) -> i16 {
        let checked = self.telemetry.check_push(push, &client(), &self.connection, now_ms);
        checked.err().map_or(0, |error| error.code())
    }

    fn text(&self) -> String {
        let mut out = TextWriter::default();
        self.telemetry.collect(&mut out);
        out.finish()
    }
}

fn push(id: u128, subscription_id: i32, metrics: &[u8]) -> Push<'_> {
    Push {
        instance_id: Uuid::from_u128(id),
        subscription_id,
        terminating: false,
        compression_type: 0,
        metrics,
        max_bytes: 100,
    }
}

const THROTTLED: i16 = 89;
const INVALID: i16 = 42;
const UNKNOWN_SUBSCRIPTION: i16 = 117;
const UNSUPPORTED: i16 = 76;
const TOO_LARGE: i16 = 118;

#[test]
fn client_gets_the_union_of_matching_subscriptions() {
    let rig = Rig::new(&[
        ("all", "metrics", "org.b,org.a"),
        ("java", "metrics", "org.c"),
        ("java", "interval.ms", "1000"),
        (
            "java",
            "match",
            "client_software_name=apache.*,client_source_address=10[.]0[.]0[.]7",
        ),
        ("other", "metrics", "org.d"),
        ("other", "match", "client_id=producer"),
    ]);
    let asked = rig.subscribe(0, 0).unwrap();
    assert_eq!((asked.instance_id, asked.interval_ms), (Uuid::from_u128(77), 1000));
    assert_eq!(asked.metrics, ["org.a", "org.b", "org.c"]);
    rig.telemetry
        .set_subscriptions(&image(&[("all", "metrics", "*"), ("one", "metrics", "org.a")]));
    // After a subscription change, the request is not throttled.
    let changed = rig.subscribe(77, 1).unwrap();
    assert_eq!((changed.metrics, changed.interval_ms), (vec!["*".to_owned()], 300_000));
    assert_ne!(changed.subscription_id, asked.subscription_id);
    assert_ne!(rig.subscribe(78, 1).unwrap().subscription_id, changed.subscription_id);
    rig.telemetry.set_subscriptions(&image(&[]));
    assert_eq!(rig.subscribe(77, 2).unwrap().metrics, Vec::<String>::new());
}

#[test]
fn throttles_requests_within_the_push_interval() {
    let rig = Rig::new(&[("all", "interval.ms", "1000")]);
    let id = rig.subscribe(5, 0).unwrap().subscription_id;
    assert_eq!(rig.subscribe(5, 999), Err(ResponseError::ThrottlingQuotaExceeded));
    assert_eq!(rig.push(&push(5, id, b""), 1), 0);
    assert_eq!(rig.push(&push(5, id, b""), 1_000), THROTTLED);
    assert_eq!(rig.push(&push(5, id, b""), 1_001), 0);
    assert_eq!(rig.subscribe(5, 2_000), Err(ResponseError::ThrottlingQuotaExceeded));
    let last = Push {
        terminating: true,
        ..push(5, id, b"")
    };
    assert_eq!(rig.push(&last, 2_000), 0);
    assert_eq!(rig.push(&last, 3_000), INVALID);
}

#[test]
fn push_validation_matches_kafka() {
    let rig = Rig::new(&[]);
    assert_eq!(rig.push(&push(0, 0, b""), 0), INVALID);
    assert_eq!(rig.push(&push(1, 0, b""), 0), INVALID);
    let id = rig.subscribe(5, 0).unwrap().subscription_id;
    assert_eq!(rig.push(&push(5, id ^ 1, b""), 0), UNKNOWN_SUBSCRIPTION);
    // This error allows one early subscription request, but does not reset the interval.
    rig.subscribe(5, 1).unwrap();
    assert_eq!(rig.subscribe(5, 2), Err(ResponseError::ThrottlingQuotaExceeded));
    assert_eq!(rig.push(&push(5, id, b""), 2), THROTTLED);
    for (compression_type, expected) in [(-1, UNSUPPORTED), (5, UNSUPPORTED), (4, 0)] {
        let client = (10 + compression_type) as u128;
        let subscription_id = rig.subscribe(client, 0).unwrap().subscription_id;
        let push = Push {
            compression_type,
            ..push(client, subscription_id, b"")
        };
        assert_eq!(rig.push(&push, 0), expected, "{compression_type}");
    }
    let id = rig.subscribe(6, 0).unwrap().subscription_id;
    assert_eq!(rig.push(&push(6, id, &[0; 101]), 0), TOO_LARGE);
}

#[test]
fn client_expires_on_disconnect_or_after_three_intervals() {
    let mut rig = Rig::new(&[("all", "interval.ms", "100000")]);
    rig.subscribe(5, 0).unwrap();
    assert!(rig.text().contains("weir_client_instances 1"));
    rig.connection = connection();
    assert!(rig.text().contains("weir_client_instances 0"));
    rig.subscribe(5, 1).unwrap();
    assert!(rig.subscribe(5, 2).is_err());
    rig.subscribe(6, 300_001).unwrap();
    assert!(rig.text().contains("weir_client_instances 2"), "{}", rig.text());
    rig.subscribe(6, 300_002).unwrap_err();
    assert!(rig.text().contains("weir_client_instances 1"));
}

#[test]
fn evicts_oldest_clients_at_the_instance_limit() {
    let rig = Rig::new(&[]);
    for id in 0..MAX_INSTANCES as u128 + 10 {
        rig.subscribe(id + 2, id as u64).unwrap();
    }
    assert_eq!(rig.telemetry.state.lock().instances.len(), MAX_INSTANCES);
    assert_eq!(rig.telemetry.state.lock().expiries.len(), MAX_INSTANCES);
    // The oldest clients were evicted, so they are not throttled.
    rig.subscribe(2, 20_000).unwrap();
    rig.subscribe(100, 20_000).unwrap_err();
}

#[test]
fn exports_pushed_metrics_as_series() {
    let rig = Rig::new(&[]);
    rig.subscribe(5, 0).unwrap();
    let metrics = [
        gauge("org.queue", 1.5),
        sum("org.sent", 7, 1, 1),
        sum("org.all", 9, 2, 1),
        sum("org.open", -3, 2, 0),
    ];
    let data = metrics_data(&metrics);
    for (compression_type, codec) in [(0, Codec::None), (4, Codec::Zstd), (1, Codec::Gzip)] {
        let compressed = match codec {
            Codec::None => data.clone(),
            codec => compress(codec, None, &data).unwrap(),
        };
        let push = Push {
            compression_type,
            ..push(5, 0, &compressed)
        };
        rig.telemetry.take(&push, &client(), 0).unwrap();
    }
    let text = rig.text();
    let labels = r#"client_instance_id="AAAAAAAAAAAAAAAAAAAABQ",client_id="producer-1",client_software_name="apache-kafka-java",client_software_version="4.3.0",group_id="g""#;
    for line in [
        format!(r#"weir_client_metric{{metric="org.queue",{labels},node_id="3"}} 1.5"#),
        format!(r#"weir_client_metric_total{{metric="org.sent",{labels}}} 21"#),
        format!(r#"weir_client_metric_total{{metric="org.all",{labels}}} 9"#),
        format!(r#"weir_client_metric{{metric="org.open",{labels}}} -3"#),
        "weir_client_metric_series 4".to_owned(),
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }
    // A client's series expire after its last push.
    rig.telemetry.take(&push(6, 0, &data), &client(), 900_000).unwrap();
    assert!(!rig.text().contains("AAAAAAAAAAAAAAAAAAAABQ"));
    assert!(rig.text().contains("weir_client_metric_series 4"));
}

#[test]
fn series_expire_without_another_push() {
    struct At(u64);
    impl node::Clock for At {
        fn wall_ms(&self) -> i64 {
            0
        }
        fn monotonic_ms(&self) -> u64 {
            self.0
        }
    }
    let mut rig = Rig::new(&[]);
    let data = metrics_data(&[gauge("org.queue", 1.5)]);
    rig.telemetry.take(&push(5, 0, &data), &client(), 0).unwrap();
    for (now_ms, is_exported) in [(899_999, true), (900_000, false)] {
        rig.telemetry = rig.telemetry.with_clock(Arc::new(At(now_ms)));
        assert_eq!(rig.text().contains("org.queue"), is_exported);
    }
}

#[test]
fn limits_series_per_client() {
    let rig = Rig::new(&[]);
    let metrics: Vec<_> = (0..MAX_SERIES_PER_CLIENT + 5)
        .map(|number| gauge(&format!("m{number}"), 1.0))
        .collect();
    let data = metrics_data(&metrics);
    rig.telemetry.take(&push(5, 0, &data), &client(), 0).unwrap();
    assert_eq!(rig.limits.get(Limit::ClientMetrics), 1);
    let text = rig.text();
    assert!(text.contains(&format!("weir_client_metric_series {MAX_SERIES_PER_CLIENT}")));
    assert!(text.contains("weir_client_metrics_dropped_total 5"));
    // Existing series are still updated.
    rig.telemetry
        .take(&push(5, 0, &metrics_data(&[gauge("m3", 8.0)])), &client(), 0)
        .unwrap();
    assert!(rig.text().contains("} 8\n"));
}

#[test]
fn series_stay_within_count_and_byte_limits() {
    let rig = Rig::new(&[]);
    let long = ClientIdentity {
        client_id: "c".repeat(1_000),
        ..client()
    };
    // A push without data points stores nothing.
    rig.telemetry.take(&push(5, 0, &metrics_data(&[])), &long, 0).unwrap();
    assert!(rig.telemetry.series.lock().clients.is_empty());
    let data = metrics_data(&[gauge("m", 1.0)]);
    for id in 0..MAX_SERIES as u128 + 10 {
        rig.telemetry.take(&push(10 + id, 0, &data), &long, 0).unwrap();
    }
    let series = rig.telemetry.series.lock();
    assert!(series.bytes <= MAX_BYTES && series.clients.len() <= MAX_SERIES);
    assert!(series.clients.len() > 10_000);
    drop(series);
    assert!(rig.limits.get(Limit::ClientMetrics) > 0);
    rig.telemetry
        .take(&push(5, 0, &metrics_data(&[])), &long, 10_000_000)
        .unwrap();
    assert_eq!(rig.telemetry.series.lock().bytes, 0);
}

#[test]
fn large_resource_is_parsed_once_for_all_points() {
    let attributes: Vec<u8> = (0..20_000).flat_map(|_| attribute(1, "k", text("v"))).collect();
    let points: Vec<u8> = (0..20_000).flat_map(|_| bytes(1, &fixed(4, 0))).collect();
    let metric = bytes(2, &[bytes(1, b"m"), bytes(5, &points)].concat());
    let data = bytes(1, &[bytes(1, &attributes), bytes(2, &metric)].concat());
    let (mut seen, mut most) = (0, 0);
    for_each_point(&data, &mut |point| {
        let mut count = 0;
        point.for_each_attribute(&mut |_, _| count += 1).unwrap();
        (seen, most) = (seen + 1, most.max(count));
    })
    .unwrap();
    assert_eq!((seen, most), (20_000, MAX_RESOURCE_ATTRIBUTES));
}

#[test]
fn unchanged_subscriptions_keep_client_state() {
    let subscriptions = [("all", "interval.ms", "1000"), ("all", "metrics", "org.a")];
    let rig = Rig::new(&subscriptions);
    rig.subscribe(5, 0).unwrap();
    rig.telemetry.set_subscriptions(&image(&subscriptions));
    assert_eq!(rig.subscribe(5, 1), Err(ResponseError::ThrottlingQuotaExceeded));
    rig.telemetry
        .set_subscriptions(&image(&[("all", "interval.ms", "1000"), ("all", "metrics", "org.b")]));
    assert_eq!(rig.subscribe(5, 1).unwrap().metrics, ["org.b"]);
}

#[test]
fn sanitizes_prometheus_labels() {
    let rig = Rig::new(&[]);
    let long = "x".repeat(1_000);
    let names = ["client_id", "a.b", "9", "", "__name__", "é"];
    let attributes: Vec<u8> = names
        .iter()
        .flat_map(|name| attribute(7, name, text("v\"\n")))
        .collect();
    let point = [fixed(4, 1f64.to_bits()), attributes, attribute(7, "long", text(&long))].concat();
    let metric = bytes(2, &[bytes(1, long.as_bytes()), bytes(5, &bytes(1, &point))].concat());
    rig.telemetry
        .take(&push(5, 0, &metrics_data(&[metric])), &client(), 0)
        .unwrap();
    let text = rig.text();
    let line = text
        .lines()
        .find(|line| line.starts_with("weir_client_metric{"))
        .unwrap();
    for label in [
        "attribute_client_id=",
        "a_b=",
        "attribute_9=",
        "attribute_=",
        "attribute___name__=",
        ",_=",
    ] {
        assert!(line.contains(&format!("{label}\"v\\\"\\n\"")), "{label} {line}");
    }
    assert!(line.len() < 1_200);
}

#[test]
fn malformed_push_stores_nothing() {
    let rig = Rig::new(&[]);
    let good = metrics_data(&[gauge("org.queue", 1.0)]);
    let bad = [good.clone(), vec![0x0a, 0x7f]].concat();
    for data in [&b"abc"[..], &bad, &[0xff; 20], &[0x0b]] {
        assert_eq!(
            rig.telemetry.take(&push(5, 0, data), &client(), 0),
            Err(MalformedMetrics)
        );
    }
    let not_zstd = Push {
        compression_type: 4,
        ..push(5, 0, &good)
    };
    assert_eq!(rig.telemetry.take(&not_zstd, &client(), 0), Err(MalformedMetrics));
    assert!(rig.text().contains("weir_client_metric_series 0"));
}

#[test]
fn decodes_attribute_value_types() {
    let values = [
        text("t"),
        integer(2, 1),
        integer(3, u64::MAX),
        fixed(4, 0.5f64.to_bits()),
        bytes(5, b""),
    ];
    let attributes: Vec<u8> = values
        .iter()
        .flat_map(|value| attribute(7, "k", value.clone()))
        .collect();
    let point = [fixed(6, 4), attributes].concat();
    let data = metrics_data(&[bytes(2, &[bytes(1, b"m"), bytes(5, &bytes(1, &point))].concat())]);
    let mut seen = Vec::new();
    for_each_point(&data, &mut |point| {
        assert_eq!((point.name, point.kind, point.value), ("m", NumberKind::Gauge, 4.0));
        point.for_each_attribute(&mut |_, value| seen.push(value)).unwrap();
    })
    .unwrap();
    let expected = [
        AttributeValue::Text("g"),
        AttributeValue::Text("t"),
        AttributeValue::Bool(true),
        AttributeValue::Int(-1),
        AttributeValue::Double(0.5),
    ];
    assert_eq!(seen, expected);
}

proptest! {
    #[test]
    fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        _ = for_each_point(&bytes, &mut |point| _ = point.for_each_attribute(&mut |_, _| {}));
    }

    #[test]
    fn flipped_bytes_never_panic(at in 0usize..200, to in any::<u8>()) {
        let mut bytes = metrics_data(&[gauge("a", 1.0), sum("b", 2, 1, 1)]);
        let at = at % bytes.len();
        bytes[at] = to;
        _ = for_each_point(&bytes, &mut |point| point.for_each_attribute(&mut |_, _| {}).unwrap());
    }
}
