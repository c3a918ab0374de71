//! Hints that follow a client error.

use client::{ClientError, ErrorCode};

/// The advice after a TLS or authentication failure.
pub const SECURITY_ADVICE: &str = "set security.protocol, ssl.* and sasl.* in a Kafka client properties file and pass it with \
    --command-config; see docs/security/tls.md";

/// What the user can do about the error, if that is known.
pub fn advice(problem: &ClientError) -> Option<String> {
    if let ClientError::Connect { told_by, is_wrong, .. } = problem {
        return Some(match is_wrong {
            true => format!(
                "the broker at {told_by} advertises that address: set one that is reachable from here, such as \
                 advertised.listeners=PLAINTEXT://{told_by} (`weir serve --advertise {told_by}`); if other clients need the \
                 current address, add a second listener"
            ),
            false => format!(
                "the broker at {told_by} advertises that address: check that the broker there is running and that its \
                 advertised.listeners is reachable from here"
            ),
        });
    }
    let text = match problem {
        ClientError::OutOfService { trouble, .. } => return Some(trouble.step()),
        ClientError::NoBroker { reason, .. } if reason.contains("TLS") => SECURITY_ADVICE,
        ClientError::Login { .. } => SECURITY_ADVICE,
        ClientError::NoBroker { .. } => {
            "start a broker there (`weir serve`), or set another address with --bootstrap-server HOST:PORT or WEIR_BOOTSTRAP"
        }
        ClientError::Lost { .. } => "check whether the change was applied, then retry",
        ClientError::AuthenticationRequired { .. } => {
            "the listener probably requires SASL authentication: pass --command-config a file with security.protocol (SASL_SSL or \
             SASL_PLAINTEXT), sasl.mechanism, sasl.username and sasl.password"
        }
        ClientError::TimedOut { .. } => "check whether the broker is overloaded, or raise --timeout",
        ClientError::Unsupported { .. } => "a different broker version may support it",
        ClientError::NoLeader { .. } => "run `weir cluster health` to see which brokers are down",
        ClientError::UnknownBroker { .. } => "list the brokers and their ids with `weir cluster`",
        ClientError::Unreadable { .. } => {
            "run `weir cluster health` to check for known corruption; with the broker stopped, `weir log verify DATA_DIR` checks all data"
        }
        ClientError::Protocol { .. } | ClientError::Connect { .. } => return None,
        ClientError::Refused { subject, code, message } => return advice_for_code(subject, *code, message.as_deref()),
    };
    Some(text.to_owned())
}

fn advice_for_code(subject: &str, code: ErrorCode, message: Option<&str>) -> Option<String> {
    let (topic, group) = (topic_of(subject), subject.strip_prefix("group ").unwrap_or("GROUP"));
    let text = match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            "the topic or partition does not exist, or was just deleted; see `weir topic list`"
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => "choose another name, or add --if-not-exists",
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID => {
            return Some(format!(
                "stop the group's members first (`weir group describe {group}` lists them); static members leave when their session times out"
            ));
        }
        ErrorCode::GROUP_ID_NOT_FOUND => "list the groups with `weir group list`",
        ErrorCode::OFFSET_OUT_OF_RANGE => {
            return Some(format!(
                "see the available offsets with `weir topic describe {topic}`, or read from the beginning"
            ));
        }
        ErrorCode(10) => {
            return Some(format!(
                "raise the topic's limit with `weir topic alter {topic} --set max.message.bytes=N`, or send smaller batches \
                 with --batch-bytes"
            ));
        }
        ErrorCode(17) if message.is_some_and(|it| it.contains("collide")) => {
            "choose a name that differs from that topic's in more than '.' and '_', which metric names do not distinguish"
        }
        ErrorCode(17) if message.is_some_and(|it| it.contains("only in case")) => "choose another name",
        ErrorCode(17) => "a topic name has at most 249 letters, digits, '.', '_' and '-', and cannot be . or ..",
        ErrorCode(37) if message.is_some_and(|it| it.contains("kv.enable")) => {
            "to repartition a table, copy its rows into a new one with `weir kv export` and `weir kv import --partitions N`"
        }
        ErrorCode(37) if message.is_none() => {
            "the partition count of a topic must be at least 1 and can only be increased"
        }
        ErrorCode(38) => "the replication factor cannot exceed the number of brokers; see `weir cluster`",
        ErrorCode(19 | 20) => {
            return Some(format!(
                "see which replicas are in sync with `weir topic describe {topic}`"
            ));
        }
        ErrorCode(29..=31 | 53 | 65) => {
            "permission denied: an administrator can find the reason with `weir acl check` or in the audit log"
        }
        ErrorCode(54) => {
            "start the brokers with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        }
        ErrorCode::NOT_CONTROLLER => {
            "this broker cannot reach a controller, so nothing was changed; run `weir cluster health`, or try another broker"
        }
        ErrorCode::KAFKA_STORAGE_ERROR => {
            "the broker cannot read or write the partition's log, or its remote store; see `weir cluster health` and the broker's log"
        }
        _ => return None,
    };
    Some(text.to_owned())
}

/// Extracts the topic name from an error's subject, for use in a suggested command.
fn topic_of(subject: &str) -> &str {
    let partition = subject
        .rsplit_once('-')
        .filter(|(_, index)| index.parse::<i32>().is_ok());
    let topic = subject.strip_prefix("topic ").or(partition.map(|(topic, _)| topic));
    topic.filter(|topic| !topic.contains(' ')).unwrap_or("TOPIC")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_export_and_import_to_repartition_a_table() {
        let advice = |message| advice_for_code("topic t", ErrorCode(37), message);
        assert!(
            advice(Some("'t' is a table (kv.enable=true)"))
                .unwrap()
                .contains("weir kv import --partitions")
        );
        assert!(advice(None).unwrap().contains("can only be increased"));
        assert_eq!(advice(Some("another reason")), None);
    }

    #[test]
    fn extracts_topic_from_error_subject() {
        for (subject, topic) in [
            ("topic my-topic", "my-topic"),
            ("my-topic-3", "my-topic"),
            ("the offset of group g for t-0", "TOPIC"),
            ("all brokers", "TOPIC"),
        ] {
            assert_eq!(topic_of(subject), topic);
        }
    }
}
