//! Tests that need no KDC. The compatibility suite `kerberos` tests logins.

use super::LOGIN_MODULE;
use super::rules::{RULES, Rules};
use crate::Properties;
use crate::sasl::{Client, Mechanism, Server};

/// The compatibility suite checks the same table against Kafka.
#[test]
fn rules_give_the_same_names_as_kafka() {
    let mut rows = include_str!("rules.tsv")
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>());
    let principals = rows.next().unwrap();
    for row in rows {
        let names = match Rules::new(&Properties::from_iter([(RULES, row[0])])) {
            Ok(rules) => {
                let name = |principal: &&str| rules.apply(principal, Some("A.COM")).unwrap_or("-".to_owned());
                principals[1..].iter().map(name).collect()
            }
            Err(_) => vec!["invalid".to_owned()],
        };
        assert_eq!(names, row[1..], "{}", row[0]);
    }
}

#[test]
fn gssapi_alone_enables_no_password_mechanism() {
    let enabled = |names| Mechanism::enabled(&Properties::from_iter([("sasl.enabled.mechanisms", names)])).unwrap();
    assert_eq!(enabled("GSSAPI"), []);
    assert_eq!(enabled("gssapi,PLAIN"), [Mechanism::Plain]);
}

fn settings(options: &str) -> Properties {
    Properties::from_iter([
        ("sasl.enabled.mechanisms", "GSSAPI"),
        ("sasl.kerberos.service.name", "kafka"),
        ("sasl.jaas.config", &format!("{LOGIN_MODULE} required {options};")),
    ])
}

#[test]
fn listener_needs_a_readable_keytab() {
    for (options, words) in [
        ("useTicketCache=true", "has no keyTab"),
        ("keyTab=\"/no/such\"", "the keytab /no/such: No such file"),
        ("keyTab=\"/dev/null\"", "not a regular file"),
        ("keyTab=k serviceName=other", "serviceName is other"),
    ] {
        let error = Server::check(&settings(options)).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn client_chooses_keytab_or_ticket_cache() {
    for (options, file) in [
        (
            "useKeyTab=true keyTab=k principal=p useTicketCache=true ticketCache=c",
            Some("k"),
        ),
        ("useKeyTab=false keyTab=k useTicketCache=true ticketCache=c", Some("c")),
        ("useTicketCache=true", Some("")),
        ("useKeyTab=true keyTab=k", None),
        ("useKeyTab=true principal=p", None),
    ] {
        let client = Client::new(&settings(options)).ok();
        assert_eq!(client.as_ref().map(|it| it.kerberos_file().unwrap()), file, "{options}");
    }
}
