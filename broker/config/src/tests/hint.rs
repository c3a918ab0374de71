use super::{in_file, start};
use crate::{Assignment, Origin};

fn error_for(name: &str, value: &str) -> String {
    start(in_file(&[(name, value)])).unwrap_err().to_string()
}

#[test]
fn value_with_unit_suffix_suggests_the_converted_number() {
    for (name, value, suffix) in [
        ("log.segment.bytes", "512MB", "write 512MB as 536870912"),
        (
            "log.retention.bytes",
            "1 GiB",
            "the unit is bytes: write 1 GiB as 1073741824",
        ),
        ("log.cleaner.dedupe.buffer.size", "128m", "write 128m as 134217728"),
        ("log.retention.hours", "7d", "the unit is hours: write 7d as 168"),
        (
            "log.retention.ms",
            "1.5h",
            "the unit is milliseconds: write 1.5h as 5400000",
        ),
        ("log.retention.minutes", "2 weeks", "as 20160"),
        ("log.segment.bytes", "536_870_912", "write it as 536870912"),
        ("log.segment.bytes", "536,870,912", "write it as 536870912"),
    ] {
        assert!(error_for(name, value).ends_with(suffix), "{}", error_for(name, value));
    }
    // No suggestion if the value does not convert to the property's unit.
    assert!(error_for("log.retention.hours", "5m").ends_with("expected a number of type INT"));
    assert!(error_for("num.partitions", "3x").ends_with("expected a number of type INT"));
}

#[test]
fn errors_point_out_quotes_comments_and_unresolved_references() {
    assert!(error_for("num.partitions", "\"3\"").contains("remove the quotes"));
    assert!(error_for("log.dirs", "'/data'").contains("remove the quotes"));
    assert!(error_for("num.partitions", "3 # three").contains("its own line"));
    assert!(error_for("log.dirs", "/data # the disk").contains("its own line"));
    assert!(error_for("node.id", "${BROKER_ID}").contains("config.providers"));
    assert!(error_for("broker.rack", "${env:RACK}").contains("config.providers"));
}

#[test]
fn rejects_tilde_and_windows_paths() {
    assert!(error_for("log.dirs", "~/kafka").contains("./~/kafka"));
    assert!(error_for("log.dir", "C:\\kafka").contains("Windows"));
    assert!(error_for("log.dirs", "C:\tmp").contains("backslash"));
}

#[test]
fn command_line_value_may_contain_a_hash_sign() {
    let assignment = Assignment {
        name: "log.dirs".to_owned(),
        value: "/data #1".to_owned(),
        origin: Origin::Flag("--data-dir"),
    };
    start(vec![assignment]).unwrap();
}

#[test]
fn rejects_unresolved_reference_in_a_secret() {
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
        // A file from Kafka may have such secrets for listeners that are not in use.
        with("OUT:PLAINTEXT").unwrap();
    }
}

#[test]
fn warns_about_secret_on_the_command_line() {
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
fn validates_per_mechanism_reauthentication_interval() {
    let name = "listener.name.out.scram-sha-512.connections.max.reauth.ms";
    assert!(error_for(name, "1h").contains("3600000"));
}
