//! Environment variables as Apache Kafka's container image reads them: `KAFKA_NUM_PARTITIONS` is `num.partitions`.
//!
//! Invariant: unrelated `KAFKA_` variables are ignored. These come from Kubernetes (for a service named kafka), or
//! configure Kafka's start scripts and the images' entry points, which [`super::vendor`] handles.

use super::properties;
use super::settings::{Assignment, Origin};
use super::vendor::is_entry_point_variable;

const PREFIX: &str = "KAFKA_";
/// Bitnami's image prefixes properties with `KAFKA_CFG_`.
const BITNAMI: &str = "CFG_";
/// Variables that Kafka's start scripts use for the JVM and its logging.
const SCRIPT_PREFIXES: [&str; 4] = ["JMX_", "LOG4J_", "TOOLS_LOG4J_", "VERSION"];

/// Converts `KAFKA_*` variables to property assignments.
pub fn assignments(variables: impl IntoIterator<Item = (String, String)>) -> Vec<Assignment> {
    let mut variables: Vec<_> = variables
        .into_iter()
        .filter_map(|(variable, value)| variable_to_assignment(variable, value))
        .collect();
    // `KAFKA_X` takes precedence over Bitnami's `KAFKA_CFG_X`.
    variables.sort_by_key(|(is_bitnami, assignment)| (!is_bitnami, assignment.origin.clone()));
    let mut assignments: Vec<Assignment> = variables.into_iter().map(|(_, assignment)| assignment).collect();
    assignments.extend(derive_listeners(&assignments));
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

/// Converts one variable. The flag says whether it uses Bitnami's prefix.
fn variable_to_assignment(variable: String, value: String) -> Option<(bool, Assignment)> {
    let rest = variable.strip_prefix(PREFIX)?;
    if is_script_variable(rest) || is_entry_point_variable(&variable) || is_kubernetes_variable(rest, &value) {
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
    let name = if is_bitnami {
        restore_sasl_underscores(name)
    } else {
        name
    };
    let value = unescape(&name, &value);
    // Docker Compose passes an empty value if an interpolated variable is unset.
    let is_unset = |property: &properties::Property| value.trim().is_empty() && property.parse("").is_err();
    if name.is_empty() || properties::broker_property(&name).is_some_and(is_unset) {
        return None;
    }
    let origin = Origin::Environment(variable);
    Some((is_bitnami, Assignment { name, value, origin }))
}

/// Bitnami's variable names cannot express `_`, so its image restores it in the listener names `SASL_SSL` and
/// `SASL_PLAINTEXT`.
fn restore_sasl_underscores(name: String) -> String {
    let restored = name
        .replacen("listener.name.sasl.ssl.", "listener.name.sasl_ssl.", 1)
        .replacen("listener.name.sasl.plaintext.", "listener.name.sasl_plaintext.", 1);
    match properties::find_broker_name(&restored) {
        Some(_) => restored,
        None => name,
    }
}

/// Kafka's images write each value into a properties file, so Compose files use that format's escapes. Only unambiguous
/// escapes are resolved: line continuations, `\n` in PEM, and `\ ` in JAAS (a continuation folded by YAML).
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

fn is_script_variable(rest: &str) -> bool {
    rest.ends_with("OPTS") || SCRIPT_PREFIXES.iter().any(|start| rest.starts_with(start))
}

/// Matches `KAFKA_SERVICE_HOST`, `KAFKA_PORT=tcp://…`, `KAFKA_PORT_9092_TCP_ADDR` and so on. For a service named
/// `kafka-x` they start with `KAFKA_X_`.
fn is_kubernetes_variable(rest: &str, value: &str) -> bool {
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

/// If only `advertised.listeners` is set, derives `listeners` with the same ports on all interfaces.
fn derive_listeners(assignments: &[Assignment]) -> Option<Assignment> {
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
    // Derive nothing from a malformed value, so that the error names `advertised.listeners`.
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
