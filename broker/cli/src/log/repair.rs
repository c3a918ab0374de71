//! `weir log repair --accept-loss`: truncates each corrupt log at the corruption, so that the partition can be served
//! again.
//!
//! Ordering: files are truncated and synced before the journal is updated, so an interrupted repair can be run again.

use std::sync::Arc;

use storage::journal::{GroupId, GroupState, Journal, Record};
use storage::log::repair::{RepairPlan, plan};
use storage::log::{LogError, LogFiles, Recovery, StopKind, still_damaged};
use storage::ring::RingBatches;

use super::RepairArgs;
use super::ownership::fix_ownership;
use super::rings::WriteAheadRings;
use super::target::LockedDataDir;
use super::tiered::{TieredRepair, remote_state};
use super::verify::print_line;
use node::{Clock, METADATA_TOPIC_ID, SystemClock, drop_corrupt_metadata};

pub(super) fn run_repair(args: &RepairArgs) -> Result<(), String> {
    // Clap enforces this flag, but the arguments can also be built directly.
    if !args.accept_loss {
        return Err("repair requires --accept-loss".to_string());
    }
    let target = LockedDataDir::open_to_repair(&args.path, &args.key)?;
    let repaired = repair_all(&target);
    for dir in target.online_log_dirs() {
        let shown = dir.display();
        fix_ownership(dir)
            .map_err(|error| format!("cannot transfer the repaired files to the owner of {shown}: {error}"))?;
    }
    repaired
}

fn repair_all(target: &LockedDataDir) -> Result<(), String> {
    let Some(stopped) = target.journal()? else {
        return Err(format!(
            "the journal in {} is missing: restore the data directory from a copy",
            target.data_dir.display()
        ));
    };
    let (partitions, _) = target.partitions(Some(&stopped))?;
    if let Some((name, why)) = partitions.iter().find_map(|it| Some((&it.name, it.offline.as_ref()?))) {
        return Err(format!(
            "nothing was repaired, because {name} cannot be read: {why}. If the disk is lost, use `weir log replace-dir`"
        ));
    }
    let had_corrupt_ring = WriteAheadRings::read(target, stopped.stop)?.repair(target)?;
    let rings = WriteAheadRings::read(target, stopped.stop)?;
    let (journal, _) = Journal::open(target.disk.clone(), &target.data_dir).map_err(|error| error.to_string())?;
    let mut repaired = 0;
    for partition in partitions.iter().filter(|it| !it.has_topic_id_mismatch()) {
        let Some(group) = partition.raft_group_id() else {
            let dir = partition.files.dir.display();
            return Err(format!(
                "cannot tell which topic {dir} belongs to: partition.metadata is unreadable, and the metadata has no topic of that name"
            ));
        };
        let state = journal.group(group).unwrap_or_default();
        let ring = rings.batches(group);
        let cut = replay_ring(&partition.files, &state, stopped.stop, &ring).map_err(|error| error.to_string())?;
        if cut > 0 {
            let name = &partition.name;
            print_line(&format!(
                "{name}: truncated {cut} bytes that were never synced, and replayed the write-ahead ring"
            ));
        }
        let Some(mut plan) = plan_repair(&partition.files, &state, &ring)? else {
            continue;
        };
        let members = state.checkpoint.as_ref().map_or(&[][..], |it| &it.membership[..]);
        if consensus::has_other_voters(members) {
            return Err(replicated_partition_error(&partition.name));
        }
        if let Some(remote) = remote_state(&state) {
            let tiered = TieredRepair {
                name: &partition.name,
                files: &partition.files,
                group,
                journal: &journal,
                ring: &ring,
                is_table: partition.is_table,
            };
            if let Some(end) = tiered.run(remote)?.filter(|_| stopped.stop != StopKind::Clean) {
                print_line(&offset_reuse_warning(&partition.name, end));
            }
            repaired += 1;
            continue;
        }
        if group.topic_id == METADATA_TOPIC_ID {
            plan = plan_for_metadata(target, &partition.files, &state, plan)?;
        }
        repair(&partition.files, group, &journal, &plan)?;
        print_line(&repair_message(&partition.name, &plan, had_corrupt_ring));
        let is_end_certain = plan.is_end_certain || stopped.stop == StopKind::Clean;
        if !is_end_certain && group.topic_id != METADATA_TOPIC_ID {
            print_line(&offset_reuse_warning(&partition.name, plan.end.offset));
        }
        repaired += 1;
    }
    if repaired > 0 && partitions.iter().any(|it| it.name.starts_with("__transaction_state-")) {
        print_line(
            "after the start, run `weir transaction find-hanging`: a transaction can hang if its state or all its local records were lost",
        );
    }
    print_line(&match repaired {
        0 if had_corrupt_ring => "repaired the write-ahead ring".to_string(),
        0 => "no corruption found".to_string(),
        1 => "repaired 1 partition".to_string(),
        _ => format!("repaired {repaired} partitions"),
    });
    Ok(())
}

pub(super) fn plan_repair(
    files: &LogFiles,
    group: &GroupState,
    ring: &RingBatches,
) -> Result<Option<RepairPlan>, String> {
    let noted = still_damaged(files, group).map_err(|error| error.to_string())?;
    plan(files, group, noted.as_ref(), ring).map_err(|error| error.to_string())
}

/// Drops corrupt parts of the metadata log that a later snapshot replaces, and plans the repair of the rest.
fn plan_for_metadata(
    target: &LockedDataDir,
    files: &LogFiles,
    group: &GroupState,
    mut plan: RepairPlan,
) -> Result<RepairPlan, String> {
    while plan.lost_before.is_none()
        && let Some(snapshot) = drop_corrupt_metadata(&target.data_dir, files, group, plan.from.offset)
            .map_err(|error| error.to_string())?
    {
        print_line(&format!(
            "{}: {}; the snapshot at offset {snapshot} replaces that part, so no metadata is lost there",
            files.dir.display(),
            plan.reason
        ));
        let rest = plan_repair(files, group, &RingBatches::default())?;
        plan = rest.ok_or("the journal does not know the new start of the metadata log")?;
    }
    if group.start_offset.is_some() {
        // Reset the start offset, because a node refuses to start if a trimmed metadata log has lost its last snapshot.
        // The operator has accepted that loss.
        plan.records.push(Record::StartOffset { offset: 0 });
    }
    Ok(plan)
}

/// Replays the write-ahead ring as startup would. A torn tail is not corruption if the ring has its batches. Returns how many
/// bytes were truncated.
fn replay_ring(files: &LogFiles, group: &GroupState, stop: StopKind, ring: &RingBatches) -> Result<u64, LogError> {
    if ring.end_offset().is_none() || group.is_installing {
        return Ok(0);
    }
    let recovery = Recovery {
        files: files.clone(),
        config: Arc::default(),
        group,
        stop,
        now_ms: SystemClock::default().wall_ms(),
        is_filesystem_synced: false,
    };
    match recovery.run_with(ring) {
        Ok(recovered) => Ok(recovered.cut_bytes),
        Err(LogError::Damaged(_)) => Ok(0),
        Err(error) => Err(error),
    }
}

pub(super) fn repair(files: &LogFiles, group: GroupId, journal: &Journal, plan: &RepairPlan) -> Result<(), String> {
    plan.apply(files).map_err(|error| error.to_string())?;
    let records: Vec<_> = plan.records.iter().map(|record| (group, record.clone())).collect();
    journal.append(&records).map_err(|error| error.to_string())?;
    journal.sync().map(|_| ()).map_err(|error| error.to_string())
}

/// A replicated partition is never truncated: the replica would vote as if it still had the records that it
/// acknowledged.
fn replicated_partition_error(name: &str) -> String {
    format!(
        "{name} is corrupt on this node, but other nodes have replicas, so no records need to be discarded. Start the broker: it \
         rebuilds this replica from the others. If they have no leader, run `weir cluster recover` first; if this is the metadata \
         log, use `weir cluster replace`"
    )
}

pub(super) fn repair_message(name: &str, plan: &RepairPlan, had_corrupt_ring: bool) -> String {
    let (from, end, reason, lost_bytes) = (plan.from.offset, plan.end.offset, &plan.reason, plan.lost_bytes);
    if let Some(first) = plan.lost_before {
        return format!("{name}: {reason}; the log now begins at offset {first}");
    }
    let lost = match end - from {
        0 if had_corrupt_ring => "no records are lost except those in the write-ahead ring".to_string(),
        0 => "no records are lost".to_string(),
        1 => format!("offset {from} is lost ({lost_bytes} bytes)"),
        _ => format!("offsets {from} to {} are lost ({lost_bytes} bytes)", end - 1),
    };
    let aborted = plan.aborted.iter().map(|producer| {
        format!("\n{name}: aborted the transaction of producer {producer}, which had no marker before offset {from}")
    });
    format!("{name}: {reason}; {lost}, new records begin at offset {end}") + &String::from_iter(aborted)
}

/// The last records may have been lost undetected. Their offsets are then reused, and a consumer that read them would
/// skip the new records.
fn offset_reuse_warning(name: &str, end: i64) -> String {
    let (topic, partition) = name.rsplit_once('-').unwrap_or((name, "0"));
    format!(
        "{name}: records written just before a crash may also have used offsets from {end} on. Check whether a group has committed an \
         offset above {end} with `weir group describe GROUP`, and reset it with `weir group reset GROUP --topic \
         {topic}:{partition} --to-offset {end}`"
    )
}
