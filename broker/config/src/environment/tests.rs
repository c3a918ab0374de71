use super::{assignments, variable};
use crate::tests::in_file;
use crate::{BrokerConfig, Origin, properties, tests};

fn pairs(variables: &[(&str, &str)]) -> Vec<(String, String)> {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    assignments(variables)
        .into_iter()
        .map(|assignment| (assignment.name, assignment.value))
        .collect()
}

fn start(variables: &[(&str, &str)]) -> Result<BrokerConfig, String> {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    tests::start(assignments(variables)).map_err(|problems| problems.to_string())
}

#[test]
fn every_property_can_be_set_by_an_environment_variable() {
    for property in properties::broker_properties() {
        // The image's variable names cannot express upper-case letters.
        if property.name != "zookeeper.clientCnxnSocket" {
            assert_eq!(
                pairs(&[(&variable(property.name), "1")]),
                [(property.name.to_owned(), "1".to_owned())]
            );
        }
    }
    assert_eq!(variable("a.b_c-d"), "KAFKA_A_B__C___D");
    assert_eq!(pairs(&[("KAFKA_A_B__C___D", "1")])[0].0, "a.b_c-d");
}

#[test]
fn ignores_kubernetes_and_start_script_variables() {
    let others = [
        ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ("KAFKA_SERVICE_HOST", "10.0.0.1"),
        ("KAFKA_SERVICE_PORT", "9092"),
        ("KAFKA_SERVICE_PORT_TCP_CLIENT", "9092"),
        ("KAFKA_PORT_9092_TCP", "tcp://10.0.0.1:9092"),
        ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
        ("KAFKA_PORT_9092_TCP_PORT", "9092"),
        ("KAFKA_PORT_9092_TCP_PROTO", "tcp"),
        ("KAFKA_UI_SERVICE_HOST", "10.0.0.2"),
        ("KAFKA_UI_PORT", "tcp://10.0.0.2:80"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_OPTS", "-Dx=y"),
        ("KAFKA_JVM_PERFORMANCE_OPTS", ""),
        ("KAFKA_GC_LOG_OPTS", ""),
        ("KAFKA_JMX_PORT", "9999"),
        ("KAFKA_LOG4J_ROOT_LOGLEVEL", "INFO"),
        ("KAFKA_TOOLS_LOG4J_LOGLEVEL", "ERROR"),
        ("KAFKA_VERSION", "4.3.0"),
        ("KAFKA_NUM_PARTITIONS", ""),
        ("KAFKA_", "x"),
        ("NUM_PARTITIONS", "3"),
    ];
    assert_eq!(pairs(&others), []);
    assert_eq!(start(&others).unwrap().warnings(), Vec::<String>::new());
}

#[test]
fn unknown_variables_cause_a_single_warning() {
    let config = start(&[
        ("KAFKA_HOME", "/opt/kafka"),
        ("KAFKA_NUM_PARTITION", "3"),
        ("KAFKA_CONFLUENT_LICENSE", "secret"),
    ]);
    assert_eq!(
        config.unwrap().warnings(),
        [
            "environment: each of KAFKA_CONFLUENT_LICENSE, KAFKA_HOME, KAFKA_NUM_PARTITION (did you mean KAFKA_NUM_PARTITIONS?) \
             has no effect: unknown to Weir and to Kafka 4"
        ]
    );
}

#[test]
fn invalid_variable_value_prevents_startup() {
    let said = start(&[("KAFKA_LOG_RETENTION_HOURS", "7d"), ("KAFKA_NUM_PARTITIONS", "\"3\"")]).unwrap_err();
    assert!(
        said.starts_with(
            "2 settings prevent startup:\n  KAFKA_LOG_RETENTION_HOURS: invalid value \"7d\" for log.retention.hours"
        ),
        "{said}"
    );
    assert!(start(&[("KAFKA_AUTHORIZER_CLASS_NAME", "Acl")]).is_err());
}

#[test]
fn kafka_variable_takes_precedence_over_bitnami_variable() {
    let read = |variables: &[(&str, &str)]| start(variables).unwrap().topics.num_partitions;
    assert_eq!(read(&[("KAFKA_CFG_NUM_PARTITIONS", "3")]), 3);
    assert_eq!(
        read(&[("KAFKA_NUM_PARTITIONS", "4"), ("KAFKA_CFG_NUM_PARTITIONS", "3")]),
        4
    );
}

#[test]
fn derives_listeners_from_advertised_listeners() {
    let read = |variables: &[(&str, &str)]| {
        let of = |(name, value): (String, String)| (name == "listeners").then_some(value);
        pairs(variables).into_iter().find_map(of)
    };
    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://broker:19092,OUT://[::1]:9");
    assert_eq!(read(&[advertised]).as_deref(), Some("PLAINTEXT://:19092,OUT://:9"));
    assert_eq!(
        read(&[advertised, ("KAFKA_LISTENERS", "PLAINTEXT://:1")]).as_deref(),
        Some("PLAINTEXT://:1")
    );
    assert_eq!(read(&[("KAFKA_ADVERTISED_LISTENERS", "x")]), None);
}

#[test]
fn listeners_variable_discards_advertised_listeners_from_file() {
    let mut assignments = in_file(&[
        ("listeners", "PLAINTEXT://:9092"),
        ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ]);
    let variable = ("KAFKA_LISTENERS".to_owned(), "PLAINTEXT://:9095".to_owned());
    assignments.extend(super::assignments([variable]));
    let config = tests::start(assignments).unwrap();
    assert_eq!(config.settings().origin("advertised.listeners"), Origin::Default);
    assert_eq!(
        config.warnings(),
        [
            "server.properties, line 2: advertised.listeners is ignored because KAFKA_LISTENERS is set without \
             KAFKA_ADVERTISED_LISTENERS"
        ]
    );
}
