//! `weir quota …`.

mod entity;
mod report;

use clap::{Args, Subcommand};
use security::quota::Kind;

use super::cluster_args::ClientArgs;
use super::error::{ToolError, did_you_mean};
use entity::EntityArgs;
use report::QuotaList;

const BYTE_UNITS: [(&str, f64); 6] = [
    ("kB", 1e3),
    ("MB", 1e6),
    ("GB", 1e9),
    ("KiB", 1024.0),
    ("MiB", 1_048_576.0),
    ("GiB", 1_073_741_824.0),
];

/// Arguments of `weir quota`.
#[derive(Debug, Args)]
pub struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Debug, Subcommand)]
enum QuotaCommand {
    /// Set quotas for a user, a client id, a combination of both, or an IP address
    ///
    /// Quotas are per second and per broker: producer_byte_rate and consumer_byte_rate (bytes, also as 10MB or 10MiB),
    /// request_percentage (of one thread), controller_mutation_rate (partitions created or deleted) and, for an IP address,
    /// connection_creation_rate.
    Set {
        /// Quotas to set, such as producer_byte_rate=10MB
        #[arg(value_name = "QUOTA=VALUE", required = true, value_parser = parse_quota_assignment)]
        quotas: Vec<(Kind, f64)>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// List all quotas, or those of one entity
    List(CommonArgs),
    /// Remove quotas
    Remove {
        /// Quotas to remove [default: all of the entity's]
        #[arg(value_name = "QUOTA", value_parser = parse_quota_kind)]
        quotas: Vec<Kind>,
        #[command(flatten)]
        common: CommonArgs,
    },
}

#[derive(Debug, Args)]
struct CommonArgs {
    #[command(flatten)]
    entity: EntityArgs,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &QuotaArgs) -> Result<(), ToolError> {
    match &args.command {
        QuotaCommand::Set { quotas, common } => set(quotas, common).await,
        QuotaCommand::List(common) => list(common).await,
        QuotaCommand::Remove { quotas, common } => remove(quotas, common).await,
    }
}

async fn set(quotas: &[(Kind, f64)], common: &CommonArgs) -> Result<(), ToolError> {
    let entity = common.entity.require_entity()?;
    let changes: Vec<_> = quotas
        .iter()
        .map(|(kind, value)| (kind.key().to_owned(), Some(*value)))
        .collect();
    common.client.connect().await?.alter_quotas(&entity, &changes).await?;
    let set = quotas.iter().map(|(kind, value)| (&entity, kind.key(), *value));
    common.client.show(&QuotaList::new(set))
}

async fn list(common: &CommonArgs) -> Result<(), ToolError> {
    let wanted = common.entity.selected_entity();
    let mut all = common.client.connect().await?.quotas().await?;
    all.retain(|entity, _| wanted.iter().all(|(kind, name)| entity.get(kind) == Some(name)));
    if all.is_empty() {
        common.client.note("no quotas");
    }
    let each = all
        .iter()
        .flat_map(|(entity, values)| values.iter().map(move |(key, value)| (entity, key.as_str(), *value)));
    common.client.show(&QuotaList::new(each))
}

async fn remove(quotas: &[Kind], common: &CommonArgs) -> Result<(), ToolError> {
    let entity = common.entity.require_entity()?;
    let cluster = common.client.connect().await?;
    let mut removed = cluster.quotas().await?.remove(&entity).unwrap_or_default();
    removed.retain(|key, _| quotas.is_empty() || quotas.iter().any(|kind| kind.key() == key));
    if removed.is_empty() {
        let problem = "no such quota is set\n  list the quotas with `weir quota list`";
        return Err(ToolError::failed(problem));
    }
    let changes: Vec<_> = removed.keys().map(|key| (key.clone(), None)).collect();
    cluster.alter_quotas(&entity, &changes).await?;
    common.client.note("removed:");
    common.client.show(&QuotaList::new(
        removed.iter().map(|(key, value)| (&entity, key.as_str(), *value)),
    ))
}

fn parse_quota_kind(key: &str) -> Result<Kind, String> {
    Kind::of_key(key).ok_or_else(|| format!("unknown quota {key}{}", did_you_mean(key, Kind::ALL.map(Kind::key))))
}

/// Parses a byte rate with an optional unit, rounding up to whole bytes.
pub(super) fn parse_byte_rate(text: &str) -> Result<u64, String> {
    let (number, factor) = split_unit(text).unwrap_or((text, 1.0));
    let rate = number.trim().parse::<f64>().ok().map(|number| (number * factor).ceil());
    let rate = rate.filter(|rate| rate.is_finite() && *rate >= 0.0);
    rate.map(|rate| rate as u64)
        .ok_or_else(|| "expected a number of bytes, such as 1000000, 1MB or 1MiB".to_owned())
}

fn parse_quota_assignment(text: &str) -> Result<(Kind, f64), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or("expected QUOTA=VALUE, such as producer_byte_rate=10MB")?;
    let kind = parse_quota_kind(key)?;
    let with_unit = split_unit(value).filter(|_| matches!(kind, Kind::Produce | Kind::Consume));
    let (number, factor) = with_unit.unwrap_or((value, 1.0));
    let number: f64 = number.parse().map_err(|_| format!("{value} is not a number"))?;
    let value = if with_unit.is_some() {
        (number * factor).round()
    } else {
        number
    };
    kind.check(value)?;
    Ok((kind, value))
}

/// The number before a byte unit, and the unit's factor.
fn split_unit(text: &str) -> Option<(&str, f64)> {
    let mut units = BYTE_UNITS.iter();
    units.find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, *factor)))
}
