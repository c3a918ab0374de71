use std::path::Path;

use super::{ExternalSources, resolve};
use crate::tests::{in_file, start};

/// Has one variable and two files.
struct FakeEnvironment;

impl ExternalSources for FakeEnvironment {
    fn variable(&self, name: &str) -> Option<String> {
        (name == "NODE").then(|| "7".to_owned())
    }

    fn file(&self, path: &Path) -> Option<Vec<u8>> {
        match path.to_str()? {
            "/etc/weir/more.properties" => Some(b"rack=r1\nrack=r2\n".to_vec()),
            "/run/rack" => Some(b"r3".to_vec()),
            _ => None,
        }
    }
}

const PROVIDERS: [(&str, &str); 7] = [
    ("config.providers", "env, file,directory,secrets"),
    (
        "config.providers.env.class",
        "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    ),
    ("config.providers.env.param.allowlist.pattern", "NO.*"),
    (
        "config.providers.file.class",
        "org.apache.kafka.common.config.provider.FileConfigProvider",
    ),
    ("config.providers.file.param.allowed.paths", "/etc/weir"),
    (
        "config.providers.directory.class",
        "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    ),
    ("config.providers.secrets.class", "com.example.SecretProvider"),
];

fn value(text: &str) -> String {
    let assignments = in_file(&[&PROVIDERS[..], &[("x", text)]].concat());
    let resolved = resolve(assignments, &FakeEnvironment);
    assert_eq!(resolved.len(), 1, "the providers have no other use");
    resolved[0].value.clone()
}

#[test]
fn references_to_variables_and_files_are_resolved() {
    assert_eq!(value("${env:NODE}"), "7");
    assert_eq!(value("a${env:NODE}b${env:NODE}"), "a7b7");
    assert_eq!(value("${file:/etc/weir/more.properties:rack}"), "r2");
    assert_eq!(value("${directory:/run:rack}"), "r3");
}

#[test]
fn missing_or_disallowed_references_stay_unresolved() {
    for text in [
        "${env:HOME}",
        "${env:NOTHING}",
        "${NODE}",
        "${other:NODE}",
        "${secrets:a:b}",
        "${file:/run/rack:rack}",
        "${file:/etc/weir/../weir/more.properties:rack}",
        "${file:/etc/weir/more.properties:other}",
        "${directory:/run:../run/rack}",
        "plain",
    ] {
        assert_eq!(value(text), text);
    }
}

#[test]
fn unresolved_reference_error_mentions_config_providers() {
    let resolved = resolve(in_file(&[("node.id", "${env:NODE}")]), &FakeEnvironment);
    assert!(start(resolved).unwrap_err().to_string().contains("config.providers"));
}
