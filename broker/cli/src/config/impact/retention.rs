//! Records that retention or compaction would delete after a config change.

use client::Cluster;
use client::admin::{IfDeleted, OffsetSpec, Topic};
use files::Settings;

use super::{has_value, limit_setting, lowered_limit, tiers};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::output::human_bytes;
use crate::partitions::{offset_queries, partitions_of};
use crate::time::format_time;

const CLEANUP_POLICY: &str = "cleanup.policy";
/// A record counts as deleted by a new `retention.ms` if it would expire this soon. A value in the wrong unit expires even fresh records
/// within it.
const HORIZON_MINUTES: i64 = 10;

pub(super) async fn assess(
    cluster: &Cluster,
    args: &ClusterArgs,
    topic: &Topic,
    before: &Settings,
    after: &Settings,
    losses: &mut Vec<String>,
) -> Result<(), ToolError> {
    let lowered_under = |policy: &str, name: &str| {
        let in_force = |settings| limit_setting(settings, name).filter(|_| has_value(settings, CLEANUP_POLICY, policy));
        lowered_limit(in_force(before), in_force(after))
    };
    let retention_ms = lowered_under("delete", "retention.ms");
    let retention_bytes = lowered_under("delete", "retention.bytes");
    let lag_ms = lowered_under("compact", "min.compaction.lag.ms");
    if retention_ms.or(retention_bytes).or(lag_ms).is_none() {
        return Ok(());
    }
    let (name, records) = (&topic.name, record_count(cluster, topic).await?);
    if records == 0 {
        return Ok(());
    }
    match lag_ms {
        Some(_) if !has_value(before, CLEANUP_POLICY, "compact") => losses.push(format!(
            "compaction will delete all but the latest record of each key in {name}, and all records without a key; the topic has up \
             to {records} records"
        )),
        Some(ms) => losses.push(format!(
            "with min.compaction.lag.ms={ms}, compaction can delete overwritten records of {name} that are kept now"
        )),
        None => {}
    }
    if let Some(ms) = retention_ms {
        let cutoff = (jiff::Timestamp::now().as_millisecond() + HORIZON_MINUTES * 60_000).saturating_sub(ms);
        let older = record_count_before(cluster, topic, OffsetSpec::Time(cutoff)).await?;
        if older > 0 {
            losses.push(format!(
                "retention.ms={ms} will delete up to {older} of the {records} records of {name} within {HORIZON_MINUTES} minutes: those \
                 written before {}",
                format_time(cutoff)
            ));
        } else if !has_value(before, CLEANUP_POLICY, "delete") {
            losses.push(format!(
                "retention.ms={ms} will apply to {name}: each of its {records} records is deleted at that age, even the latest of a key"
            ));
        }
    }
    if let Some(bytes) = retention_bytes {
        let sizes = match tiers::is_tiered(before) && tiers::is_tiered(after) {
            true => Vec::from_iter(
                tiers::partition_tiers(cluster, args, topic)
                    .await?
                    .iter()
                    .map(|it| it.total_bytes),
            ),
            false => local_sizes(cluster, name).await?,
        };
        let excess: u64 = sizes.iter().map(|size| size.saturating_sub(bytes.unsigned_abs())).sum();
        if excess > 0 {
            losses.push(format!(
                "retention.bytes={bytes} will delete up to {} of the oldest records of {name}",
                human_bytes(excess)
            ));
        }
    }
    Ok(())
}

async fn local_sizes(cluster: &Cluster, name: &str) -> Result<Vec<u64>, ToolError> {
    let sizes = cluster.disks().await?.sizes;
    let sizes = sizes.ok_or_else(|| ToolError::failed("a broker does not report its log sizes"))?;
    let sizes = sizes.into_iter().filter(|((topic, _), _)| topic == name);
    Ok(sizes.map(|(_, size)| size).collect())
}

/// An upper bound on a topic's records: offsets of compacted records and transaction markers count too.
pub(crate) async fn record_count(cluster: &Cluster, topic: &Topic) -> Result<u64, ToolError> {
    record_count_before(cluster, topic, OffsetSpec::Latest).await
}

async fn record_count_before(cluster: &Cluster, topic: &Topic, until: OffsetSpec) -> Result<u64, ToolError> {
    // No retries: an offline partition must not delay the change that frees its disk.
    let offsets = async |spec| -> Result<Vec<Option<i64>>, ToolError> {
        let specs = offset_queries(&partitions_of(topic), spec);
        let found = cluster.offsets_by_partition(&specs, IfDeleted::Fail).await?;
        Ok(found.into_values().collect::<Result<_, _>>()?)
    };
    let (starts, limits) = (offsets(OffsetSpec::Earliest).await?, offsets(until).await?);
    let ends = offsets(OffsetSpec::Latest).await?;
    let spans = starts.into_iter().zip(limits).zip(ends);
    let counts = spans.filter_map(|((start, limit), end)| u64::try_from(limit.or(end)? - start?).ok());
    Ok(counts.sum())
}
