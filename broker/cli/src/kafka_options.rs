//! Hints for users who type the options of Apache Kafka's tools.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Options of Kafka's tools, with their Weir equivalents.
const KAFKA_OPTION_HINTS: [(&[&str], &str); 11] = [
    (
        &["--topic"],
        "pass the topic without --topic, as in `weir topic create NAME` and `weir consume NAME`",
    ),
    (
        &["--group"],
        "pass the group without --group, as in `weir group describe NAME`",
    ),
    (&["--reset-offsets"], "use `weir group reset NAME`"),
    (
        &["--entity-type", "--entity-name", "--entity-default"],
        "use --topic NAME, --broker ID, --all-brokers or --group NAME",
    ),
    (
        &["--add-config", "--delete-config"],
        "use `weir config set --topic NAME retention.ms=1000`; --unset reverts a setting",
    ),
    (
        &["--create", "--list", "--describe", "--alter", "--delete"],
        "actions are subcommands, as in `weir topic create NAME` and `weir group list`",
    ),
    (
        &["--from-beginning"],
        "`weir consume` starts at the beginning unless --offset is given",
    ),
    (&["--max-messages"], "use --count N"),
    (
        &["--partition"],
        "`weir consume` selects partitions with TOPIC:0,2, and `weir produce` with --partition",
    ),
    (
        &[
            "--property",
            "--command-property",
            "--reader-property",
            "--formatter-property",
            "--producer-property",
            "--consumer-property",
        ],
        "keys, headers and formats have their own options: see --help",
    ),
    (&["--broker-list", "--zookeeper"], "use --bootstrap-server HOST:PORT"),
];

/// Replaces clap's tip for an unknown option. Following that tip, to pass the option as a value, would create a topic
/// named `--topic`.
pub(super) fn with_kafka_hint(mut error: clap::Error) -> clap::Error {
    if error.kind() != ErrorKind::UnknownArgument {
        return error;
    }
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let name = option.split('=').next().unwrap_or_default();
    let known = KAFKA_OPTION_HINTS.iter().find(|(options, _)| options.contains(&name));
    let tip = known.map(|(_, tip)| *tip);
    let is_value_tip = |value: &ContextValue| value.to_string().contains("as a value");
    if tip.is_some() || error.get(ContextKind::Suggested).is_some_and(is_value_tip) {
        error.remove(ContextKind::Suggested);
    }
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.to_owned().into()]),
        );
    }
    error
}
