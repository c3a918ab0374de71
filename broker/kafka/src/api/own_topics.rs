//! Creates topics that the broker itself writes to, regardless of `auto.create.topics.enable`.

use std::sync::Arc;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use weir_coordinator::service::{Broker, PeerRequest};

use super::Context;

const CREATE_TOPICS_VERSION: i16 = 7;

/// Sends CreateTopics to this broker, with the default partition and replica counts. `None` if there is no response.
pub(super) async fn create(
    context: &Arc<Context>,
    name: &str,
    configs: Vec<CreatableTopicConfig>,
    timeout_ms: i32,
) -> Option<CreatableTopicResult> {
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(configs);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(timeout_ms);
    let request = PeerRequest::of(ApiKey::CreateTopics, CREATE_TOPICS_VERSION, &request);
    let frame = context.call_self(&request).await?;
    request.read::<CreateTopicsResponse>(frame)?.topics.pop()
}
