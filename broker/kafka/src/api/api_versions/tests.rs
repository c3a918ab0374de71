use std::sync::{Arc, LazyLock};
use std::time::Instant;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use weir_network::connection::{ConnectionInfo, Outcome, Request, Service};
use weir_wire::{Part, RequestHeader};

use super::is_valid_software_name;
use crate::api::test_node::{TestNode, text};

/// Shared, because starting a node is much slower than a request.
static NODE: LazyLock<TestNode> = LazyLock::new(|| TestNode::start(&[]));

fn send(version: i16, body: &[u8]) -> (Bytes, Arc<ConnectionInfo>) {
    let mut frame = BytesMut::new();
    frame.put_slice(&[0, 18]);
    frame.put_i16(version);
    frame.put_i32(77);
    frame.put_i16(-1);
    if version >= 3 {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    let mut frame = frame.freeze();
    let header = RequestHeader::decode(&mut frame).unwrap();
    let address = "127.0.0.1:1".parse().unwrap();
    let connection = Arc::new(ConnectionInfo {
        id: 0,
        peer: address,
        local: address,
        listener: "PLAINTEXT".into(),
        software: Default::default(),
        shown: Default::default(),
        sequence: Default::default(),
        misdirected_requests: Default::default(),
        mute_request: Default::default(),
    });
    let request = Request {
        header,
        body: frame,
        connection: connection.clone(),
        received_at: Instant::now(),
    };
    let Outcome::Ready(response) = NODE.api().call(request) else {
        panic!("expected a response")
    };
    let parts: Vec<Part> = response.into_parts().collect();
    let [Part::Bytes(bytes)] = parts.as_slice() else {
        panic!("one part expected")
    };
    let mut bytes = bytes.clone();
    assert_eq!(bytes.get_i32() as usize, bytes.len());
    // Header version 0 at every version: no tagged fields.
    assert_eq!(bytes.get_i32(), 77);
    (bytes, connection)
}

fn body(version: i16, name: &str, software_version: &str) -> BytesMut {
    let mut request = ApiVersionsRequest::default();
    if version >= 3 {
        request.client_software_name = StrBytes::from_string(name.to_owned());
        request.client_software_version = StrBytes::from_string(software_version.to_owned());
    }
    let mut bytes = BytesMut::new();
    request.encode(&mut bytes, version).unwrap();
    bytes
}

#[test]
fn lists_apis_and_features_at_every_version() {
    for version in 0..=4 {
        let (mut bytes, connection) = send(version, &body(version, "apache-kafka-java", "4.3.0"));
        let response = ApiVersionsResponse::decode(&mut bytes, version).unwrap();
        assert_eq!(response.error_code, 0);
        assert!(
            response
                .api_keys
                .iter()
                .any(|api| (api.api_key, api.min_version, api.max_version) == (18, 0, 5))
        );
        let all = vec![
            ("group.version", 1),
            ("metadata.version", 33),
            ("share.version", 2),
            ("streams.version", 1),
            ("transaction.version", 2),
        ];
        let expected = match version {
            4 => (all.clone(), all),
            3 => (vec![("metadata.version", 33)], all),
            _ => (vec![], vec![]),
        };
        let supported = response.supported_features.iter();
        let supported: Vec<_> = supported.map(|it| (it.name.as_str(), it.max_version)).collect();
        let finalized = response.finalized_features.iter();
        let finalized: Vec<_> = finalized.map(|it| (it.name.as_str(), it.max_version_level)).collect();
        assert_eq!((supported, finalized), expected);
        assert!(bytes.is_empty());
        assert_eq!(
            connection.software.get().map(|software| &*software.version),
            (version >= 3).then_some("4.3.0")
        );
    }
}

#[tokio::test]
async fn advertises_telemetry_apis_only_with_a_subscription() {
    let node = TestNode::start(&[]);
    let advertised = async || {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("client"))
            .with_client_software_version(text("1"));
        let keys = node.call(4, &request).await.api_keys;
        keys.iter().filter(|api| matches!(api.api_key, 71 | 72)).count()
    };
    let subscribe = async |metrics: Option<&str>| {
        let (set, delete) = (0, 1);
        let config = AlterableConfig::default()
            .with_name(text("metrics"))
            .with_config_operation(if metrics.is_some() { set } else { delete })
            .with_value(metrics.map(text));
        let resource = AlterConfigsResource::default()
            .with_resource_type(16)
            .with_resource_name(text("all"))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(node.call(1, &request).await.responses[0].error_code, 0);
    };
    assert_eq!(advertised().await, 0);
    subscribe(Some("*")).await;
    assert_eq!(advertised().await, 2);
    // A subscription without metrics does not count.
    subscribe(Some("")).await;
    assert_eq!(advertised().await, 0);
    subscribe(Some("org.apache.kafka.producer.")).await;
    assert_eq!(advertised().await, 2);
    subscribe(None).await;
    assert_eq!(advertised().await, 0);
    // The APIs are still served, for clients that saw them earlier.
    assert_eq!(
        node.call(0, &GetTelemetrySubscriptionsRequest::default())
            .await
            .error_code,
        0
    );
}

#[test]
fn unsupported_version_gets_v0_error_response() {
    for version in [6, 99, i16::MAX, -1] {
        let (bytes, _) = send(version, b"anything");
        assert_eq!(&bytes[..], [0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]);
    }
}

#[test]
fn wrong_cluster_or_node_id_gets_rebootstrap_required() {
    let error = |cluster_id: Option<&str>, node_id: i32| {
        let mut out = weir_wire::Writer::new(BytesMut::new(), true);
        out.string("client");
        out.string("1");
        out.nullable_string(cluster_id);
        out.i32(node_id);
        out.no_tagged_fields();
        ApiVersionsResponse::decode(&mut send(5, &out.bytes).0, 4)
            .unwrap()
            .error_code
    };
    let own = NODE.context.node.image().cluster_id().to_owned();
    assert_eq!([error(None, -1), error(Some(&own), 1)], [0, 0]);
    assert_eq!([error(Some("other"), 1), error(Some(&own), 2)], [129, 129]);
    assert_eq!([error(None, 1), error(Some(&own), -1)], [42, 42]);
}

#[test]
fn rejects_malformed_software_names() {
    for (name, version) in [("", "1"), ("a", ""), ("-a", "1"), ("a.", "1"), ("a b", "1"), ("ä", "1")] {
        let (mut bytes, connection) = send(4, &body(4, name, version));
        assert_eq!(
            ApiVersionsResponse::decode(&mut bytes, 4).unwrap().error_code,
            42,
            "{name:?} {version:?}"
        );
        assert!(connection.software.get().is_none());
    }
    assert!(is_valid_software_name("a") && is_valid_software_name("a-b.c") && is_valid_software_name("4.3.0-SNAPSHOT"));
}
