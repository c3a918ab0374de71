//! Reads a folder of Parquet files as one input.

use std::collections::{BTreeSet, HashSet};
use std::fs::File;

use super::{ImportOptions, Importer, Read, SourceColumn, hive, run_with_parquet_stack};
use crate::error::listed;
use crate::json::ObjectBuilder;
use crate::layout::declared_columns;
use crate::{Error, FieldTypes, Format, Result, parquet};

impl ImportOptions {
    /// Reads and checks all rows of these Parquet files, in this order. `paths` are relative to their folder, with `/` between their
    /// parts. Only one file is open at a time, and an error names it.
    pub fn read_folder(
        &self,
        paths: &[String],
        mut open: impl FnMut(&str) -> Result<File>,
        in_table: FieldTypes,
    ) -> Result<Read> {
        let is_text = self.format.is_some_and(|format| format != Format::Parquet);
        if is_text || self.separator.is_some() || self.decimal.is_some() || self.charset.is_some() {
            bail!("a folder is read as Parquet files: omit --format, --separator, --decimal and --encoding");
        }
        let partitions = hive::partition_fields(paths, &self.texts, &in_table)?;
        let mut importer = Importer::new(self)?;
        importer.in_table = in_table;
        let (mut notes, mut noted, mut in_both) = (Vec::new(), HashSet::new(), BTreeSet::new());
        for (number, (path, mut fields)) in paths.iter().zip(partitions).enumerate() {
            importer.read.positions.add_file(importer.read.count, path);
            let mut read_file = || {
                let file = open(path)?;
                importer.generated = self.generated_keys(&file, path)?;
                run_with_parquet_stack(file, |file| {
                    let file = parquet::Reader::open(file)?;
                    if number > 0 && file.origin()? != importer.read.origin {
                        bail!(
                            "this file and {} are not parts of one export: import them one at a time, or use `weir kv restore` \
                             for a folder of snapshots",
                            paths[0]
                        );
                    }
                    let shadowed = fields.extract_if(.., |(name, _)| file.has_column(name));
                    in_both.extend(shadowed.map(|(name, _)| name));
                    read_rows(&mut importer, &file, &fields)
                })
            };
            read_file().map_err(|problem| Error::File(format!("{path}: {problem}")))?;
            // A note that applies to many files is shown for the first.
            let new = importer.read.notes.drain(..).filter(|note| noted.insert(note.clone()));
            notes.extend(new.map(|note| format!("{path}: {note}")));
        }
        if !in_both.is_empty() {
            let names = listed(in_both);
            notes.push(format!(
                "both files and folder names have {names}; the files' values were kept"
            ));
        }
        importer.read.notes = notes;
        Ok(importer.finish())
    }
}

/// Passes a Parquet file's rows to the importer, each with these additional fields.
pub(super) fn read_rows(
    importer: &mut Importer<'_>,
    file: &parquet::Reader,
    fields: &[(String, Vec<u8>)],
) -> Result<()> {
    (importer.read.origin, importer.read.missing) = (file.origin()?, file.skipped_key_count()?);
    let limit = importer.options.page_limit(importer.read.origin.as_ref())?;
    match (&importer.read.origin, file.columns()?) {
        (Some(origin), _) => importer.declaration.add_exported(declared_columns(&origin.settings)),
        (None, Some(columns)) => {
            let columns = columns.into_iter().chain(fields.iter().filter_map(hive::column_of));
            importer.add_source(columns.map(SourceColumn::from).collect());
        }
        (None, None) => {}
    }
    let mut extended = ObjectBuilder::default();
    file.read(limit, |at, object| {
        if fields.is_empty() {
            return importer.take(at, object);
        }
        extended.clear();
        extended.push_all(object);
        for (name, value) in fields {
            extended.begin_field(name).extend_from_slice(value);
        }
        importer.take(at, extended.close())
    })
}
