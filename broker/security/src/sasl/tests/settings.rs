use super::*;
use crate::sasl::jaas::Jaas;

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

fn jaas(text: &str) -> Result<Jaas, SaslError> {
    Jaas::from_properties(&properties(&[("sasl.jaas.config", text)]))
}

#[test]
fn mechanisms_default_to_scram() {
    let stored = Arc::default();
    assert_eq!(server("", &stored).mechanisms(), ["SCRAM-SHA-256", "SCRAM-SHA-512"]);
    assert_eq!(server("plain, PLAIN", &stored).mechanisms(), ["PLAIN"]);
    assert!(server("", &stored).begin("PLAIN").is_none());
}

#[test]
fn rejects_unsupported_or_unsafe_server_settings() {
    let bearer = ("sasl.enabled.mechanisms", "OAUTHBEARER");
    let keys = ("sasl.oauthbearer.jwks.endpoint.url", "http://127.0.0.1/keys");
    let unsecured =
        "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
    let cases: [(&[(&str, &str)], &str); 9] = [
        (&[("sasl.enabled.mechanisms", "NTLM,PLAIN")], "names NTLM"),
        (
            &[("scram-sha-512.sasl.server.callback.handler.class", "com.example.Ldap")],
            "cannot load Java classes",
        ),
        (
            &[("sasl.jaas.config", "com.example.PlainLoginModule required;")],
            "unsupported login module",
        ),
        (&[bearer], "jwks.endpoint.url is not set"),
        (
            &[bearer, ("oauthbearer.sasl.server.callback.handler.class", unsecured)],
            "cannot load Java classes",
        ),
        (&[bearer, keys], "expected.issuer is not set"),
        (
            &[bearer, keys, ("sasl.oauthbearer.expected.issuer", "us")],
            "expected.audience is not set",
        ),
        (&[bearer, (keys.0, "keys.json")], "must be https"),
        (
            &[bearer, keys, ("sasl.oauthbearer.clock.skew.seconds", "-1")],
            "non-negative",
        ),
    ];
    for (settings, words) in cases {
        let error = Server::new(&properties(settings), Arc::new(TestStore::default())).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn parses_jaas_comments_quotes_and_escapes() {
    let text =
        format!("{MODULE} REQUIRED // one\n a=word /* two * */ b = 'it\"s; = //' \"c d\"=\"\\\"\\\\\\t\\101\\477\" ;");
    let read = jaas(&text).unwrap();
    assert_eq!(read.mechanism, Some(Mechanism::Plain));
    let options: Vec<_> = read.options.iter().collect();
    assert_eq!(options, [("a", "word"), ("b", "it\"s; = //"), ("c d", "\"\\\tA'7")]);
}

#[test]
fn errors_and_debug_output_omit_passwords() {
    for text in [
        "hunter2".to_owned(),
        "hunter2 required;".to_owned(),
        format!("{MODULE} hunter2;"),
        format!("{MODULE} required password=\"hunter2\""),
        format!("{MODULE} required password=\"hunter2;"),
        format!("{MODULE} required password=my hunter2;"),
        format!("{MODULE} required; hunter2"),
    ] {
        assert!(!jaas(&text).unwrap_err().to_string().contains("hunter2"));
    }
    assert_eq!(
        format!("{:?}", client("PLAIN", "alice", "hunter2")),
        "Client(\"PLAIN\")"
    );
}

#[test]
fn client_errors_name_the_missing_setting() {
    let bearer = ("sasl.mechanism", "OAUTHBEARER");
    let cases: [(&[(&str, &str)], &str); 5] = [
        (&[], "has no username"),
        (&[("sasl.username", "alice")], "has no password"),
        (&[("sasl.mechanism", "NTLM")], "names NTLM"),
        (&[bearer], "token.endpoint.url is not set"),
        (
            &[
                bearer,
                ("sasl.oauthbearer.token.endpoint.url", "http://127.0.0.1/token"),
            ],
            "client.id is not set",
        ),
    ];
    for (settings, words) in cases {
        let error = Client::new(&properties(settings)).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}
