//! Redacts anything that looks like a secret. Pure.
//!
//! This is the second line: brokers tell no secret and log none. It is for what they do not know to be one (a key in an address, a
//! token in a command) and for lines of other programs in a log. In doubt it takes too much.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use client::admin::ConfigEntry;

const LEFT_OUT: &str = "(redacted)";
/// A setting with one of these in its name keeps its value to itself, whatever the broker thinks.
const NAMES: [&str; 9] = [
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

/// Each pattern, and what stays of it.
static PATTERNS: LazyLock<[(Regex, String); 6]> = LazyLock::new(|| {
    let pattern = |text, before: &str, after: &str| {
        let regex = Regex::new(text).expect("the tests compile it");
        (regex, format!("{before}{LEFT_OUT}{after}"))
    };
    [
        // A key in PEM, also one whose end is cut off.
        pattern(
            r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|\z)",
            "",
            "",
        ),
        // The user and the query of an address.
        pattern(r"(://)[^/\s]*@", "${1}", "@"),
        pattern(r#"(://[^\s?"]*\?)[^\s"]+"#, "${1}", ""),
        // A JSON Web Token.
        pattern(r"eyJ[\w-]+\.[\w-]+\.[\w-]*", "", ""),
        // What follows such a name, to the end of the line: nobody knows where a password ends.
        pattern(
            r#"(?i)((?:password|passwd|secret|token|hmac|authorization|[._-]key(?:[._]id)?|[._-]key[._-]command|accountkey|sharedaccesssignature|jaas[._]config)\\?"?(?:[ \t]*=|:))[^\n]+"#,
            "${1}",
            "",
        ),
        pattern(r"\b(Bearer |Basic )[\w.~+/=-]{8,}", "${1}", ""),
    ]
});

/// The value of a setting, as far as it may be shown.
pub(super) fn value_of(entry: &ConfigEntry) -> Option<&str> {
    match entry.sensitive || NAMES.iter().any(|it| entry.name.contains(it)) {
        true => Some(LEFT_OUT),
        false => entry.value.as_deref(),
    }
}

pub(super) fn out_of_text(text: &str) -> String {
    let without = |text: String, (pattern, kept): &(Regex, String)| pattern.replace_all(&text, kept).into_owned();
    PATTERNS.iter().fold(text.to_owned(), without)
}

/// Out of each text in it, so that it stays JSON.
pub(super) fn out_of_json(value: Value) -> Value {
    match value {
        Value::String(text) => out_of_text(&text).into(),
        Value::Array(all) => all.into_iter().map(out_of_json).collect(),
        Value::Object(all) => all.into_iter().map(|(name, it)| (name, out_of_json(it))).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::out_of_text;

    #[test]
    fn what_looks_like_a_secret_goes_and_the_next_line_stays() {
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
            let left = out_of_text(&format!("{line}\nnext"));
            assert!(!left.contains("hunter2") && left.ends_with("\nnext"), "{left}");
        }
        assert!(!out_of_text("-----BEGIN PRIVATE KEY-----\nhunter2").contains("hunter2"));
    }

    #[test]
    fn what_a_broker_says_stays() {
        for line in [
            "WARN broker::serve: listeners=PLAINTEXT://:9092,B://h:1 voters=1@a:1,2@b:1 topic=\"tokens\"",
            "weir_requests_total{api=\"CreateDelegationToken\"} 0",
        ] {
            assert_eq!(out_of_text(line), line);
        }
    }
}
