//! `weir log dump`: prints the contents of Weir's or Apache Kafka's log files.
//!
//! Invariant: it changes and locks nothing, and reports invalid bytes as a problem instead of panicking. Segments are
//! streamed batch by batch.

mod decode;
mod item;
mod secrets;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, ValueEnum};
use node::{is_partition_name, topic_id_of};
use storage::disk::encrypted::is_encrypted_name;
use storage::disk::{Disk, RealDisk, read_exact_at};
use storage::journal::Journal;
use storage::leader_epochs::LeaderEpochs;
use storage::log::parse_name;
use storage::offset_index::{ENTRY_SIZE as OFFSET_ENTRY, OffsetIndexView};
use storage::producer_state::ProducerStates;
use storage::record_batch::{BatchHeader, Records, verify_crc};
use storage::ring::{RingContents, RingName};
use storage::time_index::{ENTRY_SIZE as TIME_ENTRY, TimeIndexView};
use uuid::Uuid;

use super::KeyArgs;
use super::rings::unread_ring_note;
use super::segment_file::{Entry, SegmentFile, trim_padding};
use crate::error::{ToolError, failed};
use crate::log::file_name;
use crate::output::{write_json_line, write_yaml_document};
use crate::record_json::{Header, Text, timestamp_type_name};
use client::MAX_DECOMPRESSED_BYTES;
use consensus::node_of;
use decode::InternalTopicFormat;
use item::{Batch, Item, Record};
use weir_config::encryption;

/// The size limit for files that are read into memory: indexes, snapshots and checkpoints.
const MAX_INDEX_BYTES: u64 = 1 << 30;
/// A larger file of unknown type is reported as a problem.
const MAX_TEXT_BYTES: u64 = 1 << 20;
const TXN_ENTRY_BYTES: usize = 34;
const MAX_DESCRIPTORS: usize = 16;

/// Arguments of `weir log dump`.
#[derive(Debug, Args)]
pub struct DumpArgs {
    /// Files, partition directories or data directories of Weir or Apache Kafka
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Also print the records of each batch
    #[arg(long, short)]
    records: bool,
    /// Decode the records of internal topics, such as __consumer_offsets and __cluster_metadata
    #[arg(long, short)]
    decode: bool,
    /// Print stored credentials, sensitive settings, and files such as cluster.secret
    #[arg(long)]
    show_secrets: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    output: DumpFormat,
    #[command(flatten)]
    key: KeyArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DumpFormat {
    /// Human-readable lines
    #[value(alias = "table")]
    Text,
    /// One JSON object per line
    Json,
    /// One YAML document per item
    Yaml,
}

pub(super) fn run_dump(args: &DumpArgs) -> Result<(), ToolError> {
    let mut dump = Dump {
        args,
        output: BufWriter::new(io::stdout().lock()),
        has_problem: false,
        encrypted: None,
    };
    for path in &args.paths {
        dump.dump_path(path)?;
    }
    dump.output.flush().map_err(ToolError::from_output)?;
    if let Some(note) = args.paths.iter().find_map(|path| unread_ring_note(path)) {
        eprintln!("weir: {note}");
    }
    ToolError::fail_silently_if(dump.has_problem)
}

struct Dump<'a, W: Write> {
    args: &'a DumpArgs,
    output: BufWriter<W>,
    has_problem: bool,
    /// Caches the decrypting disk of the most recently used encrypted data directory.
    encrypted: Option<(PathBuf, Arc<dyn Disk>)>,
}

impl<W: Write> Dump<'_, W> {
    fn dump_path(&mut self, path: &Path) -> Result<(), ToolError> {
        let read_error = |problem: io::Error| failed!("cannot read {}: {problem}", path.display());
        if !fs::metadata(path).map_err(read_error)?.is_dir() {
            return self.dump_file(path);
        }
        if path.file_name().is_some_and(|name| name == "journal") {
            return self.dump_journal(path);
        }
        let entries = fs::read_dir(path).map_err(read_error)?.map(|entry| Ok(entry?.path()));
        let mut paths = entries.collect::<io::Result<Vec<_>>>().map_err(read_error)?;
        paths.sort_unstable();
        paths.retain(|path| {
            path.file_name()
                .is_some_and(|name| name != ".lock" && name != "vendor-settings")
        });
        paths.iter().try_for_each(|path| self.dump_path(path))
    }

    fn dump_file(&mut self, path: &Path) -> Result<(), ToolError> {
        let name = file_name(path);
        if let Some(ring) = RingName::parse(&name) {
            return self.dump_ring(path, ring);
        }
        let suffix = name.split_once('.').map_or("", |(_, suffix)| suffix);
        // Ignore `.deleted`, `.cleaned` and `.swap` when determining the file type.
        let suffix = match suffix.strip_suffix(".deleted") {
            // If two files of the same name await deletion, the second also has a number.
            Some(rest) => rest.split('.').next().unwrap_or_default(),
            None => suffix,
        };
        let suffix = suffix.trim_end_matches(".cleaned").trim_end_matches(".swap");
        let base = parse_name(&name).map_or(0, |(offset, _)| offset);
        match suffix {
            "log" => self.dump_segment(path, "log"),
            _ if is_metadata_snapshot(&name) => self.dump_segment(path, "metadata snapshot"),
            "index" => self.dump_offset_index(path, base),
            "timeindex" => self.dump_time_index(path, base),
            "txnindex" => self.dump_transaction_index(path),
            "snapshot" => self.dump_producer_snapshot(path),
            "journal" => {
                self.print_header(path, "journal")?;
                self.print_line("journal records: pass the journal directory to see the resulting state")
            }
            _ if name == "leader-epoch-checkpoint" => self.dump_leader_epochs(path),
            _ => self.dump_text(path),
        }
    }

    fn dump_segment(&mut self, path: &Path, kind: &'static str) -> Result<(), ToolError> {
        self.print_header(path, kind)?;

        let schema = match kind {
            "log" => InternalTopicFormat::of(&file_name(path.parent().unwrap_or(Path::new("")))),
            _ => Some(InternalTopicFormat::Metadata),
        };
        let schema = schema.filter(|_| self.args.decode);
        let read_error = |problem: io::Error| failed!("cannot read {}: {problem}", path.display());
        let mut segment = SegmentFile::open_on(&*self.disk_for_file(path)?, path).map_err(read_error)?;
        while let Some(entry) = segment.next().map_err(read_error)? {
            match entry {
                Entry::Batch {
                    position,
                    header,
                    bytes,
                } => self.dump_batch(position, &header, &bytes, schema)?,
                Entry::Legacy {
                    position,
                    offset,
                    magic,
                    size,
                } => self.print(&Item::OldMessage {
                    position,
                    offset,
                    format: magic,
                    bytes: size,
                })?,
                Entry::Invalid { position, reason, .. } => self.print_problem(Some(position), reason)?,
            }
        }
        Ok(())
    }

    fn dump_batch(
        &mut self,
        position: u64,
        header: &BatchHeader,
        bytes: &bytes::Bytes,
        schema: Option<InternalTopicFormat>,
    ) -> Result<(), ToolError> {
        let crc = verify_crc(bytes, header);
        let attributes = header.attributes;
        self.print(&Item::Batch(Box::new(Batch {
            position,
            bytes: header.size(),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            records: header.record_count,
            leader_epoch: header.leader_epoch,
            codec: attributes
                .codec()
                .map_or_else(|problem| problem.to_string(), |codec| codec.to_string()),
            timestamp_type: timestamp_type_name(attributes.timestamp_type()),
            base_timestamp: header.base_timestamp,
            max_timestamp: header.max_timestamp,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            transactional: attributes.is_transactional(),
            control: attributes.is_control(),
            delete_horizon: attributes.has_delete_horizon(),
            crc: if crc.is_ok() { "ok" } else { "wrong" }.to_owned(),
        })))?;
        if let Err(problem) = crc {
            return self.print_problem(Some(position), problem.to_string());
        }
        if !self.args.records && !self.args.decode {
            return Ok(());
        }
        let records = match Records::new(bytes, MAX_DECOMPRESSED_BYTES) {
            Ok(records) => records,
            Err(problem) => return self.print_problem(Some(position), problem.to_string()),
        };
        for record in records {
            let record = match record {
                Ok(record) => record,
                Err(problem) => return self.print_problem(Some(position), problem.to_string()),
            };
            let text = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(|bytes| Text::of(bytes));
            let decoded = match schema.filter(|_| !attributes.is_control()) {
                Some(schema) => Some(schema.decode(record.offset, record.key.as_ref(), record.value.as_ref())),
                None => attributes
                    .is_control()
                    .then(|| describe_control_record(record.key.as_deref())),
            };
            let redacted = secrets::redact_record(record.key.as_deref(), record.value.as_deref());
            let (value, decoded) = match redacted.filter(|_| !self.args.show_secrets) {
                Some(redacted) => (Some(Text::of(secrets::HIDDEN.as_bytes())), decoded.and(Some(redacted))),
                None => (text(&record.value), decoded),
            };
            self.print(&Item::Record(Box::new(Record {
                offset: record.offset,
                timestamp: record.timestamp,
                key: text(&record.key),
                value,
                headers: record.headers.iter().map(Header::of).collect(),
                decoded,
            })))?;
        }
        Ok(())
    }

    fn dump_offset_index(&mut self, path: &Path, base: i64) -> Result<(), ToolError> {
        self.print_header(path, "offset index")?;
        let bytes = self.read_file(path, MAX_INDEX_BYTES)?;
        let view = match OffsetIndexView::new(base, trim_padding(&bytes, OFFSET_ENTRY)) {
            Ok(view) => view,
            Err(problem) => return self.print_problem(None, problem.to_string()),
        };
        for entry in view.iter() {
            self.print(&Item::Offset {
                offset: entry.offset,
                position: entry.position,
            })?;
        }
        let checked = view.sanity_check(u64::MAX);
        checked.or_else(|problem| self.print_problem(None, problem.to_string()))
    }

    fn dump_time_index(&mut self, path: &Path, base: i64) -> Result<(), ToolError> {
        self.print_header(path, "time index")?;
        let bytes = self.read_file(path, MAX_INDEX_BYTES)?;
        let view = match TimeIndexView::new(base, trim_padding(&bytes, TIME_ENTRY)) {
            Ok(view) => view,
            Err(problem) => return self.print_problem(None, problem.to_string()),
        };
        for entry in view.iter() {
            self.print(&Item::Time {
                timestamp: entry.timestamp,
                offset: entry.offset,
            })?;
        }
        let checked = view.sanity_check(i64::MAX);
        checked.or_else(|problem| self.print_problem(None, problem.to_string()))
    }

    fn dump_transaction_index(&mut self, path: &Path) -> Result<(), ToolError> {
        self.print_header(path, "transaction index")?;
        let bytes = self.read_file(path, MAX_INDEX_BYTES)?;
        let (entries, rest) = bytes.as_chunks::<TXN_ENTRY_BYTES>();
        for entry in entries {
            // i16 version, then four i64.
            let (fields, _) = entry[2..].as_chunks::<8>();
            let field = |index: usize| fields.get(index).map_or(-1, |field| i64::from_be_bytes(*field));
            self.print(&Item::AbortedTransaction {
                producer_id: field(0),
                first_offset: field(1),
                last_offset: field(2),
                last_stable_offset: field(3),
            })?;
        }
        match rest.is_empty() {
            true => Ok(()),
            false => self.print_problem(None, format!("{} trailing bytes are not a complete entry", rest.len())),
        }
    }

    fn dump_producer_snapshot(&mut self, path: &Path) -> Result<(), ToolError> {
        self.print_header(path, "producer snapshot")?;
        let states = match ProducerStates::decode_snapshot(&self.read_file(path, MAX_INDEX_BYTES)?, usize::MAX) {
            Ok(states) => states,
            Err(problem) => return self.print_problem(None, problem.to_string()),
        };
        for (producer_id, entry) in states.iter() {
            self.print(&Item::Producer {
                producer_id,
                epoch: entry.epoch(),
                last_sequence: entry.last_sequence(),
                last_offset: entry.batches().last().map(|batch| batch.last_offset),
                last_timestamp: entry.last_timestamp(),
                open_transaction_from: entry.transaction_first_offset(),
            })?;
        }
        Ok(())
    }

    fn dump_leader_epochs(&mut self, path: &Path) -> Result<(), ToolError> {
        self.print_header(path, "leader epochs")?;
        match LeaderEpochs::decode(&self.read_file(path, MAX_INDEX_BYTES)?) {
            Ok(epochs) => epochs.entries().iter().try_for_each(|entry| {
                self.print(&Item::LeaderEpoch {
                    epoch: entry.epoch,
                    start_offset: entry.start_offset,
                })
            }),
            Err(problem) => self.print_problem(None, problem.to_string()),
        }
    }

    fn dump_text(&mut self, path: &Path) -> Result<(), ToolError> {
        self.print_header(path, "text")?;
        let bytes = match self.read_file(path, MAX_TEXT_BYTES) {
            Ok(bytes) => bytes,
            Err(error) if fs::metadata(path).is_ok_and(|it| it.len() > MAX_TEXT_BYTES) => {
                return self.print_problem(None, error.reason().to_owned());
            }
            Err(error) => return Err(error),
        };
        match std::str::from_utf8(&bytes) {
            Ok(_) if secrets::is_secret_file(path) && !self.args.show_secrets => self.print_line(secrets::HIDDEN),
            Ok(text) => text.lines().try_for_each(|line| self.print_line(line)),
            Err(_) => self.print_line("binary file of unknown type"),
        }
    }

    /// Prints a write-ahead ring's batches, which may not be in their segments yet, by partition and with their
    /// positions in the ring file.
    fn dump_ring(&mut self, path: &Path, name: RingName) -> Result<(), ToolError> {
        self.print_header(path, "write-ahead ring")?;
        let disk = self.data_dir_disk(path)?;
        let path = std::path::absolute(path).unwrap_or_default();
        let dir = path.parent().unwrap_or(&path);
        let contents = match RingContents::read(&*disk, dir, name) {
            Ok(contents) => contents,
            Err(problem) => return self.print_problem(None, problem.to_string()),
        };
        let topics = topic_names(&*disk, dir);
        for (group, batches) in &contents.batches {
            let topic = topics.get(&group.topic_id);
            let schema = topic.and_then(|topic| InternalTopicFormat::of(&format!("{topic}-{}", group.partition)));
            let schema = schema.filter(|_| self.args.decode);
            self.print(&Item::RingPartition {
                topic: topic.cloned(),
                topic_id: group.topic_id.to_string(),
                partition: group.partition,
            })?;
            for (_, position, header, bytes) in batches.iter() {
                self.dump_batch(position, header, &bytes::Bytes::copy_from_slice(bytes), schema)?;
            }
        }
        match contents.corrupt_at {
            Some(at) => self.print_problem(Some(at), "a durable frame cannot be read".to_owned()),
            None => Ok(()),
        }
    }

    fn dump_journal(&mut self, dir: &Path) -> Result<(), ToolError> {
        self.print_header(dir, "journal")?;
        let data_dir = dir.parent().unwrap_or(dir);
        let recovered = match Journal::inspect(&*self.data_dir_disk(dir)?, data_dir) {
            Ok(Some(recovered)) => recovered,
            Ok(None) => return Ok(()),
            Err(problem) => return self.print_problem(None, problem.to_string()),
        };
        self.print_line(match recovered.clean_shutdown {
            true => "the broker was shut down cleanly",
            false => "the broker was not shut down cleanly, or is running",
        })?;
        for (group, state) in &recovered.groups {
            self.print(&Item::JournalGroup {
                topic_id: group.topic_id.to_string(),
                partition: group.partition,
                term: state.hard_state.term,
                vote: state.hard_state.vote,
                voted_for: node_of(state.hard_state.vote),
                raft_entries: state.entries.len(),
                checkpoint: state.checkpoint.as_ref().map(|it| format!("{it:?}")),
                anchors: state
                    .anchors
                    .iter()
                    .map(|(base, it)| format!("{base}: {it:?}"))
                    .collect(),
                synced_mark: state.synced_mark.as_ref().map(|it| format!("{it:?}")),
            })?;
        }
        Ok(())
    }

    /// Returns the disk to read a file through, which decrypts it if necessary.
    fn disk_for_file(&mut self, path: &Path) -> Result<Arc<dyn Disk>, ToolError> {
        match path
            .file_name()
            .and_then(|name| name.to_str())
            .is_some_and(is_encrypted_name)
        {
            true => self.data_dir_disk(path),
            false => Ok(Arc::new(RealDisk::to_read(MAX_DESCRIPTORS))),
        }
    }

    /// Returns the disk of the data directory that contains `path`, one or two levels up.
    fn data_dir_disk(&mut self, path: &Path) -> Result<Arc<dyn Disk>, ToolError> {
        let plain = Arc::new(RealDisk::to_read(MAX_DESCRIPTORS));
        let path = std::path::absolute(path).unwrap_or_default();
        let Some(dir) = path
            .ancestors()
            .skip(1)
            .take(2)
            .map(|dir| node::dirs::roster::first_of(&*plain, dir).unwrap_or_else(|| dir.to_owned()))
            .find(|dir| encryption::has_keyring(dir))
        else {
            return Ok(plain);
        };
        if let Some((_, disk)) = self.encrypted.as_ref().filter(|(known, _)| *known == dir) {
            return Ok(disk.clone());
        }
        let disk = encryption::for_tool(plain, &dir, self.args.key.source().as_ref());
        let disk = disk.map_err(ToolError::failed)?;
        self.encrypted = Some((dir, disk.clone()));
        Ok(disk)
    }

    fn read_file(&mut self, path: &Path, limit: u64) -> Result<Vec<u8>, ToolError> {
        let read = self.disk_for_file(path)?.open(path).and_then(|file| {
            let size = file.len()?;
            if size > limit {
                let problem = format!("the file has {size} bytes, too large for its type");
                return Err(io::Error::other(problem));
            }
            let mut bytes = vec![0; size as usize];
            read_exact_at(&*file, &mut bytes, 0).map(|()| bytes)
        });
        read.map_err(|problem| failed!("cannot read {}: {problem}", path.display()))
    }

    fn print_header(&mut self, path: &Path, kind: &'static str) -> Result<(), ToolError> {
        let bytes = fs::metadata(path).map_or(0, |metadata| metadata.len());
        self.print(&Item::File {
            path: path.display().to_string(),
            kind,
            bytes,
        })
    }

    fn print_problem(&mut self, position: Option<u64>, problem: String) -> Result<(), ToolError> {
        self.has_problem = true;
        self.print(&Item::Problem { position, problem })
    }

    fn print_line(&mut self, text: &str) -> Result<(), ToolError> {
        self.print(&Item::Line { text: text.to_owned() })
    }

    fn print(&mut self, item: &Item) -> Result<(), ToolError> {
        let written = match self.args.output {
            DumpFormat::Text => writeln!(self.output, "{}", item.to_text_line()),
            DumpFormat::Json => write_json_line(&mut self.output, item),
            DumpFormat::Yaml => write_yaml_document(&mut self.output, item),
        };
        written.map_err(ToolError::from_output)
    }
}

/// Maps topic ids to names for the partitions in a log directory, skipping unreadable ones.
fn topic_names(disk: &dyn Disk, dir: &Path) -> BTreeMap<Uuid, String> {
    let entries = disk.list(dir).unwrap_or_default();
    let partitions = entries.iter().filter(|it| it.is_dir && is_partition_name(&it.name));
    let named = partitions.filter_map(|it| {
        let id = topic_id_of(disk, &dir.join(&it.name)).ok()??;
        Some((id, it.name.rsplit_once('-')?.0.to_owned()))
    });
    named.collect()
}

/// `bootstrap.checkpoint`, or `<offset>-<epoch>.checkpoint`.
fn is_metadata_snapshot(name: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let numbers = name.strip_suffix(".checkpoint").and_then(|name| name.split_once('-'));
    name == "bootstrap.checkpoint" || numbers.is_some_and(|(offset, epoch)| is_number(offset) && is_number(epoch))
}

fn describe_control_record(key: Option<&[u8]>) -> String {
    match key.and_then(|key| key.get(2..4)) {
        Some([0, 0]) => "abort marker".to_owned(),
        Some([0, 1]) => "commit marker".to_owned(),
        Some(kind) => format!("control record of type {}", i16::from_be_bytes([kind[0], kind[1]])),
        None => "control record without a type".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continues_after_a_large_unknown_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a"), vec![0; MAX_TEXT_BYTES as usize + 1]).unwrap();
        fs::write(dir.path().join("b"), "second file").unwrap();
        let args = DumpArgs {
            paths: Vec::new(),
            records: false,
            decode: false,
            show_secrets: false,
            output: DumpFormat::Text,
            key: KeyArgs::default(),
        };
        let mut dump = Dump {
            args: &args,
            output: BufWriter::new(Vec::new()),
            has_problem: false,
            encrypted: None,
        };
        dump.dump_path(dir.path()).unwrap();
        assert!(dump.has_problem);
        let output = String::from_utf8(dump.output.into_inner().unwrap()).unwrap();
        assert!(output.contains("second file"), "{output}");
    }
}
