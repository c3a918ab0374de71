use std::path::PathBuf;

use proptest::prelude::*;

use super::{broker, broker_of, config_error, in_file, overrides, start};
use crate::describe::describe_broker;
use crate::topic::TopicKind;
use crate::{Assignment, ConfigError, HostPort, Origin};

/// The properties of the file that Kafka 4.3 ships, as a combined broker and controller.
pub(super) const KAFKA_SAMPLE: [(&str, &str); 23] = [
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    (
        "advertised.listeners",
        "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
    ),
    ("controller.listener.names", "CONTROLLER"),
    (
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
    ),
    ("num.network.threads", "3"),
    ("num.io.threads", "8"),
    ("socket.send.buffer.bytes", "102400"),
    ("socket.receive.buffer.bytes", "102400"),
    ("socket.request.max.bytes", "104857600"),
    ("log.dirs", "/tmp/kraft-combined-logs"),
    ("num.partitions", "1"),
    ("num.recovery.threads.per.data.dir", "2"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("log.retention.hours", "168"),
    ("log.retention.check.interval.ms", "300000"),
];

pub(super) fn address(text: &str) -> HostPort {
    text.parse().unwrap()
}

pub(super) fn assignment(name: &str, value: &str, origin: Origin) -> Assignment {
    Assignment {
        name: name.to_owned(),
        value: value.to_owned(),
        origin,
    }
}

#[test]
fn defaults_to_loopback_and_a_local_data_directory() {
    let config = broker(&[]);
    assert_eq!(config.node_id, 1);
    assert_eq!(config.data_dir, PathBuf::from("data"));
    assert_eq!(config.listeners.first().listen, address("127.0.0.1:9092"));
    assert_eq!(config.listeners.first().advertised, address("127.0.0.1:9092"));
    assert_eq!(config.admin_listen, address("127.0.0.1:9644"));
    assert_eq!(config.network.queued_max_request_bytes, Some(64 << 20));
    assert_eq!(config.network.max_request_bytes, 8 << 20);
    assert_eq!(config.groups.initial_rebalance_delay_ms, 3000);
    assert_eq!(config.offsets.retention_ms, 7 * 24 * 3_600_000);
    assert!(!config.topics.defaults.write_caching);
    assert_eq!(config.warnings(), Vec::<String>::new());
}

#[test]
fn accepts_kafkas_sample_server_properties() {
    let config = broker(&KAFKA_SAMPLE);
    assert_eq!(config.data_dir, PathBuf::from("/tmp/kraft-combined-logs"));
    assert_eq!(config.listeners.first().name, "PLAINTEXT");
    assert_eq!(config.listeners.first().listen, address(":9092"));
    assert_eq!(config.listeners.first().advertised, address("localhost:9092"));
    let warned: Vec<String> = config.warnings();
    assert!(
        warned.iter().all(|warning| warning.starts_with("server.properties")),
        "{warned:?}"
    );
    assert_eq!(config.cluster, None, "its one controller is the node itself");
    assert!(
        !warned.iter().any(|warning| warning.contains("num.io.threads")),
        "a default needs no warning: {warned:?}"
    );
}

#[test]
fn precedence_is_flag_then_set_then_environment_then_file() {
    let name = "num.partitions";
    let file = in_file(&[(name, "2"), (name, "3")]).into_iter();
    let layers = |more: Vec<Assignment>| {
        broker_of(file.clone().chain(more).collect())
            .unwrap()
            .topics
            .num_partitions
    };
    let variable = assignment(name, "6", Origin::Environment("KAFKA_NUM_PARTITIONS".to_owned()));
    let set = assignment(name, "4", Origin::Set);
    let flag = assignment(name, "5", Origin::Flag("--partitions"));
    assert_eq!(layers(vec![]), 3, "the later line of a file");
    assert_eq!(layers(vec![variable.clone()]), 6);
    assert_eq!(layers(vec![set.clone(), variable]), 4);
    assert_eq!(layers(vec![flag.clone(), set.clone()]), 5, "whatever the order");
    assert_eq!(layers(vec![set, flag]), 5);
}

#[test]
fn overridden_invalid_value_is_not_an_error() {
    let mut assignments = in_file(&[("authorizer.class.name", "Some")]);
    assignments.push(assignment("authorizer.class.name", "", Origin::Set));
    broker_of(assignments).unwrap();
}

#[test]
fn rejects_misspelled_property_with_a_suggestion() {
    assert_eq!(
        config_error(&[("num.partitions", "1"), ("log.retention.hour", "1")]),
        "server.properties, line 2: unknown property log.retention.hour; did you mean log.retention.hours?"
    );
}

#[test]
fn unknown_properties_cause_one_warning_without_values() {
    let config = broker(&[
        ("confluent.license", "secret"),
        ("num.partitions", "4"),
        ("heap.opts", "-Xmx1g"),
        ("segment.ms", "1000"),
    ]);
    assert_eq!(config.topics.num_partitions, 4);
    assert_eq!(
        config.warnings(),
        [
            "server.properties: each of confluent.license (line 1), heap.opts (line 3), segment.ms (line 4; a topic setting; \
         the broker setting is log.roll.ms) has no effect: unknown to Weir and to Kafka 4"
        ]
    );
}

#[test]
fn legacy_kafka_properties_are_not_treated_as_typos() {
    for name in [
        "leader.imbalance.per.broker.percentage",
        "quota.producer.default",
        "zookeeper.ssl.keystore.location",
        "password.encoder.secret",
        "log.cleanup.interval.mins",
    ] {
        assert_eq!(broker(&[(name, "1")]).warnings().len(), 1, "{name}");
    }
}

#[test]
fn reports_all_errors_in_line_order() {
    let problems = start(in_file(&[
        ("min.insync.replica", "1"),
        ("log.retention.hours", "0"),
        ("log.roll.ms", "0"),
        ("authorizer.class.name", "Acl"),
        ("listeners", "OUTSIDE://:9092"),
        ("advertised.listeners", "OUTSIDE://host:9092"),
        ("log.dirs", "/a,/a/b"),
        ("num.partitions", "x"),
    ]));
    let said = problems.unwrap_err().to_string();
    let lines: Vec<&str> = said.lines().collect();
    assert_eq!(lines[0], "7 settings prevent startup:");
    let of_lines = [1, 2, 3, 4, 5, 7, 8].map(|line| format!("  server.properties, line {line}: "));
    assert!(
        lines[1..].iter().zip(&of_lines).all(|(line, of)| line.starts_with(of)),
        "{said}"
    );
    assert_eq!(lines.len(), 8);
}

#[test]
fn reports_command_line_and_file_errors_together() {
    let mut assignments = in_file(&[("log.retention.hours", "0")]);
    assignments.push(assignment("default.replication.factor", "0", Origin::Set));
    assignments.push(assignment("group.min.session.timeout.ms", "0", Origin::Set));
    let said = start(assignments).unwrap_err().to_string();
    assert_eq!(said.lines().count(), 4, "{said}");
}

#[test]
fn warns_about_duplicate_property_with_different_value() {
    let warnings = |pairs: &[(&str, &str)]| broker(pairs).warnings();
    assert_eq!(
        warnings(&[("num.partitions", "1"), ("num.partitions", "2")]),
        ["server.properties, line 2: num.partitions overrides the different value on line 1"]
    );
    assert!(warnings(&[("num.partitions", "1"), ("num.partitions", "1 ")]).is_empty());
}

#[test]
fn cordoned_dirs_must_be_in_log_dirs() {
    let several = broker(&[("log.dirs", "/a, /b,/c"), ("cordoned.log.dirs", "/b/")]);
    assert_eq!(several.data_dir, PathBuf::from("/a"));
    assert_eq!(several.secondary_dirs, ["/b", "/c"].map(PathBuf::from));
    assert_eq!(several.cordoned_at_start(), ["/b/"]);
    assert_eq!(
        ["", "*", "/c, /a"].map(|it| several.refuse_cordon(it)),
        [None, None, None]
    );
    assert!(several.refuse_cordon("/a,/d").is_some_and(|it| it.contains("has /d")));
    assert!(config_error(&[("log.dirs", "/a,/b"), ("cordoned.log.dirs", "/d")]).contains("not in log.dirs"));
    assert_eq!(broker(&[("log.dirs", "/a")]).refuse_cordon("yes"), None);
}

#[test]
fn ignores_extra_commas_in_lists() {
    assert_eq!(broker(&[("log.dirs", "/data, ")]).data_dir, PathBuf::from("/data"));
    assert_eq!(
        broker(&[("listeners", ",PLAINTEXT://:7")])
            .listeners
            .first()
            .listen
            .port,
        7
    );
}

#[test]
fn invalid_value_error_describes_expected_values() {
    let said = |name, value| config_error(&[(name, value)]).split_once(": ").unwrap().1.to_owned();
    assert_eq!(
        said("num.partitions", "x"),
        r#"invalid value "x" for num.partitions: expected a number of type INT"#
    );
    assert_eq!(
        said("num.partitions", "0"),
        r#"invalid value "0" for num.partitions: expected a number of at least 1"#
    );
    assert_eq!(
        said("compression.gzip.level", "0"),
        r#"invalid value "0" for compression.gzip.level: expected a number from 1 to 9, or -1"#
    );
    assert_eq!(
        said("delete.topic.enable", "yes"),
        r#"invalid value "yes" for delete.topic.enable: expected true or false"#
    );
    assert!(said("log.cleanup.policy", "keep").ends_with("expected one of: compact, delete"));
    assert!(said("log.dirs", "/a,,/a/").contains("names /a twice"));
    assert!(said("max.connections.per.ip.overrides", "x").contains("HOST:COUNT"));
}

#[test]
fn rejects_settings_that_are_unsafe_to_ignore() {
    for (name, value) in [
        ("authorizer.class.name", "com.example.RangerAuthorizer"),
        ("weir.audit.to", "syslog"),
        ("remote.log.storage.system.enable", "true"),
        ("create.topic.policy.class.name", "Policy"),
        ("process.roles", "controller"),
    ] {
        let sentence = config_error(&[(name, value)]);
        assert!(sentence.starts_with("server.properties, line 1: "), "{sentence}");
    }
    // Such settings are accepted at their default values.
    broker(&[
        ("authorizer.class.name", ""),
        ("security.inter.broker.protocol", "PLAINTEXT"),
        ("log.dirs", "/a"),
    ]);
    broker(&[
        ("sasl.enabled.mechanisms", "GSSAPI"),
        ("remote.log.storage.system.enable", "FALSE"),
    ]);
}

#[test]
fn rejects_dynamic_change_of_config_providers() {
    let (config, none) = (broker(&[("config.providers", "file")]), overrides(&[]));
    let set = |value| config.with_dynamic(&overrides(&[("config.providers", value)]), &none);
    assert!(matches!(set("env"), Err(ConfigError::Refused { .. })));
    set("").unwrap();
}

#[test]
fn warns_about_ignored_settings_with_non_default_values() {
    let warnings = broker(&[
        ("num.io.threads", "16"),
        ("ssl.protocol", "TLSv1.2"),
        ("broker.rack", "r"),
    ])
    .warnings();
    assert_eq!(
        warnings,
        [
            "server.properties, line 1: num.io.threads has no effect: thread pools are sized by the number of CPUs",
            "server.properties, line 2: ssl.protocol has no effect: only ssl.enabled.protocols selects the TLS versions",
        ]
    );
    for (name, value) in [
        // Kafka does not apply these settings to PLAINTEXT listeners either.
        ("ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("principal.builder.class", "Own"),
    ] {
        assert_eq!(broker(&[(name, value)]).warnings().len(), 1, "{name}");
    }
}

#[test]
fn invalid_value_of_ignored_setting_does_not_prevent_startup() {
    let config = broker(&[
        ("num.io.threads", "x"),
        ("sasl.login.read.timeout.ms", "soon"),
        ("listener.name.x.num.network.threads", "many"),
        ("remote.log.reader.max.pending.tasks", "0"),
    ]);
    assert_eq!(config.warnings().len(), 3, "{:?}", config.warnings());
    assert_eq!(config.settings().int("num.io.threads"), 8);
    // The voter list is not ignored, so it is validated.
    assert!(config_error(&[("controller.quorum.voters", "1@a:9093,2@b")]).contains("ID@HOST:PORT"));
    // A dynamic change is rejected, because its caller sees the error.
    let change = overrides(&[("num.io.threads", "x")]);
    config.with_dynamic(&change, &overrides(&[])).unwrap_err();
}

#[test]
fn invalid_tiering_setting_is_tolerated_if_unused_or_a_legacy_default() {
    let threads = ("remote.log.reader.threads", "0");
    let config = start(in_file(&[threads])).unwrap();
    assert!(config.warnings().concat().contains(threads.0));
    let enable = ("remote.log.storage.system.enable", "true");
    let store = ("weir.remote.store", "s3://bucket");
    let refused = start(in_file(&[enable, store, threads])).unwrap_err();
    assert!(refused.to_string().contains(threads.0));
    let pool = ("remote.log.manager.copier.thread.pool.size", "-1");
    let config = start(in_file(&[enable, store, pool])).unwrap();
    assert_eq!(config.settings().int(pool.0), 10);
    start(in_file(&[(enable.0, "yes")])).unwrap_err();
}

/// Defaults of other Kafka releases that differ from those of 4.3.
const OTHER_DEFAULTS: &str = include_str!("../testdata/kafka-other-defaults.tsv");

#[test]
fn accepts_defaults_of_other_kafka_releases() {
    let rows: Vec<Vec<&str>> = OTHER_DEFAULTS
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split('\t').collect())
        .collect();
    for release in ["2.8", "3.9", "4.0", "4.1"] {
        let of_release = rows.iter().filter(|row| row[2].split(' ').any(|it| it == release));
        let defaults: Vec<_> = of_release.map(|row| (row[0], row[1])).collect();
        assert!(defaults.len() > 5, "{release}");
        start(in_file(&defaults)).unwrap_or_else(|problems| panic!("{release}: {problems}"));
    }
}

#[test]
fn node_id_and_broker_id_are_synonyms_and_must_not_conflict() {
    assert_eq!(broker(&[("broker.id", "7")]).node_id, 7);
    assert_eq!(broker(&[("broker.id", "0")]).node_id, 0);
    assert_eq!(broker(&[("node.id", "0")]).node_id, 0);
    // Old files ask for a generated id. A single broker gets the default id.
    let given = [("broker.id", "-1"), ("broker.id.generation.enable", "true")];
    assert_eq!(broker(&given).node_id, 1);
    assert_eq!(broker(&[("broker.id", "7"), ("node.id", "7")]).node_id, 7);
    assert!(config_error(&[("broker.id", "7"), ("node.id", "8")]).contains("remove broker.id"));
    assert_eq!(broker(&[("node.id", "-1")]).node_id, 1);
    assert_eq!(broker(&[("node.id", "-1"), ("broker.id", "0")]).node_id, 0);
}

#[test]
fn source_precedence_decides_between_node_id_and_broker_id() {
    for name in ["node.id", "broker.id"] {
        for other in ["node.id", "broker.id"] {
            let mut assignments = in_file(&[(name, "0")]);
            assignments.push(assignment(other, "3", Origin::Environment("KAFKA_ID".to_owned())));
            let config = broker_of(assignments).unwrap();
            assert_eq!(config.node_id, 3, "{other} over {name}");
            let mut entries = describe_broker(&config);
            entries.retain(|entry| ["node.id", "broker.id"].contains(&&*entry.name));
            assert!(
                entries.iter().all(|entry| entry.value.as_deref() == Some("3")),
                "{entries:?}"
            );
        }
    }
}

#[test]
fn rejects_conflicting_values() {
    for pairs in [
        &[
            ("group.min.session.timeout.ms", "9000"),
            ("group.max.session.timeout.ms", "8000"),
        ][..],
        &[
            ("log.cleaner.min.compaction.lag.ms", "2"),
            ("log.cleaner.max.compaction.lag.ms", "1"),
        ],
        &[("log.retention.ms", "0")],
        &[("log.roll.ms", "0")],
        &[
            ("log.cleaner.threads", "2147483647"),
            ("log.cleaner.dedupe.buffer.size", "9223372036854775807"),
        ],
        &[("log.cleaner.dedupe.buffer.size", "-9223372036854775808")],
        &[("default.replication.factor", "0")],
        &[("offset.metadata.max.bytes", "-1")],
    ] {
        assert!(
            matches!(broker_of(in_file(pairs)), Err(ConfigError::Conflict { .. })),
            "{pairs:?}"
        );
    }
}

#[test]
fn parses_connection_and_size_limits() {
    let config = broker(&[
        ("max.connections.per.ip.overrides", "10.0.0.1:5, [::1]:6,host:7"),
        ("connections.max.idle.ms", "-1"),
        ("queued.max.request.bytes", "-1"),
        ("socket.receive.buffer.bytes", "-1"),
        ("socket.request.max.bytes", "1000"),
    ]);
    let per_ip: Vec<_> = config.network.max_connections_per_ip_overrides.into_iter().collect();
    assert_eq!(
        per_ip,
        [
            ("10.0.0.1".to_owned(), 5),
            ("::1".to_owned(), 6),
            ("host".to_owned(), 7)
        ]
    );
    assert_eq!(config.network.connections_max_idle_ms, None);
    assert_eq!(config.network.queued_max_request_bytes, None);
    assert_eq!(config.network.socket_receive_buffer_bytes, None);
    assert_eq!(config.network.max_request_bytes, 1000);
}

#[test]
fn only_dynamic_properties_can_change_at_runtime() {
    let config = broker(&[("message.max.bytes", "1")]);
    let none = overrides(&[]);
    let changed = config
        .with_dynamic(&overrides(&[("message.max.bytes", "2")]), &none)
        .unwrap();
    assert_eq!(changed.topics.defaults.max_message_bytes, 2);
    let both = config.with_dynamic(
        &overrides(&[("message.max.bytes", "2")]),
        &overrides(&[("message.max.bytes", "3")]),
    );
    assert_eq!(both.unwrap().topic(&none, TopicKind::User).max_message_bytes, 3);
    for name in ["num.partitions", "listeners"] {
        let fixed = config.with_dynamic(&none, &overrides(&[(name, "PLAINTEXT://:5")]));
        assert!(fixed.is_err(), "{name}");
    }
    let for_all = config.with_dynamic(&overrides(&[("ssl.keystore.location", "/k")]), &none);
    assert!(matches!(for_all, Err(ConfigError::NotDynamic { .. })));
    assert_eq!(config.with_dynamic(&none, &none).unwrap(), config);
}

#[test]
fn host_port_round_trips_and_rejects_malformed_input() {
    for text in ["localhost:1", "10.0.0.1:65535", "[::1]:0", "a-b.c_d:9", ":9092"] {
        assert_eq!(address(text).to_string(), text);
    }
    for bad in [
        "", "a", "a:", "a:b", "a:-1", "a:+1", "::1:5", "[a]:5", "[::1:5", "a/b:1",
    ] {
        bad.parse::<HostPort>().unwrap_err();
    }
}

proptest! {
    #[test]
    fn arbitrary_values_do_not_panic(index in any::<prop::sample::Index>(), value in r"\PC{0,40}") {
        let names: Vec<_> = crate::properties::broker_properties().map(|property| property.name).collect();
        let _ = broker_of(in_file(&[(names[index.index(names.len())], &value)]));
    }

    #[test]
    fn arbitrary_numbers_do_not_panic(index in any::<prop::sample::Index>(), value in prop_oneof![any::<i64>(), -3i64..3, any::<i32>().prop_map(i64::from)]) {
        let names: Vec<_> = crate::properties::broker_properties().map(|property| property.name).collect();
        if let Ok(config) = broker_of(in_file(&[(names[index.index(names.len())], &value.to_string())])) {
            crate::describe::describe_broker(&config);
        }
    }

    #[test]
    fn arbitrary_listeners_do_not_panic(listeners in r"[A-C:/0-9.,\[\]]{0,40}", advertised in r"[A-C:/0-9.,\[\]]{0,40}") {
        let _ = broker_of(in_file(&[("listeners", &listeners), ("advertised.listeners", &advertised)]));
    }
}

#[test]
fn validates_dynamic_thread_and_connection_limits_like_kafka() {
    let current = broker(&[("num.io.threads", "8")]);
    let change = |pairs: &[(&str, &str)]| {
        let changed = current.with_dynamic(&overrides(pairs), &overrides(&[])).unwrap();
        changed.check_change_from(&current)
    };
    for threads in ["4", "8", "16"] {
        assert!(change(&[("num.io.threads", threads)]).is_ok(), "{threads}");
    }
    for threads in ["3", "17"] {
        assert!(change(&[("num.io.threads", threads)]).is_err(), "{threads}");
    }
    assert!(change(&[("max.connections.per.ip", "0")]).is_err());
    let with_exception = [
        ("max.connections.per.ip", "0"),
        ("max.connections.per.ip.overrides", "127.0.0.1:5"),
    ];
    assert!(change(&with_exception).is_ok());
}
