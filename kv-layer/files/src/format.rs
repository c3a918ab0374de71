//! File format detection.

use crate::Result;

/// A supported file format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Typed columns, and the table's settings.
    Parquet,
    /// A header line, then one line per row.
    Csv,
    /// One JSON object per line.
    JsonLines,
}

impl Format {
    /// Detects the format from a file name's extension.
    pub fn of_name(name: &str) -> Option<Self> {
        match name.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "parquet" | "pq" => Some(Format::Parquet),
            "csv" => Some(Format::Csv),
            "jsonl" | "ndjson" | "json" => Some(Format::JsonLines),
            _ => None,
        }
    }

    /// Detects the format from a file's first bytes.
    pub(crate) fn detect(bytes: &[u8]) -> Result<Self> {
        match bytes {
            [b'P', b'A', b'R', b'1', ..] => Ok(Format::Parquet),
            [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] => {
                bail!("the file is compressed: decompress it, as in `zcat FILE | weir kv import TABLE -`")
            }
            [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
                bail!("the file is a spreadsheet or an archive: save it as CSV, or extract it")
            }
            _ if bytes.starts_with(b"SQLite format 3\0") => {
                bail!("the file is a SQLite database: prefix its name with sqlite:")
            }
            _ => {
                // This also skips byte-order marks and the zero bytes of UTF-16.
                let first = bytes.iter().find(|byte| byte.is_ascii_graphic());
                match first {
                    Some(b'{' | b'[') => Ok(Format::JsonLines),
                    _ => Ok(Format::Csv),
                }
            }
        }
    }
}
