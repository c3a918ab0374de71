//! Hints that follow a client error.

use client::{ClientError, ErrorCode};

/// The advice after a TLS or authentication failure.
pub const SECURITY_ADVICE: &str = "security.protocol, ssl.* and sasl.* are read from the file of --command-config, as Kafka's tools have it: see docs/security/tls.md";

/// What the user can do about the error, if that is known.
pub fn advice(problem: &ClientError) -> Option<String> {
    if let ClientError::Connect { told_by, is_wrong, .. } = problem {
        return Some(match is_wrong {
            true => format!(
                "the broker at {told_by} advertises that address to its clients: set one there that can be reached from \
                 here, as advertised.listeners=PLAINTEXT://{told_by} (`weir serve --advertise {told_by}`); where other \
                 clients use that address, add a listener for those from here"
            ),
            false => format!(
                "the broker at {told_by} says that it listens there: look whether it runs, and whether its \
                 advertised.listeners can be reached from here"
            ),
        });
    }
    let text = match problem {
        ClientError::OutOfService { trouble, .. } => return Some(trouble.step()),
        ClientError::NoBroker { reason, .. } if reason.contains("TLS") => SECURITY_ADVICE,
        ClientError::Login { .. } => SECURITY_ADVICE,
        ClientError::NoBroker { .. } => {
            "start a broker there (`weir serve`), or name another address with --bootstrap-server HOST:PORT or WEIR_BOOTSTRAP"
        }
        ClientError::Lost { .. } => "look whether a change was made, and run the command again",
        ClientError::WantsLogin { .. } => {
            "that is what a listener does which wants a login (SASL): give --command-config a file with security.protocol \
             (SASL_SSL or SASL_PLAINTEXT), sasl.mechanism, sasl.username and sasl.password"
        }
        ClientError::TimedOut { .. } => "look whether the broker is overloaded, or wait longer with --timeout",
        ClientError::Unsupported { .. } => "a broker of another release may serve it",
        ClientError::NoLeader { .. } => "see which brokers are missing with `weir cluster health`",
        ClientError::UnknownBroker { .. } => "see the brokers and their ids with `weir cluster`",
        ClientError::Unreadable { .. } => {
            "see with `weir cluster health` whether the broker knows of damage; `weir log verify DATA_DIR` reads everything \
             through once the broker is stopped"
        }
        ClientError::Protocol { .. } | ClientError::Connect { .. } => return None,
        ClientError::Refused { subject, code, message } => return of_refusal(subject, *code, message.as_deref()),
    };
    Some(text.to_owned())
}

fn of_refusal(subject: &str, code: ErrorCode, message: Option<&str>) -> Option<String> {
    let (topic, group) = (topic_of(subject), subject.strip_prefix("group ").unwrap_or("GROUP"));
    let text = match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "it is not there, or was deleted meanwhile: see `weir topic list`",
        ErrorCode::TOPIC_ALREADY_EXISTS => "take another name, or add --if-not-exists",
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID => {
            return Some(format!(
                "stop the group's members first: `weir group describe {group}` names them; static ones leave when their \
                 session ends"
            ));
        }
        ErrorCode::GROUP_ID_NOT_FOUND => "list the groups with `weir group list`",
        ErrorCode::OFFSET_OUT_OF_RANGE => {
            return Some(format!(
                "see which offsets are there with `weir topic describe {topic}`, or read from the beginning"
            ));
        }
        ErrorCode(10) => {
            return Some(format!(
                "raise the topic's limit with `weir topic alter {topic} --set max.message.bytes=N`, or send smaller batches \
                 with --batch-bytes"
            ));
        }
        ErrorCode(17) if message.is_some_and(|it| it.contains("collide")) => {
            "take a name that differs from that topic's in more than '.' and '_': metrics cannot tell the two apart"
        }
        ErrorCode(17) => "a name has letters, digits, '.', '_' and '-', at most 249 of them, and is not . or ..",
        ErrorCode(37) => "a topic's partitions can only become more",
        ErrorCode(38) => "the replication factor can be as high as there are brokers: see `weir cluster`",
        ErrorCode(19 | 20) => {
            return Some(format!(
                "see which replicas are in sync with `weir topic describe {topic}`"
            ));
        }
        ErrorCode(29..=31 | 53 | 65) => {
            "this client is not allowed to: ask who runs the cluster, to whom `weir acl check` and the audit log say why"
        }
        ErrorCode(54) => {
            "start the brokers with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        }
        ErrorCode::NOT_CONTROLLER => {
            "this broker reaches no controller, and nothing was changed: see `weir cluster health`, or try another broker"
        }
        ErrorCode::KAFKA_STORAGE_ERROR => {
            "its broker cannot read or write it: see `weir cluster health`, and the broker's log"
        }
        _ => return None,
    };
    Some(text.to_owned())
}

/// The topic that an error is about, for a command that is to be pasted.
fn topic_of(subject: &str) -> &str {
    let partition = subject
        .rsplit_once('-')
        .filter(|(_, index)| index.parse::<i32>().is_ok());
    let topic = subject.strip_prefix("topic ").or(partition.map(|(topic, _)| topic));
    topic.filter(|topic| !topic.contains(' ')).unwrap_or("TOPIC")
}

#[cfg(test)]
mod tests {
    use super::topic_of;

    #[test]
    fn commands_name_the_topic_that_an_error_is_about() {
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
