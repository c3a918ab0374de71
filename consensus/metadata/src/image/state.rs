//! Controller state: key-value entries for data that has no field in Kafka's records. Clients cannot read or set them.
//!
//! An entry is stored as a `ConfigRecord` with a Weir-specific resource type, whose resource name is the entry's
//! section.

use std::sync::Arc;

use storage::journal::GroupId;
use uuid::Uuid;

use super::Image;
use super::shared_map::SharedMap;
use super::tie_breaker::TieBreakerIndex;
use crate::record::{ConfigRecord, Record};

/// The resource type of the entries' records.
const RESOURCE_TYPE: i8 = 121;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    /// The entries by section and key. No section is empty.
    sections: SharedMap<Arc<str>, SharedMap<Arc<str>, Arc<str>>>,
    /// A parsed index of the tie-breaker entries.
    pub(super) tie_breakers: TieBreakerIndex,
}

/// The section whose entries are deleted with this topic.
pub fn topic_section(topic_id: Uuid) -> String {
    format!("topic/{}", topic_id.simple())
}

/// The key of a partition's entry: `TOPIC_ID/PARTITION`.
pub(crate) fn partition_key(group: GroupId) -> String {
    format!("{}/{}", group.topic_id.simple(), group.partition)
}

pub(crate) fn parse_partition_key(key: &str) -> Option<GroupId> {
    let (topic_id, partition) = key.split_once('/')?;
    Some(GroupId::new(topic_id.parse().ok()?, partition.parse().ok()?))
}

impl State {
    pub(super) fn apply(&mut self, record: &ConfigRecord) {
        self.tie_breakers.apply(record);
        let (section, key) = (record.resource_name.as_str(), record.name.as_str());
        if let Some(value) = &record.value {
            let entries = self.sections.or_insert_with(section.into(), SharedMap::default);
            entries.insert(key.into(), value.as_str().into());
        } else if let Some(entries) = self.sections.get_mut(section) {
            entries.remove(key);
            if entries.is_empty() {
                self.sections.remove(section);
            }
        }
    }

    pub(super) fn remove_topic(&mut self, topic_id: Uuid) {
        self.sections.remove(topic_section(topic_id).as_str());
        self.tie_breakers.remove_topic(topic_id);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        self.sections.iter().flat_map(|(section, entries)| {
            let record = |(key, value): (&Arc<str>, &Arc<str>)| Record::state(section, key, Some(value));
            entries.iter().map(record)
        })
    }
}

impl Image {
    /// The value of an entry of the controller state.
    pub fn state(&self, section: &str, key: &str) -> Option<&str> {
        self.state.sections.get(section)?.get(key).map(|value| &**value)
    }

    /// The entries of a section of the controller state, ordered by key.
    pub fn state_entries(&self, section: &str) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        let entries = self.state.sections.get(section).into_iter().flat_map(SharedMap::iter);
        entries.map(|(key, value)| (&**key, &**value))
    }
}

impl Record {
    /// Sets an entry of the controller state, or removes it if `value` is `None`.
    pub fn state(section: &str, key: &str, value: Option<&str>) -> Self {
        Record::Config(ConfigRecord {
            resource_type: RESOURCE_TYPE,
            resource_name: section.to_owned(),
            name: key.to_owned(),
            value: value.map(str::to_owned),
        })
    }

    /// Whether the record changes the controller state.
    pub fn is_state(&self) -> bool {
        matches!(self, Record::Config(record) if record.resource_type == RESOURCE_TYPE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::ImageBuilder;
    use crate::record::{RemoveTopicRecord, TopicRecord};

    fn image_of(records: impl IntoIterator<Item = Record>) -> Image {
        let mut builder = ImageBuilder::after(&Image::empty("cluster"));
        for record in records {
            builder.apply(&record).unwrap();
        }
        builder.finish(0, 0)
    }

    #[test]
    fn entries_survive_a_snapshot_and_are_deleted_with_their_topic() {
        let topic_id = Uuid::from_u128(7);
        let section = topic_section(topic_id);
        let mut records = vec![
            Record::Topic(TopicRecord {
                name: "orders".to_owned(),
                topic_id,
            }),
            Record::state(&section, "a", Some("1")),
            Record::state("other", "b", Some("2")),
            Record::state("other", "c", Some("3")),
            Record::state("other", "b", None),
        ];
        let image = image_of(records.clone());
        assert_eq!(image.state(&section, "a"), Some("1"));
        assert_eq!(image.state_entries("other").collect::<Vec<_>>(), [("c", "3")]);
        assert_eq!(image_of(image.snapshot()), image);

        records.push(Record::RemoveTopic(RemoveTopicRecord { topic_id }));
        records.push(Record::state("other", "c", None));
        assert_eq!(image_of(records), image_of([]));
    }
}
