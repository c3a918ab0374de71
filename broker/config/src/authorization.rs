//! The settings for the authorizer, super users and the audit log.

use std::path::PathBuf;

use security::Principal;
use security::acl::Policy;

use super::error::conflict;
use super::{ConfigError, Settings};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};

pub(super) const AUTHORIZER: &str = "authorizer.class.name";
pub(super) const NO_AUTHORIZER: &str = "no authorizer is configured, so all clients have full access";
/// Kafka's KRaft authorizer and its ZooKeeper-era authorizer, which evaluate ACLs the same way.
pub(super) const AUTHORIZER_CLASSES: [&str; 2] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
];
const SUPER_USERS: &str = "super.users";
const ALLOW_IF_NO_ACL: &str = "allow.everyone.if.no.acl.found";
const AUDIT_TO: &str = "weir.audit.to";

/// ACL and audit log settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessConfig {
    /// `None` if `authorizer.class.name` is not set. The super users include `weir.admin.user`.
    pub policy: Option<Policy>,
    /// `weir.max.acls`.
    pub max_rules: usize,
    /// `weir.audit.to`; `None` disables the audit log.
    pub audit_to: Option<AuditTarget>,
    /// `weir.audit.lines.per.second`.
    pub audit_lines_per_second: u64,
}

/// The destination of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditTarget {
    /// The broker's log.
    Log,
    /// A file, which is appended to.
    File(PathBuf),
    /// A topic, with one record per line.
    Topic(String),
}

impl AccessConfig {
    pub(super) fn new(settings: &Settings) -> Result<Self, ConfigError> {
        let policy = policy(settings)?;
        let audit_to = match non_blank_setting(settings, AUDIT_TO) {
            Some(text) => parse_audit_target(&text).map_err(|problem| conflict(settings, AUDIT_TO, problem))?,
            None => policy.as_ref().map(|_| AuditTarget::Log),
        };
        Ok(AccessConfig {
            policy,
            max_rules: settings.count("weir.max.acls"),
            audit_to,
            audit_lines_per_second: settings.count("weir.audit.lines.per.second") as u64,
        })
    }
}

/// Warns about authorizer settings that are set without an authorizer.
pub(super) fn warnings(settings: &Settings) -> Vec<String> {
    let has_no_effect =
        |name: &&str| non_blank_setting(settings, name).is_some() && non_blank_setting(settings, AUTHORIZER).is_none();
    let warning = |name| format!("{}: {name} has no effect: {NO_AUTHORIZER}", settings.origin(name));
    [SUPER_USERS, ALLOW_IF_NO_ACL]
        .into_iter()
        .filter(has_no_effect)
        .map(warning)
        .collect()
}

fn policy(settings: &Settings) -> Result<Option<Policy>, ConfigError> {
    let Some(class) = non_blank_setting(settings, AUTHORIZER) else {
        return Ok(None);
    };
    if !AUTHORIZER_CLASSES.contains(&class.as_str()) {
        let problem = format!(
            "{AUTHORIZER} names a Java class, which Weir cannot load: use {}",
            AUTHORIZER_CLASSES[0]
        );
        return Err(conflict(settings, AUTHORIZER, problem));
    }
    let mut super_users = Policy::read_super_users(&non_blank_setting(settings, SUPER_USERS).unwrap_or_default())
        .map_err(|error| conflict(settings, SUPER_USERS, error.to_string()))?;
    super_users.extend(non_blank_setting(settings, "weir.admin.user").map(Principal::user));
    let is_open_without_rules = match non_blank_setting(settings, ALLOW_IF_NO_ACL)
        .map(|it| it.to_ascii_lowercase())
        .as_deref()
    {
        Some("true") => true,
        Some("false") | None => false,
        Some(_) => {
            return Err(conflict(
                settings,
                ALLOW_IF_NO_ACL,
                format!("{ALLOW_IF_NO_ACL} must be true or false"),
            ));
        }
    };
    Ok(Some(Policy {
        super_users,
        is_open_without_rules,
    }))
}

fn parse_audit_target(text: &str) -> Result<Option<AuditTarget>, String> {
    let is_topic = |name| validate_topic_name(name).is_ok() && !is_internal_topic(name);
    match text.split_once(':') {
        None if text == "none" => Ok(None),
        None if text == "log" => Ok(Some(AuditTarget::Log)),
        Some(("file", path)) if !path.is_empty() => Ok(Some(AuditTarget::File(path.into()))),
        Some(("topic", name)) if is_topic(name) => Ok(Some(AuditTarget::Topic(name.to_owned()))),
        _ => Err(format!(
            "invalid value {text:?} for {AUDIT_TO}: use log, file:PATH, topic:NAME or none"
        )),
    }
}

fn non_blank_setting(settings: &Settings, name: &str) -> Option<String> {
    Some(settings.text(name)?.trim().to_owned()).filter(|text| !text.is_empty())
}
