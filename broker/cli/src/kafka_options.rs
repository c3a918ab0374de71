//! Options of Apache Kafka's tools, which people type from habit: what to write here.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Options of Kafka's tools, and what stands for them.
const HABITS: [(&[&str], &str); 11] = [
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

/// An error of the command line with a tip that helps: clap's own, to pass an unknown option as a value, would make a topic called
/// `--topic`.
pub(super) fn with_habits(mut error: clap::Error) -> clap::Error {
    if error.kind() != ErrorKind::UnknownArgument {
        return error;
    }
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let name = option.split('=').next().unwrap_or_default();
    let known = HABITS.iter().find(|(options, _)| options.contains(&name));
    let tip = known.map(|(_, tip)| *tip);
    let is_of_values = |value: &ContextValue| value.to_string().contains("as a value");
    if tip.is_some() || error.get(ContextKind::Suggested).is_some_and(is_of_values) {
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
