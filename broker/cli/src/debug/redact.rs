//! Redacts anything that looks like a secret. Pure.
//!
//! This is a second line of defense: brokers neither return nor log secrets. It covers secrets that they do not
//! recognize (a key in a URL, a token in a command) and other programs' log lines. It errs on the side of redacting.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use client::admin::ConfigEntry;

const REDACTED: &str = "(redacted)";
/// A setting whose name contains one of these is redacted, even if the broker does not mark it sensitive.
const SENSITIVE_NAMES: [&str; 9] = [
    "password",
    "secret",
    "jaas",
    "command",
    "credential",
    "header",
    "config.providers.",
    "rsm.config.",
    "rlmm.config.",
];

/// Patterns that match secrets, with their replacements.
static SECRET_PATTERNS: LazyLock<[(Regex, String); 6]> = LazyLock::new(|| {
    let pattern = |text, before: &str, after: &str| {
        let regex = Regex::new(text).expect("the patterns below are valid");
        (regex, format!("{before}{REDACTED}{after}"))
    };
    [
        // A PEM private key, even if truncated.
        pattern(
            r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|\z)",
            "",
            "",
        ),
        // The credentials and query string of a URL.
        pattern(r"(://)[^/\s]*@", "${1}", "@"),
        pattern(r#"(://[^\s?"]*\?)[^\s"]+"#, "${1}", ""),
        // A JSON Web Token.
        pattern(r"eyJ[\w-]+\.[\w-]+\.[\w-]*", "", ""),
        // The rest of the line after a sensitive name, because the end of a password cannot be detected.
        pattern(
            r#"(?i)((?:password|passwd|secret|token|hmac|authorization|[._-]key(?:[._]id)?|[._-]key[._-]command|accountkey|sharedaccesssignature|jaas[._]config)\\?"?(?:[ \t]*=|:))[^\n]+"#,
            "${1}",
            "",
        ),
        pattern(r"\b(Bearer |Basic )[\w.~+/=-]{8,}", "${1}", ""),
    ]
});

/// Returns a setting's value, or a placeholder if it is sensitive.
pub(super) fn setting_value(entry: &ConfigEntry) -> Option<&str> {
    match entry.sensitive || SENSITIVE_NAMES.iter().any(|it| entry.name.contains(it)) {
        true => Some(REDACTED),
        false => entry.value.as_deref(),
    }
}

pub(super) fn redact_text(text: &str) -> String {
    let without = |text: String, (pattern, kept): &(Regex, String)| pattern.replace_all(&text, kept).into_owned();
    SECRET_PATTERNS.iter().fold(text.to_owned(), without)
}

/// Redacts each string separately, so that the result is still valid JSON.
pub(super) fn redact_json(value: Value) -> Value {
    match value {
        Value::String(text) => redact_text(&text).into(),
        Value::Array(all) => all.into_iter().map(redact_json).collect(),
        Value::Object(all) => all.into_iter().map(|(name, it)| (name, redact_json(it))).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::redact_text;

    #[test]
    fn redacts_secrets_and_keeps_next_line() {
        for line in [
            "ssl.keystore.password = two hunter2",
            "KAFKA_SASL_JAAS_CONFIG=Module required user_ana=\"hunter2\";",
            r#"{"level":"WARN","password":"hunter2"}"#,
            r#"{"message":"{\"secret\":\"hunter2\"}"}"#,
            "GET https://ana:p@hunter2@keys.example/jwks",
            "GET https://keys.example/jwks?a=1&b=hunter2",
            "Authorization: Custom hunter2",
            "with Bearer hunter2hunter2",
            "it sent eyJhbGc.hunter2.",
            "x-api-key=hunter2",
            "weir.remote.key.command=vault read hunter2",
            "weir serve --key-command=echo hunter2",
            "AWS_ACCESS_KEY_ID=hunter2",
            "AWS_SECRET_ACCESS_KEY=hunter2",
            "AccountName=a;AccountKey=hunter2",
            "weir.remote.store=s3://ana:hunter2@bucket/prod",
            "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----",
        ] {
            let left = redact_text(&format!("{line}\nnext"));
            assert!(!left.contains("hunter2") && left.ends_with("\nnext"), "{left}");
        }
        assert!(!redact_text("-----BEGIN PRIVATE KEY-----\nhunter2").contains("hunter2"));
    }

    #[test]
    fn keeps_ordinary_log_lines_and_metrics() {
        for line in [
            "WARN broker::serve: listeners=PLAINTEXT://:9092,B://h:1 voters=1@a:1,2@b:1 topic=\"tokens\"",
            "weir_requests_total{api=\"CreateDelegationToken\"} 0",
        ] {
            assert_eq!(redact_text(line), line);
        }
    }
}
