//! `weir log verify`: reads the journal and all logs, and reports corruption.
//!
//! Invariant: only the lock file in the data directory is changed.

use std::io::Write;
use std::path::PathBuf;

use serde::Serialize;
use storage::log::StopKind;

use super::args::KeyArgs;
use super::rings::{WriteAheadRings, corrupt_ring_advice};
use super::target::{LockedDataDir, Partition, StoppedJournal};
use super::{VerifyArgs, verify_kafka};
use crate::error::ToolError;
use crate::output::{self, Cell, Page};

pub(super) fn run_verify(args: &VerifyArgs) -> Result<(), ToolError> {
    let report = Report::read(&args.path, &args.key).map_err(ToolError::Failed)?;
    args.output.show(&report)?;
    report.exit_result().map_err(ToolError::Failed)
}

/// The output of `weir log verify`.
#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    /// The journal's status line. Apache Kafka has no journal.
    journal: Option<String>,
    is_journal_damaged: bool,
    /// The error, if the metadata log could not be read completely.
    metadata_damage: Option<String>,
    /// Errors in the write-ahead rings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ring_damage: Vec<String>,
    #[serde(skip)]
    ring_remedy: String,
    pub(super) logs: Vec<VerifiedLog>,
    /// The path to suggest for `weir log repair`: the only corrupt partition, or else the data directory.
    #[serde(skip)]
    repair_at: PathBuf,
    /// The logs are outside a Weir data directory, so `weir log repair` does not apply.
    #[serde(skip)]
    pub(super) is_foreign: bool,
}

/// The result of verifying one log.
#[derive(Debug, Default, Serialize)]
pub(super) struct VerifiedLog {
    /// The partition's directory, or the segment file that was given.
    pub(super) name: String,
    pub(super) segments: usize,
    pub(super) batches: u64,
    pub(super) bytes: u64,
    pub(super) next_offset: i64,
    /// The first corruption, if any.
    pub(super) damage: Option<String>,
    /// An error that prevented verification, but does not imply corruption.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unread: Option<String>,
    /// Anomalies that are not corruption.
    pub(super) notes: Vec<String>,
}

impl output::Report for Report {
    fn draw(&self, page: &mut Page) {
        let journal = self.journal.iter().map(|text| match self.is_journal_damaged {
            true => Cell::bad(text),
            false => Cell::plain(text),
        });
        journal.for_each(|cell| page.line(cell));
        let damage = self.metadata_damage.iter().chain(&self.ring_damage);
        damage.for_each(|text| page.line(Cell::bad(text)));
        for log in &self.logs {
            let name = &log.name;
            let counts = format!(
                "{} segments, {} batches, {} bytes, next offset {}",
                log.segments, log.batches, log.bytes, log.next_offset
            );
            page.line(match (&log.damage, &log.unread) {
                (Some(damage), _) => Cell::bad(format!("{name}: {counts}: {damage}")),
                (None, Some(reason)) => Cell::bad(format!("{name}: cannot be read: {reason}")),
                (None, None) => Cell::plain(format!("{name}: {counts}: ok")),
            });
            for note in &log.notes {
                page.line(Cell::dim(format!("{name}: note: {note}")));
            }
        }
    }
}

impl Report {
    /// Verifies the Weir or Apache Kafka logs at `path`.
    pub(super) fn read(path: &std::path::Path, key: &KeyArgs) -> Result<Report, String> {
        match verify_kafka::is_standalone_log(path) {
            true => verify_kafka::verify(path),
            false => Report::of(&LockedDataDir::open(path, key)?),
        }
    }

    fn of(target: &LockedDataDir) -> Result<Report, String> {
        let mut report = Report::default();
        let journal = match target.journal() {
            Ok(journal) => journal,
            Err(error) => {
                report.is_journal_damaged = true;
                report.journal = Some(error);
                None
            }
        };
        let (partitions, problem) = target.partitions(journal.as_ref())?;
        match &journal {
            Some(journal) => report.journal = Some(journal_status_line(journal)),
            None if !report.is_journal_damaged && partitions.iter().any(|it| it.has_directory) => {
                report.is_journal_damaged = true;
                let line = "journal: missing, along with the terms, the votes and the synced offset of each log";
                report.journal = Some(line.to_string());
            }
            None => {}
        }
        report.metadata_damage = problem;
        let rings = journal
            .as_ref()
            .map(|journal| WriteAheadRings::read(target, journal.stop));
        let rings = rings.transpose()?.unwrap_or_default();
        (report.ring_damage, report.ring_remedy) = (rings.errors(), corrupt_ring_advice(target));
        let logs = partitions
            .iter()
            .map(|it| verify_log(target, it, journal.as_ref(), &rings));
        report.logs = logs.collect();
        let mut damaged = report.logs.iter().filter(|log| log.damage.is_some());
        report.repair_at = match (damaged.next(), damaged.next()) {
            (Some(one), None) => target.data_dir.join(&one.name),
            _ => target.data_dir.clone(),
        };
        Ok(report)
    }

    pub(super) fn exit_result(&self) -> Result<(), String> {
        if self.is_journal_damaged {
            return Err(
                "the journal is corrupt, so the broker cannot start: restore the data directory from a copy"
                    .to_string(),
            );
        }
        if let Some(damage) = self.ring_damage.first() {
            return Err(format!(
                "{damage}, so the broker cannot serve its directory: {}",
                self.ring_remedy
            ));
        }
        let damaged = self.logs.iter().filter(|log| log.damage.is_some()).count();
        let unread = self.logs.iter().filter(|log| log.unread.is_some()).count();
        match damaged + usize::from(self.metadata_damage.is_some()) {
            0 if unread > 0 => Err(format!(
                "{unread} of {} logs could not be read and were not verified: see the reason above, and retry as root or as the owner \
                 of the files",
                self.logs.len()
            )),
            0 => Ok(()),
            n if self.is_foreign => Err(format!(
                "{n} of {} logs are corrupt: restore them from a copy or another replica",
                self.logs.len()
            )),
            n => Err(format!(
                "{n} of {} partitions are corrupt: restore them from a copy, or discard all records from the corrupt one to the end of \
                 the partition with `weir log repair --accept-loss {}`",
                self.logs.len(),
                self.repair_at.display()
            )),
        }
    }
}

pub(super) fn verify_log(
    target: &LockedDataDir,
    partition: &Partition,
    journal: Option<&StoppedJournal>,
    rings: &WriteAheadRings,
) -> VerifiedLog {
    if partition.offline.is_some() {
        return VerifiedLog {
            name: partition.name.clone(),
            unread: partition.offline.clone(),
            ..VerifiedLog::default()
        };
    }
    let mut verified = match target.verify(partition, journal) {
        Ok(verified) => verified,
        Err(error) => {
            let is_inconclusive = error.may_be_transient();
            return VerifiedLog {
                name: partition.name.clone(),
                damage: (!is_inconclusive).then(|| format!("cannot be read: {error}")),
                unread: is_inconclusive.then(|| error.to_string()),
                ..VerifiedLog::default()
            };
        }
    };
    let (mut notes, end) = (Vec::new(), verified.next_offset);
    let is_in_ring = |group| rings.batches(group).continuation_of(end) > end;
    if partition.raft_group_id().is_some_and(is_in_ring) {
        // A segment that ends inside a batch of the ring is normal after a kill.
        verified.torn_tail = verified.damage.take_if(|_| verified.is_damage_unsynced);
    }
    if let Some(reason) = &partition.topic_id_error {
        notes.push(format!("its partition.metadata cannot be read: {reason}"));
    }
    if !partition.has_directory && verified.damage.is_none() {
        notes
            .push("its directory is missing, but nothing had been synced to it; the next start creates it".to_string());
    }
    if let Some((from, to)) = verified.gap {
        notes.push(format!("offsets {from} to {} are in no segment", to - 1));
    }
    if let Some(tail) = &verified.torn_tail {
        notes.push(format!("{tail}: never synced; the next start truncates it"));
    }
    if let Some(group) = partition.raft_group_id() {
        notes.extend(rings.describe_replay(group, end));
    }
    if partition.has_topic_id_mismatch() {
        notes
            .push("the directory belongs to another topic of the same name; the next start moves it aside".to_string());
    } else if partition.expected.is_none() {
        notes.push(match partition.metadata_lost {
            true => "the metadata is corrupt and may have lost this partition; its records are kept".to_string(),
            false => {
                let name = &partition.name;
                format!(
                    "the metadata has no such partition; the next start keeps the directory as {name}.…-stray, unless the topic was deleted"
                )
            }
        });
    }
    let findings = verified.findings.iter();
    notes
        .extend(findings.map(|finding| format!("{} is invalid and will be rebuilt: {}", finding.file, finding.reason)));
    VerifiedLog {
        name: partition.name.clone(),
        segments: verified.segments,
        batches: verified.batches,
        bytes: verified.bytes,
        next_offset: verified.next_offset,
        damage: verified.damage.map(|damage| match partition.has_directory {
            true => damage.to_string(),
            false => format!("its directory is missing: {damage}"),
        }),
        unread: None,
        notes,
    }
}

fn journal_status_line(journal: &StoppedJournal) -> String {
    let stop = match journal.stop {
        StopKind::Clean => "shut down cleanly",
        StopKind::Killed => "killed, or stopped with a partition out of service",
        StopKind::Rebooted if !storage::host::IS_LINUX => "killed, or stopped by a host crash or reboot",
        StopKind::Rebooted => "stopped by a host crash or reboot",
    };
    let groups = journal.recovered.groups.len();
    format!("journal: {groups} groups, the broker was {stop}: ok")
}

/// Ignores errors, because stdout may be closed.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
