//! Creates a streams group's internal topics as if the member had sent CreateTopics to this broker, with the
//! controller's checks and limits, regardless of `auto.create.topics.enable`.

use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use weir_network::connection::{ConnectionInfo, Request};
use weir_wire::{RequestHeader, validation, versions};

use crate::api::{Api, Context};

const CREATE_TOPICS_KEY: i16 = ApiKey::CreateTopics as i16;
const CREATE_TOPICS_VERSION: i16 = 7;
const TIMEOUT_MS: i32 = 30_000;
/// The response header: size, correlation id and empty tagged fields.
const RESPONSE_HEADER_BYTES: usize = 9;

/// Internal topics to create, and the client that they are created for.
pub(super) struct CreationRequest {
    header: RequestHeader,
    connection: Arc<ConnectionInfo>,
    body: CreateTopicsRequest,
}

impl CreationRequest {
    /// Copies what it needs, so that the heartbeat's frame can be freed.
    pub(super) fn new(heartbeat: &Request, topics: Vec<CreatableTopic>) -> Self {
        let client_id = heartbeat.header.client_id.as_deref();
        Self {
            header: RequestHeader {
                api: versions::by_key(CREATE_TOPICS_KEY).expect("the API is supported"),
                api_version: CREATE_TOPICS_VERSION,
                correlation_id: 0,
                client_id: client_id.map(|id| id.to_owned().into()),
            },
            connection: Arc::clone(&heartbeat.connection),
            body: CreateTopicsRequest::default()
                .with_topics(topics)
                .with_timeout_ms(TIMEOUT_MS),
        }
    }

    /// Returns the error of the first topic that could not be created.
    pub(super) async fn send(self, context: Arc<Context>) -> Result<(), String> {
        let mut frame = BytesMut::new();
        self.header.encode(&mut frame);
        self.body
            .encode(&mut frame, CREATE_TOPICS_VERSION)
            .map_err(|error| error.to_string())?;
        let (api, origin) = (
            Api::new(context),
            weir_network::peers::RequestOrigin::on(&self.connection),
        );
        let bytes = api.handle_forwarded(&origin, frame.freeze());
        let bytes = bytes.await?;
        let mut body = bytes.slice(RESPONSE_HEADER_BYTES.min(bytes.len())..);
        validation::check_response(CREATE_TOPICS_KEY, CREATE_TOPICS_VERSION, &body)
            .map_err(|error| error.to_string())?;
        let response =
            CreateTopicsResponse::decode(&mut body, CREATE_TOPICS_VERSION).map_err(|error| error.to_string())?;
        let failure = response.topics.iter().find_map(|topic| {
            let error = ResponseError::try_from_code(topic.error_code);
            let error = error.filter(|error| *error != ResponseError::TopicAlreadyExists)?;
            let message = topic
                .error_message
                .as_deref()
                .map_or_else(|| error.to_string(), str::to_owned);
            Some(format!("{}: {message}", topic.name.as_str()))
        });
        failure.map_or(Ok(()), Err)
    }
}
