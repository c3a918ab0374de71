//! Starts with fewer settings than the data directory has stored.

use super::{broker, broker_of, in_file, overrides};
use crate::protection::{check, to_store};
use crate::{Assignment, Origin};

type Pairs<'a> = &'a [(&'a str, &'a str)];

const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer");
const TLS: (&str, &str) = ("listeners", "SSL://:9093");

/// The `name=value` pairs that the error asks for; none if the start is allowed.
fn remedies(before: Pairs<'_>, now: Pairs<'_>) -> Vec<String> {
    let error = check(&broker(now), &to_store(&broker(before))).err();
    let error = error.map(|it| it.to_string()).unwrap_or_default();
    let remedies = error.trim_end_matches(", and without --listen").split(" --set ");
    remedies.skip(1).map(str::to_owned).collect()
}

#[test]
fn missing_setting_is_refused_and_the_suggested_value_is_accepted() {
    for (kept, dropped, remedy) in [
        (None, AUTHORIZER, "authorizer.class.name="),
        (None, TLS, "listeners=PLAINTEXT://127.0.0.1:9092"),
        (Some(TLS), ("ssl.client.auth", "required"), "ssl.client.auth=none"),
        (
            Some(TLS),
            ("listener.name.ssl.ssl.client.auth", "required"),
            "listener.name.ssl.ssl.client.auth=none",
        ),
        (
            Some(TLS),
            ("listener.security.protocol.map", "SSL:SASL_SSL"),
            "listener.security.protocol.map=SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        ),
        (Some(AUTHORIZER), ("weir.audit.to", "file:audit.log"), "weir.audit.to="),
        (None, ("weir.console", "off"), "weir.console=auto"),
        (None, ("log.retention.ms", "-1"), "log.retention.ms=604800000"),
        (None, ("log.retention.hours", "169"), "log.retention.hours=168"),
        (
            Some(("log.retention.hours", "24")),
            ("log.retention.minutes", "2000"),
            "log.retention.minutes=1440",
        ),
        (None, ("log.cleanup.policy", "compact"), "log.cleanup.policy=delete"),
        (None, ("log.cleanup.policy", ""), "log.cleanup.policy=delete"),
        (None, ("log.cleaner.enable", "false"), "log.cleaner.enable=true"),
        (
            None,
            ("offsets.retention.minutes", "99999"),
            "offsets.retention.minutes=10080",
        ),
        (None, ("min.insync.replicas", "2"), "min.insync.replicas=1"),
    ] {
        let with = |pair| Vec::from_iter(kept.into_iter().chain(pair));
        let before = with(Some(dropped));
        assert_eq!(remedies(&before, &with(None)), [remedy]);
        for allowed in [Some(dropped), remedy.split_once('=')] {
            assert!(remedies(&before, &with(allowed)).is_empty(), "{allowed:?}");
        }
    }
}

#[test]
fn start_that_weakens_nothing_implicitly_is_allowed() {
    let cases: [(Pairs<'_>, Pairs<'_>); 6] = [
        (&[("log.retention.hours", "1"), ("num.partitions", "3")], &[]),
        (&[("log.cleanup.policy", "compact,delete")], &[]),
        (&[("weir.audit.to", "none"), ("weir.console", "on")], &[]),
        (&[("log.retention.ms", "-1")], &[("log.retention.hours", "24")]),
        (
            &[TLS, ("ssl.client.auth", "required")],
            &[("listeners", "PLAINTEXT://:1")],
        ),
        (
            &[TLS, ("ssl.client.auth", "required")],
            &[TLS, ("listener.name.ssl.ssl.client.auth", "required")],
        ),
    ];
    for (before, now) in cases {
        assert!(remedies(before, now).is_empty(), "{before:?}");
    }
}

#[test]
fn dynamic_setting_is_explicit_but_package_defaults_and_listen_flag_are_not() {
    let stored = to_store(&broker(&[("log.retention.ms", "-1")]));
    let dynamic = broker(&[]).with_dynamic(&overrides(&[("log.retention.ms", "1")]), &overrides(&[]));
    assert!(check(&dynamic.unwrap(), &stored).is_ok());

    for origin in [Origin::Preset("--defaults"), Origin::Flag("--listen")] {
        let plaintext = in_file(&[("listeners", "PLAINTEXT://:1")]).remove(0);
        let config = broker_of(vec![Assignment { origin, ..plaintext }]).unwrap();
        assert!(check(&config, &to_store(&broker(&[TLS]))).is_err());
    }
}
