use node::metadata::image::{Image, ImageBuilder, ResourceType};
use node::metadata::record::{ConfigRecord, Record};

use crate::group::Family;
use crate::group::Timing;

const FAMILIES: [Family; 3] = [Family::Consumer, Family::Share, Family::Streams];

#[test]
fn timing_overrides_apply_only_to_their_group_type() {
    for set_for in FAMILIES {
        let empty = Image::empty("test");
        let mut builder = ImageBuilder::after(&empty);
        let mut set = |kind: ResourceType, resource: &str, name: String, value: i32| {
            let record = Record::Config(ConfigRecord {
                resource_type: kind as i8,
                resource_name: resource.to_owned(),
                name,
                value: Some(value.to_string()),
            });
            builder.apply(&record).unwrap();
        };
        for (rest, value) in [
            ("session.timeout", 50_000),
            ("heartbeat.interval", 6_000),
            ("assignment.interval", 7),
        ] {
            set(ResourceType::Group, "g", format!("{set_for}.{rest}.ms"), value);
        }
        set(
            ResourceType::Broker,
            "",
            format!("group.{set_for}.assignment.interval.ms"),
            8,
        );
        let image = builder.finish(1, 0);
        for family in FAMILIES {
            let timing = Timing::default_for(family);
            let found = [
                timing.session_timeout_ms("g", &image),
                timing.heartbeat_interval_ms("g", &image),
                timing.assignment_interval_ms("g", &image),
                timing.assignment_interval_ms("other", &image),
            ];
            let expected = match family == set_for {
                true => [50_000, 6_000, 7, 8],
                false => [45_000, 5_000, 1_000, 1_000],
            };
            assert_eq!(found, expected, "{family}, with those of {set_for} set");
        }
    }
}
