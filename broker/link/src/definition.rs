//! Parses and validates a link's definition, which is stored as a config resource in the metadata. No I/O.

use std::time::Duration;

use client::Options;
use node::metadata::image::{Image, Overrides, ResourceType};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use security::Properties;
use security::client::Settings;
use weir_settings::HostPort;

use crate::patterns::Patterns;
use crate::topic_settings;

/// Prefixes of other vendors' internal topics. `__` alone is too broad, because applications such as Debezium use it.
const INTERNAL_PREFIXES: [&str; 5] = [
    "__cluster_metadata",
    "__remote_log_metadata",
    "__amazon_msk_",
    "__confluent",
    "__redpanda",
];
/// The source cluster's bootstrap servers.
pub const BOOTSTRAP: &str = "bootstrap.servers";
/// Name patterns of the topics to mirror.
pub const TOPICS: &str = "topics";
/// Name patterns of the groups whose offsets are mirrored.
pub const GROUPS: &str = "groups";
/// Whether ACLs are mirrored.
pub const ACLS: &str = "acls";
/// The maximum fetch rate per broker, in bytes per second.
pub const MAX_RATE: &str = "max.rate";
/// Whether existing local topics are converted into mirrors.
pub const TAKE_OVER: &str = "take.over";
/// Whether the link is promoted: mirroring stops and its topics become writable.
pub const PROMOTED: &str = "promoted";
/// Prefix of the settings that track the ACLs created by the link.
pub const COPIED_RULE: &str = "copied.acl.";

const TOKEN_ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
/// The broker setting that keeps a link from logging in with any keytab on the host, such as the broker's own.
const KERBEROS_FILES: &str = "weir.link.kerberos.files";
/// Limited because each link has two threads on every node.
const MAX_LINKS: usize = 64;
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);

/// A link's validated settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    pub(crate) name: String,
    pub(crate) bootstrap: Vec<HostPort>,
    pub(crate) topics: Patterns,
    pub(crate) groups: Patterns,
    pub(crate) mirrors_acls: bool,
    pub(crate) max_rate: Option<u64>,
    pub(crate) takes_over: bool,
    pub(crate) is_promoted: bool,
    security: Properties,
}

impl Definition {
    /// Parses and validates a link's settings.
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
            mirrors_acls: flag(ACLS, true)?,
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

    /// Whether the link's patterns select this topic. Internal topics are never mirrored.
    pub(crate) fn selects_topic(&self, name: &str) -> bool {
        let is_internal = is_internal_topic(name) || INTERNAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        !is_internal && self.topics.matches(name)
    }

    /// Client options for the source. Rereads key and certificate files on each call.
    pub(crate) fn source_client_options(&self, broker: &weir_settings::Settings) -> Result<Options, String> {
        let security = Settings::new(&self.security).map_err(|problem| problem.to_string())?;
        if let Some(file) = security.sasl().and_then(|sasl| sasl.kerberos_file())
            && !broker.list(KERBEROS_FILES).iter().any(|allowed| allowed == file)
        {
            return Err(format!(
                "a link that uses Kerberos must name a keyTab or ticketCache that {KERBEROS_FILES} lists on every node"
            ));
        }
        Ok(Options {
            bootstrap: self.bootstrap.clone(),
            timeout: SOURCE_TIMEOUT,
            client_id: format!("weir-link-{}", self.name),
            security,
            on_delay: None,
        })
    }
}

/// Whether a client property configures TLS or authentication.
pub fn is_of_security(name: &str) -> bool {
    name == "security.protocol" || ["ssl.", "sasl.", "https.ca."].iter().any(|it| name.starts_with(it))
}

/// Whether a setting's value must be hidden. Unknown names are hidden too, as they may be a misspelled password
/// setting.
pub fn is_secret(name: &str) -> bool {
    let shown = [BOOTSTRAP, TOPICS, GROUPS, ACLS, MAX_RATE, TAKE_OVER, PROMOTED];
    !shown.contains(&name) && !["security.protocol", "sasl.mechanism"].contains(&name)
}

/// Refuses to send stored credentials to another host, or under other security settings, unless the request repeats them. Its sender
/// may be allowed to alter the link without knowing them. `given` names the settings in the request.
pub fn check_credentials(current: &Overrides, settings: &Overrides, given: &[&str]) -> Result<(), String> {
    let redirects =
        |name: &&str| (*name == BOOTSTRAP || is_of_security(name)) && settings.get(*name) != current.get(*name);
    let is_credential = |name: &str| {
        ["password", "secret", "jaas.config", ".key"]
            .iter()
            .any(|it| name.ends_with(it))
    };
    let mut stored = settings
        .keys()
        .filter(|name| is_of_security(name) && is_credential(name));
    match (
        given.iter().copied().find(redirects),
        stored.find(|name| !given.contains(&name.as_str())),
    ) {
        (Some(changed), Some(kept)) => Err(format!(
            "changing {changed} could reveal the stored {kept} to another host: set that again in the same request \
             (`weir link alter --source-config`)"
        )),
        _ => Ok(()),
    }
}

/// Validates a change of topic settings: `weir.link` may only be set to an existing link.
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

/// Whether a topic setting is managed by a link (`weir.link*`).
pub fn is_mark(name: &str) -> bool {
    name.starts_with(topic_settings::LINK)
}

/// Validates a change of a link's settings. Empty settings delete the link.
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
