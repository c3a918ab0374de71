//! `weir log repair --accept-loss`: gives up what lies above a damage, so that the partition serves again.
//!
//! Order: the files are cut, and that synced, before the journal is told: a repair that was broken off is done again.

use std::sync::Arc;

use storage::journal::{GroupId, GroupState, Journal, Record};
use storage::log::repair::{RepairPlan, plan_with};
use storage::log::{LogError, LogFiles, Recovery, StopKind, still_damaged};
use storage::ring::RingBatches;

use super::RepairArgs;
use super::ownership::give_to_owner;
use super::rings::Rings;
use super::target::Target;
use super::tiered::{TieredRepair, remote_state};
use super::verify::say;
use node::{Clock, METADATA_TOPIC_ID, SystemClock, drop_corrupt_metadata};

pub(super) fn run_repair(args: &RepairArgs) -> Result<(), String> {
    // The command line asks for it; whoever builds the arguments otherwise must, too.
    if !args.accept_loss {
        return Err("repair requires --accept-loss".to_string());
    }
    let target = Target::open_to_repair(&args.path, &args.key)?;
    let repaired = repair_all(&target);
    for dir in target.dirs() {
        let shown = dir.display();
        give_to_owner(dir)
            .map_err(|error| format!("cannot transfer the repaired files to the owner of {shown}: {error}"))?;
    }
    repaired
}

fn repair_all(target: &Target) -> Result<(), String> {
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
    let had_damaged_ring = Rings::read(target, stopped.stop)?.repair(target)?;
    let rings = Rings::read(target, stopped.stop)?;
    let (journal, _) = Journal::open(target.disk.clone(), &target.data_dir).map_err(|error| error.to_string())?;
    let mut repaired = 0;
    for partition in partitions.iter().filter(|it| !it.is_of_another_topic()) {
        let Some(group) = partition.group() else {
            let dir = partition.files.dir.display();
            return Err(format!(
                "cannot tell which topic {dir} belongs to: partition.metadata is unreadable, and the metadata has no topic of that name"
            ));
        };
        let state = journal.group(group).unwrap_or_default();
        let ring = rings.batches(group);
        replay(&partition.files, &state, stopped.stop, &ring).map_err(|error| error.to_string())?;
        let Some(mut plan) = plan_repair(&partition.files, &state, &ring)? else {
            continue;
        };
        let members = state.checkpoint.as_ref().map_or(&[][..], |it| &it.membership[..]);
        if consensus::has_other_voters(members) {
            return Err(shared(&partition.name));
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
                say(&in_doubt(&partition.name, end));
            }
            repaired += 1;
            continue;
        }
        if group.topic_id == METADATA_TOPIC_ID {
            plan = plan_for_metadata(target, &partition.files, &state, plan)?;
        }
        repair(&partition.files, group, &journal, &plan)?;
        say(&line(&partition.name, &plan, had_damaged_ring));
        let is_end_certain = plan.is_end_certain || stopped.stop == StopKind::Clean;
        if !is_end_certain && group.topic_id != METADATA_TOPIC_ID {
            say(&in_doubt(&partition.name, plan.end.offset));
        }
        repaired += 1;
    }
    if repaired > 0 && partitions.iter().any(|it| it.name.starts_with("__transaction_state-")) {
        say(
            "after the start, run `weir transaction find-hanging`: a transaction can hang if its state or all its local records were lost",
        );
    }
    say(&match repaired {
        0 if had_damaged_ring => "repaired the write-ahead ring".to_string(),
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
    plan_with(files, group, noted.as_ref(), ring).map_err(|error| error.to_string())
}

/// Drops corrupt parts of the metadata log that a later snapshot replaces, and plans the repair of the rest.
fn plan_for_metadata(
    target: &Target,
    files: &LogFiles,
    group: &GroupState,
    mut plan: RepairPlan,
) -> Result<RepairPlan, String> {
    while plan.lost_before.is_none()
        && let Some(snapshot) = drop_corrupt_metadata(&target.data_dir, files, group, plan.from.offset)
            .map_err(|error| error.to_string())?
    {
        say(&format!(
            "{}: {}; the snapshot at offset {snapshot} replaces that part, so no metadata is lost there",
            files.dir.display(),
            plan.reason
        ));
        let rest = plan_repair(files, group, &RingBatches::default())?;
        plan = rest.ok_or("the journal does not know the new start of the metadata log")?;
    }
    if group.start_offset.is_some() {
        // A node refuses to start if a trimmed log has lost its last snapshot. The operator accepts that loss.
        plan.records.push(Record::StartOffset { offset: 0 });
    }
    Ok(plan)
}

/// Restores from the write-ahead ring what a start would: a torn tail whose batches the ring has is no damage.
fn replay(files: &LogFiles, group: &GroupState, stop: StopKind, ring: &RingBatches) -> Result<(), LogError> {
    if ring.end_offset().is_none() || group.is_installing {
        return Ok(());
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
        Ok(_) | Err(LogError::Damaged(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

pub(super) fn repair(files: &LogFiles, group: GroupId, journal: &Journal, plan: &RepairPlan) -> Result<(), String> {
    plan.apply(files).map_err(|error| error.to_string())?;
    let records: Vec<_> = plan.records.iter().map(|record| (group, record.clone())).collect();
    journal.append(&records).map_err(|error| error.to_string())?;
    journal.sync().map(|_| ()).map_err(|error| error.to_string())
}

/// Who gives up records that others have counted on would vote as if it still had them.
fn shared(name: &str) -> String {
    format!(
        "{name} is corrupt on this node, but other nodes have replicas, so no records need to be discarded. Start the broker: it \
         rebuilds this replica from the others. If they have no leader, run `weir cluster recover` first; if this is the metadata \
         log, use `weir cluster replace`"
    )
}

pub(super) fn line(name: &str, plan: &RepairPlan, had_damaged_ring: bool) -> String {
    let (from, end, reason, lost_bytes) = (plan.from.offset, plan.end.offset, &plan.reason, plan.lost_bytes);
    if let Some(first) = plan.lost_before {
        return format!("{name}: {reason}; the log now begins at offset {first}");
    }
    let lost = match end - from {
        0 if had_damaged_ring => "no records are lost except those in the write-ahead ring".to_string(),
        0 => "no records are lost".to_string(),
        1 => format!("offset {from} is lost ({lost_bytes} bytes)"),
        _ => format!("offsets {from} to {} are lost ({lost_bytes} bytes)", end - 1),
    };
    let aborted = plan.aborted.iter().map(|producer| {
        format!("\n{name}: aborted the transaction of producer {producer}, which had no marker before offset {from}")
    });
    format!("{name}: {reason}; {lost}, new records begin at offset {end}") + &String::from_iter(aborted)
}

/// The last records may be lost without a trace: their offsets are given again, and who has read them would skip the new ones.
fn in_doubt(name: &str, end: i64) -> String {
    let (topic, partition) = name.rsplit_once('-').unwrap_or((name, "0"));
    format!(
        "{name}: records written just before a crash may also have used offsets from {end} on. Check whether a group has committed an \
         offset above {end} with `weir group describe GROUP`, and reset it with `weir group reset GROUP --topic \
         {topic}:{partition} --to-offset {end}`"
    )
}
