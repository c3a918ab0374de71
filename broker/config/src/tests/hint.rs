use super::{in_file, start};
use crate::{Assignment, Origin};

fn said(name: &str, value: &str) -> String {
    start(in_file(&[(name, value)])).unwrap_err().to_string()
}

#[test]
fn a_number_with_a_unit_is_told_in_the_propertys_own() {
    for (name, value, told) in [
        ("log.segment.bytes", "512MB", "512MB is 536870912"),
        (
            "log.retention.bytes",
            "1 GiB",
            "it is a number of bytes: 1 GiB is 1073741824",
        ),
        ("log.cleaner.dedupe.buffer.size", "128m", "128m is 134217728"),
        ("log.retention.hours", "7d", "it is a number of hours: 7d is 168"),
        (
            "log.retention.ms",
            "1.5h",
            "it is a number of milliseconds: 1.5h is 5400000",
        ),
        ("log.retention.minutes", "2 weeks", "is 20160"),
        ("log.segment.bytes", "536_870_912", "write it as 536870912"),
        ("log.segment.bytes", "536,870,912", "write it as 536870912"),
    ] {
        assert!(said(name, value).ends_with(told), "{}", said(name, value));
    }
    // What has no sense in the property's unit is left to its user.
    assert!(said("log.retention.hours", "5m").ends_with("give a number of type INT"));
    assert!(said("num.partitions", "3x").ends_with("give a number of type INT"));
}

#[test]
fn quotes_comments_and_references_are_named() {
    assert!(said("num.partitions", "\"3\"").contains("leave out the quotes"));
    assert!(said("log.dirs", "'/data'").contains("leave out the quotes"));
    assert!(said("num.partitions", "3 # three").contains("a line of its own"));
    assert!(said("log.dirs", "/data # the disk").contains("a line of its own"));
    assert!(said("node.id", "${BROKER_ID}").contains("config.providers"));
    assert!(said("broker.rack", "${env:RACK}").contains("config.providers"));
}

#[test]
fn a_path_that_is_none_here_is_refused() {
    assert!(said("log.dirs", "~/kafka").contains("./~/kafka"));
    assert!(said("log.dir", "C:\\kafka").contains("Windows"));
    assert!(said("log.dirs", "C:\tmp").contains("backslash"));
}

#[test]
fn what_is_typed_on_the_command_line_may_have_a_hash() {
    let assignment = Assignment {
        name: "log.dirs".to_owned(),
        value: "/data #1".to_owned(),
        origin: Origin::Flag("--data-dir"),
    };
    start(vec![assignment]).unwrap();
}

#[test]
fn a_reference_that_was_not_resolved_is_no_secret() {
    for (name, value) in [
        ("delegation.token.secret.key", "${env:KEY}"),
        (
            "listener.name.out.plain.sasl.jaas.config",
            r#"PlainLoginModule required user_admin="${file:/none:admin}";"#,
        ),
    ] {
        let with = |protocol| {
            let listener = [
                ("listeners", "OUT://127.0.0.1:9092"),
                ("listener.security.protocol.map", protocol),
            ];
            start(in_file(&[listener[0], listener[1], (name, value)]))
        };
        let said = with("OUT:SASL_PLAINTEXT").unwrap_err().to_string();
        assert!(said.contains("config.providers") && !said.contains(value), "{said}");
        // A Kafka's file may have such secrets for listeners that are not used here.
        with("OUT:PLAINTEXT").unwrap();
    }
}

#[test]
fn a_secret_among_the_arguments_is_warned_of() {
    let assignment = Assignment {
        name: "delegation.token.secret.key".to_owned(),
        value: "Marmalade".to_owned(),
        origin: Origin::Set,
    };
    let warnings = start(vec![assignment]).unwrap().warnings().concat();
    assert!(
        warnings.contains("process list") && !warnings.contains("Marmalade"),
        "{warnings}"
    );
}

#[test]
fn the_time_of_a_mechanisms_logins_is_checked() {
    let name = "listener.name.out.scram-sha-512.connections.max.reauth.ms";
    assert!(said(name, "1h").contains("3600000"));
}
