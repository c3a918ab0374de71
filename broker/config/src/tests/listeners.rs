//! Tests of listeners, advertised addresses and cluster detection.

use super::broker::{KAFKA_SAMPLE, address, assignment};
use super::{BrokerConfig, Origin, broker, broker_of, config_error, in_file};
use crate::environment;

const TWO_LISTENERS: [(&str, &str); 4] = [
    ("listeners", "inside://:9092,OUTSIDE://0.0.0.0:9094,CONTROLLER://:9093"),
    (
        "listener.security.protocol.map",
        "INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("controller.listener.names", "CONTROLLER"),
    ("inter.broker.listener.name", "INSIDE"),
];

fn two(advertised: &str) -> Vec<(&str, &str)> {
    let advertised = ("advertised.listeners", advertised);
    TWO_LISTENERS.into_iter().chain([advertised]).collect()
}

/// Each listener, as `NAME LISTEN ADVERTISED`.
fn listeners(config: &BrokerConfig) -> Vec<String> {
    let clients = config.listeners.clients.iter();
    clients
        .map(|it| format!("{} {} {}", it.name, it.listen, it.advertised))
        .collect()
}

/// All warnings except those about settings that have no effect.
fn warnings(config: &BrokerConfig) -> Vec<String> {
    let mut warnings = config.warnings();
    warnings.retain(|warning| !warning.contains(" has no effect: "));
    warnings
}

#[test]
fn each_listener_has_its_own_address() {
    let config = broker(&two("OUTSIDE://localhost:9094,INSIDE://broker:9092"));
    assert_eq!(
        listeners(&config),
        ["INSIDE :9092 broker:9092", "OUTSIDE 0.0.0.0:9094 localhost:9094"]
    );
    assert_eq!(warnings(&config), Vec::<String>::new());
    assert_eq!(
        listeners(&broker(&TWO_LISTENERS)),
        [
            "INSIDE :9092 host.example:9092",
            "OUTSIDE 0.0.0.0:9094 host.example:9094"
        ]
    );
    let more = [
        ("listener.name.inside.max.connections", "5"),
        ("listener.name.inside.sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.outside.ssl.keystore.location", "/k"),
        ("listener.name.outside.plain.sasl.jaas.config", "secret"),
    ];
    let config = broker(&[&TWO_LISTENERS[..], &more].concat());
    assert_eq!(
        config.listeners.clients.len(),
        2,
        "settings of a listener do not stop the start"
    );
}

#[test]
fn reports_advertised_entry_without_a_listener() {
    // Every listener has an address, so the extra entry causes only a warning.
    let config = broker(&two("INSIDE://a:1,OUTSIDE://b:2,OTHER://c:3"));
    assert_eq!(listeners(&config)[1], "OUTSIDE 0.0.0.0:9094 b:2");
    assert!(warnings(&config)[0].contains("line 5: advertised.listeners has OTHER, which is not in listeners"));
    // A name that was mistyped.
    let said = config_error(&two("INSIDE://a:1,OUTSDE://b:2"));
    assert!(
        said.contains("has OUTSDE, which is not a listener, and no entry for OUTSIDE"),
        "{said}"
    );
    let config = broker(&two("OUTSIDE://b:2"));
    assert_eq!(listeners(&config)[0], "INSIDE :9092 host.example:9092");
    assert!(warnings(&config)[0].contains("has no entry for INSIDE"));
    let config = broker(&[&TWO_LISTENERS[..3], &[("inter.broker.listener.name", "INSDE")]].concat());
    let said = "inter.broker.listener.name is INSDE, which is not a listener: use one of INSIDE, OUTSIDE";
    assert!(warnings(&config)[0].contains(said), "{:?}", warnings(&config));
    // `--listen` overrides a file that has several listeners.
    let mut assignments = in_file(&two("INSIDE://a:1,OUTSIDE://b:2"));
    assignments.push(assignment("listeners", "PLAINTEXT://h:7", Origin::Flag("--listen")));
    let config = broker_of(assignments).unwrap();
    assert_eq!(listeners(&config), ["PLAINTEXT h:7 h:7"]);
    let ignored = "has no effect: --listen sets other listeners";
    assert!(config.warnings().iter().any(|warning| warning.contains(ignored)));
}

#[test]
fn rejects_duplicate_listener_names_and_ports() {
    let said = |listeners| config_error(&[("listeners", listeners), TWO_LISTENERS[1]]);
    assert!(said("INSIDE://:1,inside://:2").contains("has INSIDE twice"));
    assert!(said("INSIDE://0.0.0.0:1,OUTSIDE://h:1").contains("INSIDE and OUTSIDE both listen on port 1"));
    for fits in [
        "INSIDE://:0,OUTSIDE://:0",
        "INSIDE://127.0.0.1:1,OUTSIDE://[::1]:1",
        "INSIDE://127.0.0.1:1,OUTSIDE://127.0.0.2:1",
    ] {
        broker(&[("listeners", fits), TWO_LISTENERS[1]]);
    }
}

#[test]
fn warns_if_a_flag_overrides_a_security_setting() {
    let mut assignments = in_file(&[
        ("listeners", "SASL_SSL://:9093"),
        ("authorizer.class.name", "Some"),
        ("num.partitions", "2"),
    ]);
    for (name, value, origin) in [
        ("listeners", "PLAINTEXT://127.0.0.1:1", Origin::Flag("--listen")),
        ("authorizer.class.name", "", Origin::Set),
        ("num.partitions", "3", Origin::Set),
    ] {
        assignments.push(assignment(name, value, origin));
    }
    assert_eq!(
        warnings(&broker_of(assignments).unwrap()),
        [
            "--listen overrides listeners=SASL_SSL://:9093 from server.properties, line 1: connections are neither encrypted nor \
             authenticated",
            "--set overrides authorizer.class.name=Some from server.properties, line 2: no authorizer is configured, so all \
         clients have full access",
        ]
    );
    let mut harmless = in_file(&KAFKA_SAMPLE);
    harmless.push(assignment("listeners", "PLAINTEXT://h:7", Origin::Flag("--listen")));
    assert_eq!(warnings(&broker_of(harmless).unwrap()), Vec::<String>::new());
}

#[test]
fn listen_flag_does_not_replace_secured_listeners() {
    let mut assignments = in_file(&[("listeners", "SASL_SSL://:9093")]);
    assignments.push(assignment("listeners", "PLAINTEXT://h:7", Origin::Flag("--listen")));
    let error = broker_of(assignments).unwrap_err().to_string();
    assert!(error.contains("remove --listen"), "{error}");
}

#[test]
fn overriding_secured_listeners_warns_only_about_plaintext() {
    let warns = |listeners| {
        let mut assignments = in_file(&[
            ("listeners", "SASL_SSL://:9093"),
            ("controller.listener.names", "C"),
            ("listener.security.protocol.map", "A:SASL_SSL,B:PLAINTEXT,C:PLAINTEXT"),
        ]);
        assignments.push(assignment("listeners", listeners, Origin::Set));
        let warnings = warnings(&broker_of(assignments).unwrap());
        warnings.iter().any(|it| it.contains("neither encrypted"))
    };
    for secured in ["SASL_SSL://:1", "SSL://:1", "SASL_PLAINTEXT://:1", "a://:1,C://:2"] {
        assert!(!warns(secured), "{secured}");
    }
    assert!(warns("B://:1"));
    assert!(warns("A://:1,B://:2"));
}

#[test]
fn derives_cluster_membership_from_quorum_settings() {
    let voters = "controller.quorum.voters";
    let of_second = [("node.id", "2"), (voters, "1@a:9093,2@b:9093,3@c:9093")];
    let cluster = broker(&of_second).cluster.expect("a cluster of three");
    let reported: Vec<_> = cluster
        .founders
        .iter()
        .map(|it| (it.id, it.address.to_string()))
        .collect();
    assert_eq!(reported[2], (Some(3), "c:9093".to_owned()));
    assert_eq!(cluster.peer_listen, address("b:9093"));
    let with_listener = [
        ("controller.quorum.bootstrap.servers", "a:9093,b:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ];
    let cluster = broker(&with_listener).cluster.expect("expected two entries");
    assert_eq!((cluster.founders[0].id, cluster.peer_listen), (None, address(":9093")));
    assert!(config_error(&[(voters, "2@a:9093,3@b:9093")]).contains("weir.peer.listen"));
    assert!(config_error(&[(voters, "1@a:9093,1@b:9093")]).contains("duplicate node id"));
    assert_eq!(warnings(&broker(&[(voters, "1@a:9093")])), Vec::<String>::new());
    for name in ["broker.id", "node.id"] {
        let no_id = [(name, "-1"), ("broker.id.generation.enable", "true")];
        let found = warnings(&broker(&no_id));
        let said = format!("{name} asks for a generated id, but this node uses id 1: set node.id to change it");
        assert!(found.iter().any(|it| it.ends_with(&said)), "{found:?}");
    }
    for hint in [
        ("process.roles", "broker"),
        (voters, "2@other:9093"),
        ("controller.quorum.auto.join.enable", "true"),
        ("zookeeper.connect", "a:2181,b:2181,c:2181/kafka"),
    ] {
        let found = warnings(&broker(&[hint]));
        let is_told = found.iter().any(|it| it.contains("this broker forms its own cluster"));
        assert!(is_told, "{found:?}");
    }
}

#[test]
fn warns_if_loopback_listener_advertises_a_remote_address() {
    let warnings_for = |advertised| warnings(&broker(&[("advertised.listeners", advertised)]));
    let said = warnings_for("PLAINTEXT://kafka1:9092");
    assert!(
        said[0].ends_with("other hosts cannot reach: set listeners=PLAINTEXT://:9092"),
        "{said:?}"
    );
    for own in [
        "PLAINTEXT://localhost:9092",
        "PLAINTEXT://127.0.0.1:9092",
        "PLAINTEXT://[::1]:9092",
    ] {
        assert_eq!(warnings_for(own), Vec::<String>::new());
    }
    let mut assignments = in_file(&TWO_LISTENERS);
    assignments.push(assignment("listeners", "PLAINTEXT://h:7", Origin::Flag("--listen")));
    let hidden = warnings(&broker_of(assignments).unwrap());
    assert!(
        !hidden.iter().any(|it| it.contains("inter.broker.listener.name")),
        "{hidden:?}"
    );
}

#[test]
fn warns_about_loopback_default_if_kafka_file_has_no_listeners() {
    let said = |file: &[(&str, &str)]| warnings(&broker(file)).concat();
    let shipped_before_kafka_3 = said(&[("broker.id", "0"), ("zookeeper.connect", "localhost:2181")]);
    assert!(
        shipped_before_kafka_3.contains("server.properties does not set listeners")
            && shipped_before_kafka_3.contains("set listeners=PLAINTEXT://:9092"),
        "{shipped_before_kafka_3}"
    );
    let older = [
        ("port", "9093"),
        ("host.name", "127.0.0.1"),
        ("advertised.host.name", "broker.example"),
        ("advertised.port", "19092"),
    ];
    let asked = "set listeners=PLAINTEXT://127.0.0.1:9093 and advertised.listeners=PLAINTEXT://broker.example:19092";
    assert!(said(&older).contains(asked), "{}", said(&older));
    assert!(said(&older[..1]).ends_with("set listeners=PLAINTEXT://:9093"));
    assert_eq!(said(&[&older[..], &[("listeners", "PLAINTEXT://:1")]].concat()), "");
}

#[test]
fn malformed_listener_error_suggests_a_fix() {
    for (value, advice) in [
        ("\"PLAINTEXT://:9092\"", "remove the quotes"),
        ("PLAINTEXT://:9092 # all", "move the comment to its own line"),
        ("PLAINTEXT://${HOST}:9092", "unresolved ${…} reference"),
    ] {
        for name in ["listeners", "advertised.listeners"] {
            let said = config_error(&[(name, value)]);
            assert!(said.contains(advice), "{name}={value}: {said}");
        }
    }
    let variable = (
        "KAFKA_ADVERTISED_LISTENERS".to_owned(),
        "\"PLAINTEXT://h:9092\"".to_owned(),
    );
    let said = broker_of(environment::assignments([variable])).unwrap_err().to_string();
    assert!(
        said.contains("invalid value")
            && said.contains(" for advertised.listeners: ")
            && said.contains("remove the quotes"),
        "{said}"
    );
    let quorum = [
        ("process.roles", "broker,controller"),
        ("listeners", "PLAINTEXT://:1,CONTROLLER://:2"),
    ];
    assert!(config_error(&quorum).contains("set controller.listener.names=CONTROLLER"));
}

#[test]
fn warns_if_replication_factor_exceeds_broker_count() {
    let found = warnings(&broker(&[("default.replication.factor", "3")]));
    assert!(
        found[0].contains("default.replication.factor is 3, but there is only one broker"),
        "{found:?}"
    );
}

#[test]
fn separates_client_listeners_from_controller_listeners() {
    let named = [
        ("listeners", "CLIENTS://127.0.0.1:0,quorum://:9093"),
        ("controller.listener.names", "QUORUM"),
        ("listener.security.protocol.map", "clients:plaintext,QUORUM:SASL_SSL"),
    ];
    let config = broker(&named);
    assert_eq!(config.listeners.first().name, "CLIENTS");
    assert_eq!(config.listeners.first().advertised, address("127.0.0.1:0"));
    assert!(config_error(&[("listeners", "A://:1")]).contains("add A:PLAINTEXT to listener.security.protocol.map"));
    assert!(
        config_error(&[
            ("listeners", "PLAINTEXT://:1"),
            ("controller.listener.names", "PLAINTEXT")
        ])
        .contains("has no client listener")
    );
    for bad in [
        "PLAINTEXT",
        "PLAINTEXT://x",
        "://x:1",
        "PLAINTEXT://x:70000",
        "PLAINTEXT://a b:1",
    ] {
        assert!(
            config_error(&[("listeners", bad)]).contains("NAME://HOST:PORT"),
            "{bad}"
        );
    }
}

#[test]
fn never_advertises_a_wildcard_address() {
    for wildcard in ["PLAINTEXT://:7", "PLAINTEXT://0.0.0.0:7", "PLAINTEXT://[::]:7"] {
        assert_eq!(
            broker(&[("listeners", wildcard)]).listeners.first().advertised,
            address("host.example:7")
        );
    }
    let nameless = broker(&[("advertised.listeners", "PLAINTEXT://:7")]);
    assert_eq!(nameless.listeners.first().advertised, address("host.example:7"));
    let said = config_error(&[("advertised.listeners", "PLAINTEXT://0.0.0.0:7")]);
    assert!(said.contains("clients cannot connect to 0.0.0.0:7"), "{said}");
    let other_name = [("advertised.listeners", "OUTSIDE://h:7")];
    assert_eq!(broker(&other_name).listeners.first().advertised, address("h:7"));
}

/// The advertised address and its warnings if `--listen` overrides another broker's file.
fn resolve(file: &[(&str, &str)], listen: &str) -> (String, Vec<String>) {
    let mut assignments = in_file(file);
    let listeners = format!("PLAINTEXT://{listen}");
    assignments.push(assignment("listeners", &listeners, Origin::Flag("--listen")));
    let config = broker_of(assignments).unwrap();
    let mut warnings = config.warnings();
    warnings.retain(|warning| warning.contains("--advertise"));
    (config.listeners.first().advertised.to_string(), warnings)
}

#[test]
fn listen_flag_drops_advertised_address_of_overridden_listener() {
    let advertised = ("advertised.listeners", "PLAINTEXT://kafka:9092");
    let (address, warnings) = resolve(&[("listeners", "PLAINTEXT://:9092"), advertised], "127.0.0.1:9099");
    assert_eq!(address, "127.0.0.1:9099");
    assert_eq!(
        warnings,
        [
            "server.properties, line 2: kafka:9092 of advertised.listeners has no effect: --listen listens on 127.0.0.1:9099 \
         instead, and that address is advertised. Set --advertise (or advertised.listeners) to advertise another"
        ]
    );
    assert_eq!(resolve(&KAFKA_SAMPLE, "127.0.0.1:9099").0, "127.0.0.1:9099");
    // Also with Kafka's default port, and with a different listener name.
    assert_eq!(resolve(&[advertised], ":9099").0, "host.example:9099");
    let outside = [
        ("listeners", "OUTSIDE://:7"),
        ("advertised.listeners", "outside://kafka:7"),
    ];
    assert_eq!(resolve(&outside, ":9099").0, "host.example:9099");
}

#[test]
fn listen_flag_keeps_advertised_address_with_a_mapped_port() {
    let listeners = ("listeners", "PLAINTEXT://:9092");
    let mapped = ("advertised.listeners", "PLAINTEXT://balancer:443");
    for (file, listen, address) in [
        (&[listeners, mapped][..], ":9099", "balancer:443"),
        (&[mapped], ":9099", "balancer:443"),
        // The port is unchanged; only the bind host differs.
        (&KAFKA_SAMPLE, "127.0.0.1:9092", "localhost:9092"),
    ] {
        assert_eq!(resolve(file, listen), (address.to_owned(), Vec::new()), "{file:?}");
    }
    // A container with a published port.
    let variable = (
        "KAFKA_ADVERTISED_LISTENERS".to_owned(),
        "PLAINTEXT://localhost:19092".to_owned(),
    );
    let mut assignments = environment::assignments([variable]);
    assignments.push(assignment("listeners", "PLAINTEXT://:9092", Origin::Flag("--listen")));
    let config = broker_of(assignments).unwrap();
    assert_eq!(config.listeners.first().advertised, address("localhost:19092"));
}

#[test]
fn ephemeral_preset_ignores_advertised_address_from_file() {
    let mut assignments = in_file(&[("advertised.listeners", "PLAINTEXT://kafka:9092")]);
    let preset = Origin::Preset("--ephemeral");
    assignments.push(assignment("listeners", "PLAINTEXT://127.0.0.1:0", preset));
    let config = broker_of(assignments).unwrap();
    assert_eq!(config.listeners.first().advertised, address("127.0.0.1:0"));
}

#[test]
fn listening_on_port_zero_drops_advertised_address_from_file() {
    let mut assignments = in_file(&KAFKA_SAMPLE);
    assignments.push(assignment(
        "listeners",
        "PLAINTEXT://127.0.0.1:0",
        Origin::Flag("--listen"),
    ));
    let config = broker_of(assignments.clone()).unwrap();
    assert_eq!(config.listeners.first().advertised, address("127.0.0.1:0"));
    assert!(
        config
            .warnings()
            .iter()
            .any(|warning| warning.contains("advertised.listeners has no effect"))
    );
    assignments.push(assignment(
        "advertised.listeners",
        "PLAINTEXT://h:1",
        Origin::Flag("--advertise"),
    ));
    assert_eq!(
        broker_of(assignments).unwrap().listeners.first().advertised,
        address("h:1")
    );
}

#[test]
fn per_listener_security_settings_override_broker_wide_settings() {
    let config = broker(&[
        ("listeners", "A://:1,SSL://:2"),
        ("listener.security.protocol.map", "a:sasl_ssl"),
        ("ssl.keystore.location", "/all"),
        ("listener.name.a.ssl.keystore.location", "/own"),
        ("listener.name.a.plain.sasl.jaas.config", "secret"),
    ]);
    let [a, ssl] = &config.listeners.clients[..] else {
        panic!("expected two entries")
    };
    assert_eq!([a.protocol.name(), ssl.protocol.name()], ["SASL_SSL", "SSL"]);
    assert_eq!(
        [a, ssl].map(|it| it.security.get("ssl.keystore.location")),
        [Some("/own"), Some("/all")]
    );
    assert_eq!(
        [a, ssl].map(|it| it.security.get("plain.sasl.jaas.config")),
        [Some("secret"), None]
    );
    let own_principals = config_error(&[("listeners", "SSL://:2"), ("principal.builder.class", "Own")]);
    assert!(
        own_principals.contains("ssl.principal.mapping.rules"),
        "{own_principals}"
    );
}

#[test]
fn admin_listener_inherits_security_from_client_listeners() {
    let of = |listeners, admin, name| {
        let settings = [
            ("listeners", listeners),
            ("weir.admin.listen", admin),
            ("weir.admin.listener.name", name),
        ];
        broker(&settings).admin_security.unwrap_or_default()
    };
    assert_eq!(of("SASL_SSL://:1", "0.0.0.0:2", ""), "SASL_SSL");
    assert_eq!(of("PLAINTEXT://127.0.0.1:3,SSL://:1", "0.0.0.0:2", ""), "SSL");
    assert_eq!(of("PLAINTEXT://:3,SSL://:1", "0.0.0.0:2", ""), "");
    assert_eq!(of("SASL_SSL://:1", "127.0.0.1:2", ""), "");
    assert_eq!(of("SASL_SSL://:1", "127.0.0.1:2", "sasl_ssl"), "SASL_SSL");
    assert_eq!(of("SASL_SSL://:1", "0.0.0.0:2", "none"), "");
    assert!(config_error(&[("weir.admin.listener.name", "X")]).contains("use one of PLAINTEXT, or none"));
}
