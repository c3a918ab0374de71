use std::collections::BTreeSet;

use crate::properties::{
    self, BrokerName, Check, Class, ConfigType, Property, broker_properties, client_metrics_properties,
    find_broker_name, group_properties, nearest_broker_name, topic_properties,
};
use crate::topic::SYNONYMS;

/// The properties that Kafka 4.4 reports for a broker, a topic, a group and client metrics.
const REPORTED: &str = include_str!("../testdata/kafka-4.4-reported.tsv");

/// Defaults that differ from Kafka's: Weir runs without configuration, in `./data`, on loopback and with bounded
/// memory. It allows any dead letter topic, as it did before Kafka had the feature.
const OWN_DEFAULTS: [(&str, &str); 6] = [
    ("errors.deadletterqueue.group.enable", "true"),
    ("errors.deadletterqueue.topic.name.prefix", ""),
    ("listeners", "PLAINTEXT://127.0.0.1:9092"),
    ("log.dir", "data"),
    ("node.id", "1"),
    ("queued.max.request.bytes", "67108864"),
];

fn reported() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let mut section = "";
    REPORTED.lines().filter_map(move |line| {
        if let Some(title) = line.strip_prefix("# ") {
            section = title;
            return None;
        }
        Some((section, line.split('\t').collect()))
    })
}

fn known(section: &str, name: &str) -> Option<&'static Property> {
    match section {
        "TOPIC" => properties::topic_property(name),
        "BROKER" => properties::broker_property(name),
        "GROUP" => properties::group_property(name),
        "CLIENT_METRICS" => properties::client_metrics_property(name),
        _ => panic!("unknown section {section}"),
    }
}

fn all() -> impl Iterator<Item = &'static Property> {
    broker_properties()
        .chain(topic_properties())
        .chain(group_properties())
        .chain(client_metrics_properties())
}

#[test]
fn property_table_matches_kafkas_types_and_defaults() {
    let mut rows = 0;
    for (section, row) in reported() {
        let [name, kind, default, update, synonyms] = row[..] else {
            panic!("{row:?}")
        };
        let property = known(section, name).unwrap_or_else(|| panic!("{section} {name} has no class"));
        rows += 1;
        assert!(property.is_reported(), "{name}");
        assert_eq!(property.kind.word(), kind, "{name}");
        let own = OWN_DEFAULTS
            .iter()
            .find(|(own, _)| *own == name)
            .map(|(_, default)| *default);
        match (own, default) {
            (Some(own), _) => assert_eq!(property.default, Some(own)),
            (None, "null" | "(sensitive)") => assert_eq!(property.default, None, "{name}"),
            (None, default) => assert_eq!(property.default, Some(default), "{name}"),
        }
        assert_eq!(
            property.update == properties::Update::ReadOnly,
            update == "static",
            "{name}"
        );
        if section == "TOPIC" && !synonyms.is_empty() {
            assert!(
                SYNONYMS
                    .iter()
                    .any(|(topic, brokers)| *topic == name && brokers[0].name == synonyms),
                "{name}"
            );
        }
    }
    assert_eq!(rows, 411);
}

#[test]
fn reports_only_kafka_and_weir_specific_properties() {
    let kafka: BTreeSet<_> = reported().map(|(section, row)| (section, row[0])).collect();
    let sections = [
        ("BROKER", broker_properties().collect::<Vec<_>>()),
        ("TOPIC", topic_properties().collect()),
        ("GROUP", group_properties().collect()),
        ("CLIENT_METRICS", client_metrics_properties().collect()),
    ];
    for (section, properties) in sections {
        for property in properties.iter().filter(|property| property.is_reported()) {
            let own = ["weir.", "write.caching", "kv."]
                .iter()
                .any(|prefix| property.name.starts_with(prefix));
            // A group property is internal if its broker synonym is.
            let of_broker = properties::broker_property(&format!("group.{}", property.name));
            let is_internal = section == "GROUP" && of_broker.is_some_and(|it| !it.is_reported());
            assert_ne!(
                own || is_internal,
                kafka.contains(&(section, property.name)),
                "{}",
                property.name
            );
        }
    }
}

#[test]
fn every_default_is_valid_and_round_trips() {
    for property in all() {
        let Some(default) = property.default else { continue };
        assert_eq!(property.default_value().to_string(), default, "{}", property.name);
        assert_eq!(
            property.parse(default),
            Ok(property.default_value()),
            "{}",
            property.name
        );
    }
}

#[test]
fn every_validator_matches_its_property_type() {
    for property in all() {
        let number = matches!(
            property.kind,
            ConfigType::Int | ConfigType::Short | ConfigType::Long | ConfigType::Double
        );
        let fits = match property.check {
            Check::Any => true,
            Check::Range { .. } => number,
            Check::OneOf { .. } | Check::OffsetReset => property.kind == ConfigType::String,
            Check::AnyOf { .. } | Check::HostPorts | Check::Voters | Check::ThrottledReplicas => {
                property.kind == ConfigType::List
            }
            Check::NonEmpty => matches!(property.kind, ConfigType::List | ConfigType::String),
        };
        assert!(fits, "{} {:?}", property.name, property.check);
    }
}

#[test]
fn every_supported_property_is_documented() {
    for property in all() {
        assert!(
            property.documentation().ends_with('.'),
            "{}: {}",
            property.name,
            property.documentation()
        );
        assert!(
            property.class != Class::Served || property.documentation().len() > 20,
            "{}",
            property.name
        );
    }
}

#[test]
fn topic_and_broker_synonyms_have_matching_types_and_units() {
    for (topic, brokers) in SYNONYMS {
        let topic = properties::topic_property(topic).unwrap();
        for broker in *brokers {
            let property = properties::broker_property(broker.name).unwrap();
            assert_eq!(
                property.kind == ConfigType::List,
                topic.kind == ConfigType::List,
                "{}",
                broker.name
            );
            assert_eq!(broker.unit == 60_000, broker.name.ends_with("minutes"));
            assert_eq!(broker.unit == 3_600_000, broker.name.ends_with("hours"));
        }
    }
}

#[test]
fn resolves_listener_and_plugin_prefixed_names() {
    let of_listener = |name: &str| match find_broker_name(name) {
        Some(BrokerName::OfListener(property)) => Some(property.name),
        _ => None,
    };
    assert_eq!(
        of_listener("listener.name.internal.ssl.keystore.location"),
        Some("ssl.keystore.location")
    );
    assert_eq!(
        of_listener("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config"),
        Some("sasl.jaas.config")
    );
    assert_eq!(
        of_listener("listener.name.external.max.connections"),
        Some("max.connections")
    );
    assert_eq!(of_listener("listener.name.external.log.segment.bytes"), None);
    assert_eq!(of_listener("listener.name.external"), None);
    assert!(matches!(
        find_broker_name("rsm.config.whatever"),
        Some(BrokerName::OfPlugin(_))
    ));
    assert!(matches!(
        find_broker_name("log4j.rootLogger"),
        Some(BrokerName::OfPlugin(_))
    ));
    assert_eq!(find_broker_name("log4j"), None);
}

#[test]
fn suggests_the_closest_property_name() {
    assert_eq!(nearest_broker_name("log.segment.byte"), "log.segment.bytes");
    assert_eq!(nearest_broker_name("advertised.listener"), "advertised.listeners");
    assert_eq!(nearest_broker_name("write.cache"), "write.caching");
    assert_eq!(nearest_broker_name("retention.ms"), "log.retention.ms");
    assert_eq!(nearest_broker_name("x"), "");
    assert_eq!(
        nearest_broker_name("listener.name.x.ssl.keystore.locatoin"),
        "listener.name.x.ssl.keystore.location"
    );
    assert_eq!(properties::nearest_topic_name("retenton.ms"), "retention.ms");
    assert_eq!(nearest_broker_name(&"x".repeat(1 << 20)), "");
}
