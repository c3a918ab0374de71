//! The controller's checks of the setting `weir.view`.

use node::metadata::decide::{Refusal, RefusalKind, is_table_config};
use node::metadata::image::{Image, Overrides, ResourceType};
use node::metadata::topic_name::is_internal_topic;
use node::topic_id;
use weir_view::{Definition, SETTING};

use crate::BrokerConfig;
use crate::topic::TopicKind;

/// Checks the settings that a topic is created with or changed to.
pub(crate) fn check(config: &BrokerConfig, image: &Image, topic: &str, settings: &Overrides) -> Result<(), Refusal> {
    if image.topic(topic).is_some() {
        return tables::check_view_change(image.overrides(ResourceType::Topic, topic), settings);
    }
    let Some(text) = settings.get(SETTING) else {
        return Ok(());
    };
    let checked = Definition::parse(text)
        .map_err(|it| it.to_string())
        .and_then(|definition| {
            require(!is_internal_topic(topic), "an internal topic cannot be a view")?;
            check_source(config, image, &definition)?;
            check_table(&definition, settings)
        });
    checked.map_err(|problem| Refusal::new(RefusalKind::Config, format!("Cannot create view '{topic}': {problem}")))?;
    tables::check_view_change(settings, settings)
}

/// The source of a view whose log has state records. They hold source data that the view's rows do not show, so reading
/// the log needs Read on the source too.
pub fn source_in_view_log(image: &Image, topic: &str) -> Option<String> {
    let definition = Definition::parse(image.overrides(ResourceType::Topic, topic).get(SETTING)?).ok()?;
    definition.has_state_records().then_some(definition.source)
}

fn require(holds: bool, problem: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| problem.to_owned())
}

fn check_source(config: &BrokerConfig, image: &Image, definition: &Definition) -> Result<(), String> {
    let name = &definition.source;
    let source = image
        .topic(name)
        .ok_or_else(|| format!("the source topic '{name}' does not exist"))?;
    // The name and the id must identify the same topic: permissions are checked by name, but records are read by id.
    let id = topic_id::encode(source.id);
    require(
        definition.source_id == id,
        &format!("source_id must be the id of '{name}', {id}"),
    )?;
    require(!is_internal_topic(name), "the source cannot be an internal topic")?;
    require(
        definition.is_upsert || !tables::is_view(image, name),
        "the source can be another view only with --upsert",
    )?;
    let config = config
        .node
        .topic(image.overrides(ResourceType::Topic, name), TopicKind::User);
    let checked = definition.check_source(config.cleanup_policy.compact || config.kv_enable);
    checked.map_err(|it| it.to_string())
}

fn check_table(definition: &Definition, settings: &Overrides) -> Result<(), String> {
    require(is_table_config(settings), "a view needs kv.enable=true")?;
    if let Some(key_type) = settings.get("kv.key") {
        definition
            .check_key_type(key_type.trim())
            .map_err(|it| it.to_string())?;
    }
    let required = [
        ("kv.value", "json", definition.value_format()),
        ("kv.partitioner", "murmur2", "murmur2"),
        ("kv.invalid", "reject", "reject"),
        ("kv.ttl.ms", "-1", "-1"),
    ];
    required.into_iter().try_for_each(|(name, default, value)| {
        let actual = settings.get(name).map_or(default, |it| it.trim());
        require(actual == value, &format!("this view needs {name}={value}"))
    })
}
