//! Records that a table would hide or delete after a config change, and the partitioner that fits a topic's keys.

use std::sync::Arc;

use client::Cluster;
use client::admin::Topic;
use files::Settings;
use model::KeyPartitioner;

use super::key_scan::KeyCounts;
use super::{Impact, PARTITIONER, has_value, limit_setting, lowered_limit};
use crate::error::ToolError;

/// Producers are assumed to have used a partitioner if it misplaces at most one key in this many.
const MIN_KEYS_PER_MISPLACED: u64 = 10;

/// Adds to `impact` what the table would hide or delete. `may_choose_partitioner` is true if the user has not set
/// `kv.partitioner`.
pub(super) async fn assess(
    cluster: &Arc<Cluster>,
    topic: &Topic,
    before: &Settings,
    after: &Settings,
    may_choose_partitioner: bool,
    impact: &mut Impact,
) -> Result<(), ToolError> {
    let is_table = |settings| has_value(settings, "kv.enable", "true");
    let ttl_ms = |settings| limit_setting(settings, "kv.ttl.ms").filter(|ms| *ms > 0 && is_table(settings));
    let lowered_ttl_ms = lowered_limit(ttl_ms(before), ttl_ms(after));
    let is_enabled = is_table(after) && !is_table(before);
    let is_repartitioned = before.get(PARTITIONER) != after.get(PARTITIONER) && topic.partitions.len() > 1;
    if !is_enabled && !is_repartitioned && lowered_ttl_ms.is_none() {
        return Ok(());
    }
    let (name, scan) = (
        &topic.name,
        KeyCounts::scan(cluster, topic, after, lowered_ttl_ms).await?,
    );
    if scan.is_partial {
        let warning = format!("only the first {} keys of {name} were checked", scan.keys);
        impact.warnings.push(warning);
    }
    if scan.has_open_transactions {
        impact.warnings.push(format!(
            "{name} has open transactions: their records so far were checked, whether they commit or abort\n  list them with \
             `weir transaction list --open`"
        ));
    }
    if let Some(ms) = lowered_ttl_ms.filter(|_| scan.past_ttl > 0) {
        impact.warnings.push(format!(
            "kv.ttl.ms={ms} will delete {} of the {} rows of {name} at once: they were last written longer ago than that",
            scan.past_ttl, scan.keys
        ));
    }
    let partitioner = after.get(PARTITIONER).and_then(|name| name.parse().ok());
    let mut partitioner: KeyPartitioner = partitioner.unwrap_or_default();
    if is_enabled {
        impact.partitioner = better_partitioner(&scan, partitioner).filter(|_| may_choose_partitioner);
        partitioner = impact.partitioner.unwrap_or(partitioner);
        let misplaced = misplaced_keys_warning(name, &scan, partitioner);
        impact
            .blockers
            .extend(misplaced.map(|text| text + &list_skipped_hint(name)));
        check_records(name, &scan, after, impact);
    } else if is_repartitioned {
        impact.warnings.extend(misplaced_keys_warning(name, &scan, partitioner));
    }
    Ok(())
}

fn misplaced_key_count(scan: &KeyCounts, partitioner: KeyPartitioner) -> u64 {
    let mut counts = KeyPartitioner::ALL.iter().zip(scan.misplaced);
    counts.find(|(it, _)| **it == partitioner).map_or(0, |(_, keys)| keys)
}

/// The partitioner that the keys were written with, if that is not `current`.
fn better_partitioner(scan: &KeyCounts, current: KeyPartitioner) -> Option<KeyPartitioner> {
    let all = KeyPartitioner::ALL.iter().copied();
    let (best, misplaced) = all.zip(scan.misplaced).min_by_key(|(_, misplaced)| *misplaced)?;
    (misplaced < misplaced_key_count(scan, current) && misplaced * MIN_KEYS_PER_MISPLACED <= scan.keys).then_some(best)
}

fn misplaced_keys_warning(name: &str, scan: &KeyCounts, partitioner: KeyPartitioner) -> Option<String> {
    let misplaced = Some(misplaced_key_count(scan, partitioner)).filter(|keys| *keys > 0)?;
    let fix = match better_partitioner(scan, partitioner) {
        Some(better) => format!(
            "they were partitioned the way {} do it: set {PARTITIONER}={better}",
            better.clients()
        ),
        None => format!(
            "no partitioner fits all keys (producers differ or choose partitions themselves, or partitions were added): query \
             a view instead, `weir view create {name}-latest --from {name}`"
        ),
    };
    Some(format!(
        "with {PARTITIONER}={partitioner}, {misplaced} of the {} keys of {name} are in the wrong partition, and a table hides them\n  {fix}",
        scan.keys
    ))
}

fn list_skipped_hint(name: &str) -> String {
    format!("\n  after the change, `weir kv skipped {name}` lists them")
}

/// Reports the records that a new table would hide or delete because of their keys, values or headers.
fn check_records(name: &str, scan: &KeyCounts, settings: &Settings, impact: &mut Impact) {
    let skips = has_value(settings, "kv.invalid", "skip");
    let setting = |name: &str| format!("{name}={}", settings.get(name).map_or("", String::as_str));
    let mut add = |count: u64, needs_consent: bool, problem: &str| {
        let list = match needs_consent {
            true => &mut impact.blockers,
            false => &mut impact.warnings,
        };
        list.extend((count > 0).then(|| format!("{count} of the records of {name} {problem}")));
    };
    let invalid_key = format!(
        "have no key, or one that does not match {}, and a table hides them\n  set kv.key to match, or kv.invalid=skip to accept that",
        setting("kv.key")
    ) + &list_skipped_hint(name);
    add(scan.invalid_keys, !skips, &invalid_key);
    let invalid_value = format!(
        "have a value that does not match {}, and a table hides them\n  set kv.value to json (objects), schema or bytes, or \
         kv.invalid=skip to accept that",
        setting("kv.value")
    ) + &list_skipped_hint(name);
    add(scan.invalid_values, !skips, &invalid_value);
    let expired = "have an `expires` header that is in the past, and a table deletes them at once";
    add(scan.expired, true, expired);
    let expiring = "have an `expires` header, and a table deletes them at that time";
    add(scan.expiring, false, expiring);
    if !skips {
        let invalid_expires = "have an `expires` header that is not a number; a table rejects new records like them unless kv.invalid=skip";
        add(scan.invalid_expires, false, invalid_expires);
    }
}
