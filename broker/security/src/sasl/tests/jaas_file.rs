use super::properties;
use crate::sasl::jaas::Jaas;
use crate::sasl::jaas_file::{JaasFile, LoginModule, parse_options, write_options};
use crate::sasl::{Hash, Mechanism};

const FILE: &str = r#"
// A comment with { and ".
KafkaServer{/* another
   one */ org.apache.kafka.common.security.plain.PlainLoginModule REQUIRED// and a third
    user_ana="a // b /* c */ };" user_bob=word user_bob='last';
  org.apache.kafka.common.security.scram.ScramLoginModule optional;};
"external.KafkaServer" { com.example.Module required; };
empty.KafkaServer { };
"#;

#[test]
fn listener_section_overrides_default_section() {
    let file = JaasFile::parse(FILE).unwrap();
    let [plain, scram] = file.of_listener("INTERNAL").unwrap() else {
        panic!("two modules")
    };
    assert!(plain.serves(Mechanism::Plain) && !scram.serves(Mechanism::Plain));
    assert!(Hash::ALL.into_iter().all(|hash| scram.serves(Mechanism::Scram(hash))));
    let users = properties(&[("user_ana", "a // b /* c */ };"), ("user_bob", "last")]);
    assert_eq!(plain.options, users);
    assert_eq!(file.of_listener("EXTERNAL").unwrap()[0].class, "com.example.Module");
    assert_eq!(file.of_listener("EMPTY"), file.of_listener("INTERNAL"));
    let of_clients = JaasFile::parse("KafkaClient { a.B required; };").unwrap();
    assert_eq!(of_clients.of_listener("INTERNAL"), None);
}

#[test]
fn syntax_errors_name_the_section_but_not_the_password() {
    for (text, expected) in [
        (r#"A { m required p="hunter2" };"#, "section A needs a semicolon"),
        (r#"A { m required p="hunter2";"#, "section A has no closing brace"),
        (r#"A { m p="hunter2"; };"#, "section A needs a login module"),
        (r#"A { m required p "hunter2"; };"#, "section A has an option"),
        (r#"A { m required p="hunter2; };"#, "it has an unclosed quote"),
        (r#"m required p="hunter2";"#, "expected a section"),
        ("A { m required; }; A { m required; };", "section A appears twice"),
    ] {
        let error = JaasFile::parse(text).unwrap_err().to_string();
        assert!(error.starts_with(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn options_round_trip() {
    let options = properties(&[("user_a b\"", " \\\"; x=\"y\n1\t\u{7f}é "), ("user_{c}", "'")]);
    assert_eq!(parse_options(&write_options(&options)).unwrap(), options);
    let module = LoginModule::new(Mechanism::Plain, options.clone());
    assert_eq!(LoginModule::parse(&module.to_config()).unwrap(), module);
    let setting = properties(&[("sasl.jaas.config", &module.to_config())]);
    assert_eq!(Jaas::from_properties(&setting).unwrap().options, options);
}
