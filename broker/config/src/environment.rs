//! Environment variables as Apache Kafka's container image reads them: `KAFKA_NUM_PARTITIONS` is `num.partitions`.
//!
//! Invariant: what others put under `KAFKA_` is passed over: Kubernetes, where a service is called kafka, and the options of
//! Kafka's own start scripts and of the images' entry points, which [`super::vendor`] reads.

use super::properties;
use super::settings::{Assignment, Origin};
use super::vendor::is_of_entry_point;

const PREFIX: &str = "KAFKA_";
/// Bitnami's image has the properties below this.
const BITNAMI: &str = "CFG_";
/// What Kafka's start scripts take for the JVM and its logging.
const OF_SCRIPTS: [&str; 4] = ["JMX_", "LOG4J_", "TOOLS_LOG4J_", "VERSION"];

/// The properties that variables set.
pub fn assignments(variables: impl IntoIterator<Item = (String, String)>) -> Vec<Assignment> {
    let mut variables: Vec<_> = variables
        .into_iter()
        .filter_map(|(variable, value)| assignment(variable, value))
        .collect();
    // Of two variables for one property, Kafka's own holds.
    variables.sort_by_key(|(is_bitnami, assignment)| (!is_bitnami, assignment.origin.clone()));
    let mut assignments: Vec<Assignment> = variables.into_iter().map(|(_, assignment)| assignment).collect();
    assignments.extend(listeners(&assignments));
    assignments
}

/// The variable that sets a property.
pub fn variable(property: &str) -> String {
    let part = |c: char| match c {
        '.' => "_".to_owned(),
        '_' => "__".to_owned(),
        '-' => "___".to_owned(),
        c => c.to_uppercase().to_string(),
    };
    format!("{PREFIX}{}", property.chars().map(part).collect::<String>())
}

/// An assignment, and whether its name is as Bitnami's image has it.
fn assignment(variable: String, value: String) -> Option<(bool, Assignment)> {
    let rest = variable.strip_prefix(PREFIX)?;
    if is_of_scripts(rest) || is_of_entry_point(&variable) || is_of_kubernetes(rest, &value) {
        return None;
    }
    let (is_bitnami, rest) = match rest.strip_prefix(BITNAMI) {
        Some(rest) => (true, rest),
        None => (false, rest),
    };
    let name = rest
        .to_lowercase()
        .replace('_', ".")
        .replace("...", "-")
        .replace("..", "_");
    let name = if is_bitnami { with_sasl_listener(name) } else { name };
    let value = unescape(&name, &value);
    // A compose file passes an empty value where its own variable is not set.
    let is_unset = |property: &properties::Property| value.trim().is_empty() && property.parse("").is_err();
    if name.is_empty() || properties::broker_property(&name).is_some_and(is_unset) {
        return None;
    }
    let origin = Origin::Environment(variable);
    Some((is_bitnami, Assignment { name, value, origin }))
}

/// Bitnami's image has no way to write `_`, and restores it in the names of the listeners `SASL_SSL` and `SASL_PLAINTEXT`.
fn with_sasl_listener(name: String) -> String {
    let restored = name
        .replacen("listener.name.sasl.ssl.", "listener.name.sasl_ssl.", 1)
        .replacen("listener.name.sasl.plaintext.", "listener.name.sasl_plaintext.", 1);
    match properties::find_broker_name(&restored) {
        Some(_) => restored,
        None => name,
    }
}

/// Whether a `_` was restored in the name of a listener. Release 7690576f ignored such variables, so they are vendor settings.
pub fn is_respelled(assignment: &Assignment) -> bool {
    matches!(&assignment.origin, Origin::Environment(name) if name.starts_with("KAFKA_CFG_LISTENER_NAME_SASL_")
        && !name.starts_with("KAFKA_CFG_LISTENER_NAME_SASL__")
        && assignment.name.starts_with("listener.name.sasl_"))
}

/// The images write each value into a properties file, so compose files use its escapes. Those are resolved that can mean nothing
/// else: a continued line, `\n` in PEM, and `\ ` in JAAS, which is a continued line that YAML has folded.
fn unescape(name: &str, value: &str) -> String {
    const PEM: [&str; 3] = [
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.truststore.certificates",
    ];
    let (is_pem, is_jaas) = (
        PEM.iter().any(|it| name.ends_with(it)),
        name.ends_with("sasl.jaas.config"),
    );
    let (mut text, mut chars) = (String::new(), value.chars().peekable());
    while let Some(c) = chars.next() {
        if c != '\\' {
            text.push(c);
            continue;
        }
        match chars.next() {
            Some('\r' | '\n') => while chars.next_if(char::is_ascii_whitespace).is_some() {},
            Some('n') if is_pem => text.push('\n'),
            Some(' ') if is_jaas => text.push(' '),
            next => text.extend([c].into_iter().chain(next)),
        }
    }
    text
}

fn is_of_scripts(rest: &str) -> bool {
    rest.ends_with("OPTS") || OF_SCRIPTS.iter().any(|start| rest.starts_with(start))
}

/// `KAFKA_SERVICE_HOST`, `KAFKA_PORT=tcp://…`, `KAFKA_PORT_9092_TCP_ADDR` and the like; of a service `kafka-x` they
/// begin with `KAFKA_X_`.
fn is_of_kubernetes(rest: &str, value: &str) -> bool {
    const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];
    let is_port = |after: &str| {
        let mut parts = after.split('_');
        let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        parts.next().is_some_and(is_number) && parts.next().is_some_and(|part| PROTOCOLS.contains(&part))
    };
    let is_link = || {
        let scheme = value.split_once("://").map(|(scheme, _)| scheme.to_ascii_uppercase());
        rest.ends_with("PORT") && scheme.is_some_and(|scheme| PROTOCOLS.contains(&scheme.as_str()))
    };
    rest.ends_with("SERVICE_HOST")
        || rest.ends_with("SERVICE_PORT")
        || rest.contains("SERVICE_PORT_")
        || rest.split("PORT_").skip(1).any(is_port)
        || is_link()
}

/// Where only the advertised listeners are set, the broker listens on their ports, on every address.
fn listeners(assignments: &[Assignment]) -> Option<Assignment> {
    let find = |name: &str| assignments.iter().rfind(|assignment| assignment.name == name);
    let advertised = find("advertised.listeners").filter(|_| find("listeners").is_none())?;
    let everywhere = |listener: &str| {
        let (name, address) = listener.split_once("://")?;
        let (_, port) = address.rsplit_once(':')?;
        let _: u16 = port.trim().parse().ok()?;
        let is_name = |name: &str| {
            name.bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
        };
        Some(format!("{}://:{port}", Some(name.trim()).filter(|name| is_name(name))?))
    };
    // What is no list of listeners is told as what it is, the advertised ones.
    let value = advertised
        .value
        .split(',')
        .map(everywhere)
        .collect::<Option<Vec<_>>>()?
        .join(",");
    Some(Assignment {
        name: "listeners".to_owned(),
        value,
        origin: advertised.origin.clone(),
    })
}

#[cfg(test)]
mod tests;
