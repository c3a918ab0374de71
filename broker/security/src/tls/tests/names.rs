//! Subject formatting and principal mapping rules.

use std::fs;

use super::*;
use crate::tls::certificate::CertificateInfo;
use crate::tls::pem;
use crate::tls::principal_mapping::Rules;

#[test]
fn formats_subject_like_java() {
    let certificate = pem::certificates(&fs::read(fixture("odd-name.pem")).unwrap()).unwrap();
    // What `getSubjectX500Principal().getName()` of OpenJDK 17 gives.
    let java = r#"1.2.840.113549.1.9.1=#16077a40782e6f7267,CN=Zoë,2.5.4.5=#130137,OU=x\+y+UID=u\\v,O=A\, \"B\" \<C\>\;,STREET=\#1,L=\ Köln\ ,ST=a\=b,C=DE,DC=org"#;
    assert_eq!(CertificateInfo::parse(&certificate[0]).unwrap().subject, java);
}

#[test]
fn first_fully_matching_rule_maps_the_subject() {
    let several = "RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:^CN=([^,]*),OU=(\\w+)/$1@$2/U ,DEFAULT";
    for (rules, subject, user) in [
        (several, "CN=Billing,OU=Services,O=X", Some("billing")),
        (several, "CN=ann,OU=ops", Some("ANN@OPS")),
        (several, "CN=ann,OU=ops,O=X", Some("CN=ann,OU=ops,O=X")),
        (several, "CN=ann,OU=öps", Some("CN=ann,OU=öps")),
        ("RULE:CN=a/b/", "CN=ab", None),
        (r"RULE:CN=(a)\/(b)/$2\/$1/", "CN=a/b", Some("b/a")),
        (r"RULE:CN=(a)/$1_x$12$4\$1/", "CN=a", Some("a_xa2$4$1")),
        ("RULE:CN=(?<who>.*)/${who}/", "CN=a", Some("a")),
        // Unlike in Java, POSIX classes match beyond ASCII.
        (r"RULE:CN=(\p{Alpha}+).*/$1/", "CN=Zoë", Some("Zoë")),
        (r"RULE:CN=(\p{Upper}\p{Lower})/$1/", "CN=Éä", Some("Éä")),
        // Java also replaces the empty match at the end.
        ("RULE:.*/x/", "CN=a", Some("xx")),
    ] {
        assert_eq!(
            Rules::parse(rules).unwrap().apply(subject).as_deref(),
            user,
            "{rules} of {subject}"
        );
    }
}

#[test]
fn rejects_malformed_mapping_rules() {
    for rules in [
        "default",
        "DEFAULT/L",
        "RULE:a/b",
        "RULE:a/b/LU",
        "RULE:(/b/",
        "RULE:(?=a)/b/",
        "DEFAULT,x",
    ] {
        assert_contains(Rules::parse(rules).err().unwrap(), "ssl.principal.mapping.rules: at `");
    }
}

#[test]
fn rejects_client_that_matches_no_mapping_rule() {
    let root = Authority::new("root");
    let rules = [
        ("ssl.client.auth", "required"),
        ("ssl.principal.mapping.rules", "RULE:CN=(a.*)/$1/"),
    ];
    let server = with(&root.issue("broker", &["localhost"]), &rules);
    assert_eq!(connect(&server, &root.issue("ann", &[])).user.unwrap(), "ann");
    assert_contains(connect(&server, &root.issue("bob", &[])).server_error, "matches CN=bob");
}
