use super::keeps_unit;
use crate::properties::{broker_properties, nearest_broker_name, nearest_topic_name};
use crate::typing_error::typing_error;
use crate::unit::{self, Unit};

/// The unit in the last word of a property name.
fn unit_of(name: &str) -> Option<Unit> {
    unit::parse(name.rsplit('.').next().unwrap())
}

/// One spelling of each unit used in property names, plus one unused unit.
const UNIT_SPELLINGS: [&str; 7] = ["ms", "s", "m", "h", "b", "mb", "msgs"];

#[test]
fn typo_suggestions_keep_the_unit() {
    let names = broker_properties().map(|property| property.name);
    let mut hints = 0;
    for known in names.filter(|name| unit_of(name).is_some()) {
        let (stem, _) = known.rsplit_once('.').unwrap();
        for (spelling, unit) in unit::spellings().filter(|(spelling, _)| UNIT_SPELLINGS.contains(spelling)) {
            let name = format!("{stem}.{spelling}");
            let Some(hint) = typing_error(&name) else { continue };
            // In a name, m is minutes.
            let unit = if spelling == "m" { Unit::Time(60_000.0) } else { unit };
            assert_eq!(unit_of(&hint), Some(unit), "{name} leads to {hint}");
            hints += 1;
        }
    }
    assert!(hints > 100, "{hints}");
}

#[test]
fn dynamic_config_suggestions_keep_the_unit() {
    assert_eq!(nearest_broker_name("log.retention.min"), "log.retention.minutes");
    assert_eq!(nearest_broker_name("log.retention.s"), "");
    assert_eq!(nearest_topic_name("retention.minutes"), "");
    assert_eq!(nearest_topic_name("segment.mb"), "");
    assert_eq!(nearest_topic_name("segment.byte"), "segment.bytes");
}

#[test]
fn ambiguous_unit_matches_no_property() {
    for known in ["log.retention.ms", "log.retention.minutes"] {
        assert!(!keeps_unit("log.retention.mn", known));
    }
    assert!(keeps_unit("log.retention.minuts", "log.retention.minutes"));
    assert!(keeps_unit("log.retentionms", "log.retention.ms"));
    assert!(!keeps_unit("log.retention.mb", "log.retention.ms"));
}
