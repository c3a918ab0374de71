//! A fake broker with id 1 that leads all partitions of one topic. It handles ApiVersions, Metadata and DescribeLogDirs
//! itself.

use kafka_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, BrokerId, DescribeLogDirsRequest, DescribeLogDirsResponse, FetchRequest, FetchResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
    MetadataResponse, RequestHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use weir_metadata::fault::{PartitionFault, TAG};
use weir_settings::HostPort;

use crate::{ErrorCode, str_bytes, topic_name};

/// All of these versions identify topics by name.
const SUPPORTED_VERSIONS: [(ApiKey, i16); 7] = [
    (ApiKey::ApiVersions, 0),
    (ApiKey::Metadata, 8),
    (ApiKey::ListOffsets, 5),
    (ApiKey::Fetch, 11),
    (ApiKey::DescribeConfigs, 3),
    (ApiKey::DescribeLogDirs, 2),
    (ApiKey::FindCoordinator, 2),
];
const UNSUPPORTED_VERSION: i16 = 35;
/// Metadata reports this topic as unknown.
pub(super) const DELETED_TOPIC: &str = "deleted";

pub(super) struct FakeBroker {
    pub(super) address: HostPort,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for FakeBroker {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FakeBroker {
    /// Starts the broker. `handler` responds to the requests that it does not handle itself.
    pub(super) async fn start(topic: &'static str, partitions: i32, handler: fn(&RequestKind) -> ResponseKind) -> Self {
        FakeBroker::start_with_fault(topic, partitions, None, handler).await
    }

    /// Like `start`, but DescribeLogDirs reports a fault for one partition.
    pub(super) async fn start_with_fault(
        topic: &'static str,
        partitions: i32,
        fault: Option<(i32, PartitionFault)>,
        handler: fn(&RequestKind) -> ResponseKind,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let task = tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let fault = fault.clone();
                tokio::spawn(async move {
                    // Ends with an error when the client disconnects.
                    let _ = serve(stream, |request| match request {
                        RequestKind::Metadata(request) => {
                            ResponseKind::Metadata(with_deleted_topic(request, metadata(topic, partitions, port)))
                        }
                        RequestKind::DescribeLogDirs(_) => {
                            ResponseKind::DescribeLogDirs(log_dirs(topic, fault.as_ref()))
                        }
                        other => handler(other),
                    })
                    .await;
                });
            }
        });
        FakeBroker {
            address: HostPort {
                host: "127.0.0.1".to_owned(),
                port,
            },
            task,
        }
    }
}

/// The codec's own enums would compile every API, and their feature would rebuild all crates that use the codec.
macro_rules! messages {
    ($($api:ident($request:ty, $response:ty)),+) => {
        #[derive(Debug)]
        #[expect(dead_code, reason = "some requests are only decoded")]
        pub(super) enum RequestKind {
            $($api($request)),+
        }

        pub(super) enum ResponseKind {
            $($api($response)),+
        }

        impl RequestKind {
            fn decode(key: ApiKey, frame: &mut Bytes, version: i16) -> Self {
                match key {
                    $(ApiKey::$api => Self::$api(Decodable::decode(frame, version).unwrap()),)+
                    _ => panic!("unexpected request {key:?}"),
                }
            }
        }

        impl ResponseKind {
            fn encode(&self, body: &mut BytesMut, version: i16) {
                match self {
                    $(Self::$api(response) => response.encode(body, version).unwrap()),+
                }
            }
        }
    };
}

messages!(
    DescribeLogDirs(DescribeLogDirsRequest, DescribeLogDirsResponse),
    Fetch(FetchRequest, FetchResponse),
    FindCoordinator(FindCoordinatorRequest, FindCoordinatorResponse),
    ListOffsets(ListOffsetsRequest, ListOffsetsResponse),
    Metadata(MetadataRequest, MetadataResponse)
);

pub(super) async fn serve(
    mut stream: TcpStream,
    handler: impl Fn(&RequestKind) -> ResponseKind,
) -> std::io::Result<()> {
    loop {
        let length = stream.read_i32().await?;
        let mut frame = vec![0; usize::try_from(length).unwrap()];
        stream.read_exact(&mut frame).await?;
        let mut frame = Bytes::from(frame);
        let key = ApiKey::try_from((&frame[..2]).get_i16()).unwrap();
        let version = (&frame[2..4]).get_i16();
        let header = RequestHeader::decode(&mut frame, key.request_header_version(version)).unwrap();
        let mut body = BytesMut::new();
        if key == ApiKey::ApiVersions {
            // Act as an old broker, which only supports ApiVersions v0.
            let code = if version > 0 { UNSUPPORTED_VERSION } else { 0 };
            versions(code).encode(&mut body, 0).unwrap();
        } else {
            let request = RequestKind::decode(key, &mut frame, version);
            handler(&request).encode(&mut body, version);
        }
        let mut out = BytesMut::new();
        // Flexible headers end with an empty tagged field section.
        let tags = &[0][..usize::from(key.response_header_version(version) > 0)];
        out.put_i32((4 + tags.len() + body.len()) as i32);
        out.put_i32(header.correlation_id);
        out.put_slice(tags);
        out.put_slice(&body);
        stream.write_all(&out).await?;
    }
}

fn versions(code: i16) -> ApiVersionsResponse {
    let api = |(key, version): (ApiKey, i16)| {
        ApiVersion::default()
            .with_api_key(key as i16)
            .with_min_version(version)
            .with_max_version(version)
    };
    ApiVersionsResponse::default()
        .with_error_code(code)
        .with_api_keys(SUPPORTED_VERSIONS.into_iter().map(api).collect())
}

pub(super) fn metadata(topic: &str, partitions: i32, port: u16) -> MetadataResponse {
    let id = BrokerId(1);
    let broker = MetadataResponseBroker::default()
        .with_node_id(id)
        .with_host(str_bytes("127.0.0.1"))
        .with_port(port.into());
    let partition = |index| {
        MetadataResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(id)
            .with_replica_nodes(vec![id])
            .with_isr_nodes(vec![id])
    };
    let topic = MetadataResponseTopic::default()
        .with_name(Some(topic_name(topic)))
        .with_partitions((0..partitions).map(partition).collect());
    MetadataResponse::default()
        .with_brokers(vec![broker])
        .with_controller_id(id)
        .with_topics(vec![topic])
}

fn with_deleted_topic(request: &MetadataRequest, mut response: MetadataResponse) -> MetadataResponse {
    let requested: Vec<_> = request.topics.iter().flatten().map(|it| it.name.clone()).collect();
    let deleted = MetadataResponseTopic::default()
        .with_name(Some(topic_name(DELETED_TOPIC)))
        .with_error_code(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0);
    if requested.contains(&deleted.name) {
        response.topics.retain(|it| requested.contains(&it.name));
        response.topics.push(deleted);
    }
    response
}

fn log_dirs(topic: &str, fault: Option<&(i32, PartitionFault)>) -> DescribeLogDirsResponse {
    let partition = |(index, fault): &(i32, PartitionFault)| {
        DescribeLogDirsPartition::default()
            .with_partition_index(*index)
            .with_unknown_tagged_fields([(TAG, fault.tagged())].into())
    };
    let topic = DescribeLogDirsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(fault.iter().copied().map(partition).collect());
    DescribeLogDirsResponse::default().with_results(vec![DescribeLogDirsResult::default().with_topics(vec![topic])])
}
