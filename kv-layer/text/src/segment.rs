//! Some rows, and for each word those that have it.
//!
//! Invariant: tantivy's document of a number is the row at that place, also after a merge.

use std::sync::Arc;

use model::{Census, Found, Result, Weights, each_word};
use tantivy::directory::{OwnedBytes, RamDirectory};
use tantivy::fastfield::{AliveBitSet, write_alive_bitset};
use tantivy::indexer::merge_filtered_segments;
use tantivy::postings::Postings;
use tantivy::schema::{Field, IndexRecordOption, Schema, TextFieldIndexing, TextOptions};
use tantivy::{
    BitSet, DocSet, Index, IndexSettings, InvertedIndexReader, SegmentReader, SingleSegmentIndexWriter, TERMINATED,
    TantivyDocument, Term,
};

use crate::broken;

/// The one field.
const WORDS: Field = Field::from_field_id(0);
/// The memory that a builder begins with.
const FIRST_BYTES: usize = 1 << 20;
/// What a segment takes beside its files and rows, about.
const OVERHEAD: usize = 16 << 10;

/// What stands for a row, as one record has written it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The hash of its key.
    pub key: [u8; 11],
    /// The offset of the record.
    pub offset: i64,
}

/// A row, with the number of its words.
pub(crate) type Row = (Mark, u32);

/// A segment that is being made.
#[derive(Default)]
pub struct Builder {
    /// From the first row on.
    writer: Option<(SingleSegmentIndexWriter, RamDirectory)>,
    rows: Vec<Row>,
}

/// Rows by their words.
pub struct Segment {
    pub(crate) files: RamDirectory,
    pub(crate) rows: Vec<Row>,
    pub(crate) index: Index,
    words: Arc<InvertedIndexReader>,
    /// All words of all rows.
    length: u64,
    size: usize,
}

fn settings() -> IndexSettings {
    IndexSettings {
        docstore_compress_dedicated_thread: false,
        ..IndexSettings::default()
    }
}

fn begin() -> Result<(SingleSegmentIndexWriter, RamDirectory)> {
    let indexing = TextFieldIndexing::default()
        .set_tokenizer("whitespace")
        .set_fieldnorms(false)
        .set_index_option(IndexRecordOption::WithFreqs);
    let mut schema = Schema::builder();
    schema.add_text_field("words", TextOptions::default().set_indexing_options(indexing));
    let files = RamDirectory::create();
    let index = Index::builder().schema(schema.build()).settings(settings());
    let writer = index.single_segment_index_writer(files.clone(), FIRST_BYTES);
    Ok((writer.map_err(broken)?, files))
}

impl Builder {
    /// Adds a row that has this at the index's field. One without words takes no room.
    pub fn add(&mut self, mark: Mark, found: &Found<'_>) -> Result<()> {
        let (mut words, mut length) = (String::new(), 0_u32);
        each_word(found, &mut |word| {
            words.extend([word, " "]);
            length = length.saturating_add(1);
        });
        if length == 0 {
            return Ok(());
        }
        let (writer, _) = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(begin()?),
        };
        let mut document = TantivyDocument::new();
        document.add_text(WORDS, words);
        writer.add_document(document).map_err(broken)?;
        self.rows.push((mark, length));
        Ok(())
    }

    /// The segment, unless it has no rows.
    pub fn finish(self) -> Result<Option<Segment>> {
        let Some((writer, files)) = self.writer else {
            return Ok(None);
        };
        writer.finalize().map_err(broken)?;
        Segment::open(files, self.rows).map(Some)
    }
}

impl Segment {
    pub(crate) fn open(files: RamDirectory, mut rows: Vec<Row>) -> Result<Self> {
        let index = Index::open(files.clone()).map_err(broken)?;
        let reader = SegmentReader::open(&only_one(&index)?).map_err(broken)?;
        if reader.max_doc() as usize != rows.len() {
            return Err(broken("a segment's row count is inconsistent"));
        }
        rows.shrink_to_fit();
        Ok(Segment {
            words: reader.inverted_index(WORDS).map_err(broken)?,
            length: rows.iter().map(|(_, length)| u64::from(*length)).sum(),
            size: files.total_mem_usage() + size_of_val(&rows[..]) + OVERHEAD,
            files,
            rows,
            index,
        })
    }

    /// One with the rows of several that are live, unless none is.
    pub(crate) fn merge(segments: &[Arc<Segment>], is_live: &impl Fn(&Mark) -> bool) -> Result<Option<Self>> {
        let (mut rows, mut parts, mut live_ones) = (Vec::new(), Vec::new(), Vec::new());
        for segment in segments {
            let (before, mut live) = (rows.len(), BitSet::with_max_value(segment.rows.len() as u32));
            for (number, row) in (0..).zip(&segment.rows).filter(|(_, (mark, _))| is_live(mark)) {
                live.insert(number);
                rows.push(*row);
            }
            if rows.len() > before {
                let mut bytes = Vec::new();
                write_alive_bitset(&live, &mut bytes).map_err(broken)?;
                live_ones.push(Some(AliveBitSet::open(OwnedBytes::new(bytes))));
                parts.push(only_one(&segment.index)?);
            }
        }
        if rows.is_empty() {
            return Ok(None);
        }
        let files = RamDirectory::create();
        merge_filtered_segments(&parts, settings(), live_ones, files.clone()).map_err(broken)?;
        Segment::open(files, rows).map(Some)
    }

    /// The memory that it takes, about, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Adds its rows to what is known of some words, dead rows among them.
    pub fn count(&self, words: &[String], census: &mut Census) -> Result<()> {
        census.rows += self.rows.len() as u64;
        census.length += self.length;
        for (word, rows) in words.iter().zip(&mut census.each) {
            *rows += u64::from(
                self.words
                    .doc_freq(&Term::from_field_text(WORDS, word))
                    .map_err(broken)?,
            );
        }
        Ok(())
    }

    /// Tells the rows that have all of some words, each with its score.
    pub fn find(&self, words: &[String], weights: &Weights, mut tell: impl FnMut(Mark, u64)) -> Result<()> {
        let mut lists = Vec::with_capacity(words.len());
        for word in words {
            let term = Term::from_field_text(WORDS, word);
            match self.words.read_postings(&term, IndexRecordOption::WithFreqs) {
                Ok(Some(list)) => lists.push(list),
                Ok(None) => return Ok(()),
                Err(error) => return Err(broken(error)),
            }
        }
        let mut counts = vec![0; lists.len()];
        // No row below it has all. Each list leaps to where the others are.
        let mut number = if lists.is_empty() { TERMINATED } else { 0 };
        while number != TERMINATED {
            let candidate = number;
            for list in &mut lists {
                number = match list.doc() < number && number != TERMINATED {
                    true => list.seek(number),
                    false => number.max(list.doc()),
                };
            }
            if number == candidate {
                counts
                    .iter_mut()
                    .zip(&lists)
                    .for_each(|(count, list)| *count = list.term_freq());
                let (mark, length) = self.rows[number as usize];
                tell(mark, weights.score(length, &counts));
                number += 1;
            }
        }
        Ok(())
    }
}

fn only_one(index: &Index) -> Result<tantivy::Segment> {
    let mut segments = index.searchable_segments().map_err(broken)?;
    segments.pop().ok_or_else(|| broken("a segment is empty"))
}
