//! What a link is, as the settings of its resource in the metadata. Pure.

use std::time::Duration;

use client::Options;
use node::config::HostPort;
use node::metadata::image::{Image, Overrides, ResourceType};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use security::Properties;
use security::client::Settings;

use crate::patterns::Patterns;
use crate::topic_settings;

/// Prefixes of the topics that other brokers keep for themselves. Applications such as Debezium also use `__`.
const SOURCE_TOPICS: [&str; 5] = [
    "__cluster_metadata",
    "__remote_log_metadata",
    "__amazon_msk_",
    "__confluent",
    "__redpanda",
];
/// Brokers of the source.
pub const BOOTSTRAP: &str = "bootstrap.servers";
/// Patterns of topics.
pub const TOPICS: &str = "topics";
/// Patterns of groups.
pub const GROUPS: &str = "groups";
/// Whether access rules are followed.
pub const ACLS: &str = "acls";
/// Bytes a second that each broker fetches at most.
pub const MAX_RATE: &str = "max.rate";
/// Whether topics that are here already become copies.
pub const TAKE_OVER: &str = "take.over";
/// Whether it has ended, and its topics take writes.
pub const PROMOTED: &str = "promoted";
/// Before each access rule that the link has made.
pub const COPIED_RULE: &str = "copied.acl.";

/// Where a login gets its token.
const TOKEN_ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
/// Links of one cluster, at most: each has two threads on each node.
const MAX_LINKS: usize = 64;
/// How long a question to the source may take.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    pub(crate) name: String,
    pub(crate) bootstrap: Vec<HostPort>,
    pub(crate) topics: Patterns,
    pub(crate) groups: Patterns,
    pub(crate) has_rules: bool,
    pub(crate) max_rate: Option<u64>,
    pub(crate) takes_over: bool,
    pub(crate) is_promoted: bool,
    security: Properties,
}

impl Definition {
    /// The link with these settings, or what is wrong with them.
    pub fn new(name: &str, settings: &Overrides) -> Result<Self, String> {
        let is_known = |name: &str| {
            [BOOTSTRAP, TOPICS, GROUPS, ACLS, MAX_RATE, TAKE_OVER, PROMOTED].contains(&name)
                || name.starts_with(COPIED_RULE)
                || is_of_security(name)
        };
        if let Some(unknown) = settings.keys().find(|name| !is_known(name)) {
            return Err(format!("unknown link setting {unknown}"));
        }
        let text = |name: &str| settings.get(name).map_or("", |value| value.trim());
        if text(TOKEN_ENDPOINT).to_ascii_lowercase().starts_with("file:") {
            return Err(format!(
                "{TOKEN_ENDPOINT} must not be a file, because a broker would send its contents to the source: use a token provider's URL"
            ));
        }
        let flag = |name: &str, default: bool| match text(name) {
            "" => Ok(default),
            value => value.parse().map_err(|_| format!("{name} must be true or false")),
        };
        let address = |text: &str| {
            let address = text.trim().parse::<HostPort>().ok().filter(|it| !it.host.is_empty());
            address.ok_or_else(|| format!("{BOOTSTRAP} must list brokers as HOST:PORT, but contains {text:?}"))
        };
        let rate = |text: &str| text.parse().ok().filter(|rate| *rate > 0);
        let definition = Definition {
            name: name.to_owned(),
            bootstrap: text(BOOTSTRAP).split(',').map(address).collect::<Result<_, _>>()?,
            topics: Patterns::new(text(TOPICS)),
            groups: Patterns::new(text(GROUPS)),
            has_rules: flag(ACLS, true)?,
            max_rate: match text(MAX_RATE) {
                "" => None,
                text => Some(rate(text).ok_or(format!("{MAX_RATE} must be a positive number of bytes"))?),
            },
            takes_over: flag(TAKE_OVER, false)?,
            is_promoted: flag(PROMOTED, false)?,
            security: settings.iter().filter(|(name, _)| is_of_security(name)).collect(),
        };
        match definition.topics.is_empty() {
            true => Err(format!(
                "{TOPICS} selects no topic: list names, or patterns such as orders.*"
            )),
            false => Ok(definition),
        }
    }

    /// Whether it is about a topic of this name. A cluster's own topics are never copied.
    pub(crate) fn has_topic(&self, name: &str) -> bool {
        let is_of_source = is_internal_topic(name) || SOURCE_TOPICS.iter().any(|prefix| name.starts_with(prefix));
        !is_of_source && self.topics.has(name)
    }

    /// How the source is reached. It reads the files of keys and certificates, as they are now.
    pub(crate) fn options(&self) -> Result<Options, String> {
        Ok(Options {
            bootstrap: self.bootstrap.clone(),
            timeout: TIMEOUT,
            client_id: format!("weir-link-{}", self.name),
            security: Settings::new(&self.security).map_err(|problem| problem.to_string())?,
            on_delay: None,
        })
    }
}

/// Whether a client's property says how to get in.
pub fn is_of_security(name: &str) -> bool {
    name == "security.protocol" || ["ssl.", "sasl.", "https.ca."].iter().any(|it| name.starts_with(it))
}

/// Whether a setting's value is never shown. One that is not known may be a slip for a password.
pub fn is_secret(name: &str) -> bool {
    let shown = [BOOTSTRAP, TOPICS, GROUPS, ACLS, MAX_RATE, TAKE_OVER, PROMOTED];
    !shown.contains(&name) && !["security.protocol", "sasl.mechanism"].contains(&name)
}

/// Whether a topic may have these settings in the place of those that it has: it is given to no link that there is not.
pub fn check_marks(image: &Image, settings: &Overrides, current: &Overrides) -> Result<(), String> {
    match settings
        .get(topic_settings::LINK)
        .filter(|link| current.get(topic_settings::LINK) != Some(*link))
    {
        Some(link) if image.overrides(ResourceType::Link, link).is_empty() => Err(format!(
            "link {link} does not exist: {} is set by `weir link create`",
            topic_settings::LINK
        )),
        _ => Ok(()),
    }
}

/// Whether a setting of a topic is one that its link makes.
pub fn is_mark(name: &str) -> bool {
    name.starts_with(topic_settings::LINK)
}

/// Whether a link may have these settings in the place of those that it has. Without any it is gone.
pub fn check_change(image: &Image, name: &str, settings: &Overrides) -> Result<(), String> {
    let current = image.overrides(ResourceType::Link, name);
    if settings.is_empty() {
        return match topic_settings::topics_of(image, name)
            .next()
            .filter(|_| !current.is_empty())
        {
            Some((topic, _)) => Err(format!(
                "the link still mirrors topics, such as {topic}: promote it first with `weir link promote {name}`"
            )),
            None => Ok(()),
        };
    }
    if validate_topic_name(name).is_err() {
        return Err("a link name must have 1 to 249 letters, digits, dots, dashes and underscores".to_owned());
    }
    if current.is_empty() && image.resource_count(ResourceType::Link) >= MAX_LINKS {
        return Err(format!("a cluster can have at most {MAX_LINKS} links: delete one"));
    }
    let was_promoted = Definition::new(name, current).is_ok_and(|link| link.is_promoted);
    match Definition::new(name, settings)?.is_promoted {
        false if was_promoted => Err("a promotion cannot be undone: create a new link".to_owned()),
        _ => Ok(()),
    }
}
