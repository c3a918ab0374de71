//! Round-trip tests, and imports of files from other programs. A failing property test prints its input and seed.

mod csv;
mod declared;
mod details;
mod field_types;
mod json;
mod limits;
mod parquet;
mod round_trip;
mod spool;

use std::io::Write;

use crate::{Destination, Format, ImportOptions, Origin, Read, Result, Row, Settings, Spool};

const NOW_MS: i64 = 1_000;

/// Key, value and expiry.
type OwnedRow = (Vec<u8>, Vec<u8>, Option<i64>);

fn settings(settings: &[(&str, &str)]) -> Settings {
    let owned = settings
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()));
    owned.collect()
}

fn options(keys: &[&str]) -> ImportOptions {
    ImportOptions {
        keys: keys.iter().map(ToString::to_string).collect(),
        ..ImportOptions::new(Destination::New(Settings::new()), NOW_MS)
    }
}

fn origin(settings: Settings) -> Origin {
    Origin {
        table: "t".to_owned(),
        offsets: vec![7, 0],
        settings,
        ..Origin::default()
    }
}

fn exported(rows: &[OwnedRow], settings: Settings, format: Format) -> Vec<u8> {
    let mut spool = Spool::new(&std::env::temp_dir(), NOW_MS).unwrap();
    for (key, value, expires) in rows {
        spool
            .put(Row {
                key,
                value,
                expires: *expires,
                details: &[],
            })
            .unwrap();
    }
    let mut file = Vec::new();
    crate::write(&mut spool.finish().unwrap(), &origin(settings), format, &mut file).unwrap();
    file
}

fn imported(bytes: &[u8], options: &ImportOptions) -> Result<Read> {
    options.read(file_of(bytes), crate::FieldTypes::default())
}

fn file_of(bytes: &[u8]) -> std::fs::File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file
}

fn rows_of(spool: Spool) -> Vec<OwnedRow> {
    let mut all = Vec::new();
    let take = |row: Row<'_>| {
        all.push((row.key.to_vec(), row.value.to_vec(), row.expires));
        Ok(())
    };
    spool.finish().unwrap().each(take).unwrap();
    all
}

/// Imports a file. Returns its rows as `KEY VALUE` with the notes, or the error message.
fn lines(bytes: impl AsRef<[u8]>, options: &ImportOptions) -> Result<(Vec<String>, String), String> {
    lines_of(imported(bytes.as_ref(), options))
}

fn lines_of(read: Result<Read>) -> Result<(Vec<String>, String), String> {
    let read = read.map_err(|problem| problem.to_string())?;
    let line = |(key, value, _): OwnedRow| String::from_utf8([key, value].join(&b' ')).unwrap();
    Ok((
        rows_of(read.spool).into_iter().map(line).collect(),
        read.notes.join("\n"),
    ))
}
