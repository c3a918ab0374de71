//! From a file to rows. Each format gives its rows as JSON objects with a field for each column; [`keyed`] finds key and value in them.

mod keyed;
mod settings;

use std::fs::File;
use std::io::{Read as _, Seek};
use std::path::PathBuf;

use keyed::Keyed;

use crate::csv::Sheet;
use crate::{At, Error, Format, Layout, Origin, Result, Settings, Spool, lines, parquet};

/// So many bytes tell the format of a file.
const BEGINNING_BYTES: u64 = 4096;
/// The library goes down a Parquet file's schema by recursion, as deep as that is. The memory is only taken when it is used.
const STACK_BYTES: usize = 256 << 20;

/// How a file is read.
#[derive(Debug, Clone)]
pub struct Reading {
    /// Its format; else its first bytes say it.
    pub format: Option<Format>,
    /// The columns that make the key; else it has those of an export.
    pub keys: Vec<String>,
    /// Columns of CSV that are text, whatever they look like.
    pub texts: Vec<String>,
    /// What separates the cells of CSV; else its first lines say it.
    pub separator: Option<u8>,
    /// The table that the rows are for.
    pub destination: Destination,
    /// Where they are kept meanwhile.
    pub folder: PathBuf,
    /// Rows that have ended at this time are none.
    pub now_ms: i64,
}

/// The table that rows are for.
#[derive(Debug, Clone)]
pub enum Destination {
    /// It is there, with these settings.
    Existing(Settings),
    /// It is made as the file says, but with these.
    New(Settings),
}

/// A file whose rows all fit their table.
#[derive(Debug)]
pub struct Read {
    /// Its rows.
    pub spool: Spool,
    /// How many they are, with those that a later one replaces.
    pub count: u64,
    /// Rows that are none, since they have ended.
    pub ended: u64,
    /// What it says of the table that it was made of.
    pub origin: Option<Origin>,
    /// The settings that the table has, or is to have.
    pub settings: Settings,
    /// What was decided on the way that its user should know.
    pub notes: Vec<String>,
}

/// Reads and checks all rows of a file.
pub fn read(mut file: File, reading: &Reading) -> Result<Read> {
    let mut beginning = Vec::new();
    file.rewind()?;
    (&file).take(BEGINNING_BYTES).read_to_end(&mut beginning)?;
    let format = reading.format.map_or_else(|| Format::of_beginning(&beginning), Ok)?;
    if format != Format::Csv && (!reading.texts.is_empty() || reading.separator.is_some()) {
        return Err(Error::File(
            "it is no CSV, which --text and --separator are for: leave them out".to_owned(),
        ));
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let read = thread.spawn_scoped(scope, || read_as(format, file, reading))?.join();
        // Parquet's library panics at some kinds of damage.
        read.unwrap_or_else(|_| Err(Error::File("it is damaged: write it anew".to_owned())))
    })
}

fn read_as(format: Format, file: File, reading: &Reading) -> Result<Read> {
    let mut intake = Intake::new(reading)?;
    match format {
        Format::JsonLines => lines::read(&file, |at, object| intake.take(at, object))?,
        Format::Csv => {
            if let Some(sheet) = Sheet::survey(&file, reading, &mut intake.read.notes)? {
                intake.keys = sheet.keys().to_vec();
                sheet.read(|at, object| intake.take(at, object))?;
            }
        }
        Format::Parquet => {
            let file = parquet::Reader::open(file)?;
            intake.read.origin = file.origin()?;
            file.read(|at, object| intake.take(at, object))?;
        }
    }
    Ok(intake.finish())
}

/// Takes the objects of a file, or of whatever else has columns.
pub struct Intake<'r> {
    reading: &'r Reading,
    keys: Vec<String>,
    /// From the first object on, which tells a table of bytes.
    keyed: Option<Keyed>,
    read: Read,
}

impl<'r> Intake<'r> {
    /// One without rows.
    pub fn new(reading: &'r Reading) -> Result<Self> {
        Ok(Intake {
            reading,
            keys: reading.keys.clone(),
            keyed: None,
            read: Read {
                spool: Spool::new(&reading.folder, reading.now_ms)?,
                count: 0,
                ended: 0,
                origin: None,
                settings: Settings::new(),
                notes: Vec::new(),
            },
        })
    }

    /// There are no more objects.
    pub fn finish(mut self) -> Read {
        if self.keyed.is_none() {
            self.read.settings = settings::of_table(self.reading, self.read.origin.as_ref(), false);
        }
        self.read
    }

    /// Checks and keeps a row: an object with a field for each column.
    pub fn take(&mut self, at: At, object: &[u8]) -> Result<()> {
        let read = &mut self.read;
        let keyed = match &mut self.keyed {
            Some(keyed) => keyed,
            None => {
                let is_bytes = self.keys.is_empty() && keyed::is_of_bytes(object);
                read.settings = settings::of_table(self.reading, read.origin.as_ref(), is_bytes);
                let layout = Layout::of(&read.settings, 1)?;
                settings::check_values(&layout, read.origin.as_ref(), is_bytes)?;
                self.keyed.insert(Keyed::new(layout, self.keys.clone()))
            }
        };
        let row = keyed.row(object).map_err(|problem| at.wrong(problem))?;
        match read.spool.put(row)? {
            true => read.count += 1,
            false => read.ended += 1,
        }
        Ok(())
    }
}
