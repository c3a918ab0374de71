//! Which topics may receive a share group's dead letters, and their automatic creation (KIP-1191).
//!
//! Deviation: Kafka's two restrictions, a name prefix and an opt-in by the topic, are off by default, because
//! naming a dead-letter topic already requires permission to write to it.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::ResourceType;
use weir_coordinator::share::Refused;

use super::{Context, own_topics};

const TOPIC_PREFIX_SETTING: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE_SETTING: &str = "errors.deadletterqueue.auto.create.topics.enable";
const TOPIC_OPT_IN_SETTING: &str = "errors.deadletterqueue.group.enable";
const CREATE_TIMEOUT_MS: i32 = 30_000;

/// Checks that a topic may receive dead letters, and creates it if it is missing and the settings say so.
pub(super) async fn ensure_topic(context: &Arc<Context>, topic: &str) -> Result<(), Refused> {
    match must_create(context, topic)? {
        true => create(context, topic).await,
        false => Ok(()),
    }
}

fn must_create(context: &Context, topic: &str) -> Result<bool, Refused> {
    let (config, image) = (context.config.load(), context.node.image());
    let prefix = config.settings().text(TOPIC_PREFIX_SETTING).unwrap_or_default();
    let opt_in = image.overrides(ResourceType::Topic, topic).get(TOPIC_OPT_IN_SETTING);
    let message = if !topic.starts_with(&prefix) {
        format!("the name of topic {topic} does not begin with {prefix} ({TOPIC_PREFIX_SETTING})")
    } else if opt_in.is_some_and(|text| text.trim().eq_ignore_ascii_case("false")) {
        format!("topic {topic} has {TOPIC_OPT_IN_SETTING}=false")
    } else {
        return Ok(image.topic(topic).is_none() && config.settings().bool(AUTO_CREATE_SETTING));
    };
    Err(Refused::new(ResponseError::InvalidConfig, message))
}

async fn create(context: &Arc<Context>, topic: &str) -> Result<(), Refused> {
    let configs = [(TOPIC_OPT_IN_SETTING, "true"), ("message.timestamp.type", "CreateTime")];
    let configs = configs.map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_static_str(value)))
    });
    let result = own_topics::create(context, topic, configs.into(), CREATE_TIMEOUT_MS).await;
    let result = result.ok_or(ResponseError::NotController)?;
    match ResponseError::try_from_code(result.error_code) {
        None | Some(ResponseError::TopicAlreadyExists) => Ok(()),
        Some(error) => {
            let message = result.error_message.unwrap_or_default();
            Err(Refused::new(
                error,
                format!("cannot create topic {topic}. {}", message.as_str()),
            ))
        }
    }
}
