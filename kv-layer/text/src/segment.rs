//! An immutable inverted index over a set of rows.
//!
//! Invariant: tantivy's document id is the index into `rows`, even after a merge.

use std::sync::Arc;

use model::{Found, Result, TermStatistics, Weights, each_word};
use tantivy::directory::{OwnedBytes, RamDirectory};
use tantivy::fastfield::{AliveBitSet, write_alive_bitset};
use tantivy::indexer::merge_filtered_segments;
use tantivy::postings::Postings;
use tantivy::schema::{Field, IndexRecordOption, Schema, TextFieldIndexing, TextOptions};
use tantivy::{
    BitSet, DocSet, Index, IndexSettings, InvertedIndexReader, SegmentReader, SingleSegmentIndexWriter, TERMINATED,
    TantivyDocument, Term,
};

use crate::index_error;

/// The only field in the tantivy schema.
const WORDS_FIELD: Field = Field::from_field_id(0);
/// The memory budget with which tantivy's writer starts.
const WRITER_MEMORY_BYTES: usize = 1 << 20;
/// Approximate memory per segment, in addition to its files and rows.
const SEGMENT_OVERHEAD_BYTES: usize = 16 << 10;

/// Identifies one version of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The hash of the row's key.
    pub key: [u8; 11],
    /// The offset of the record.
    pub offset: i64,
}

/// A row version and its word count.
pub(crate) type Row = (Mark, u32);

/// Builds a [`Segment`].
#[derive(Default)]
pub struct Builder {
    /// Created when the first row is added.
    writer: Option<(SingleSegmentIndexWriter, RamDirectory)>,
    rows: Vec<Row>,
}

/// Maps each word to the rows that contain it.
pub struct Segment {
    pub(crate) files: RamDirectory,
    pub(crate) rows: Vec<Row>,
    pub(crate) index: Index,
    words: Arc<InvertedIndexReader>,
    /// The total word count of all rows.
    length: u64,
    size: usize,
}

fn settings() -> IndexSettings {
    IndexSettings {
        docstore_compress_dedicated_thread: false,
        ..IndexSettings::default()
    }
}

fn new_writer() -> Result<(SingleSegmentIndexWriter, RamDirectory)> {
    let indexing = TextFieldIndexing::default()
        .set_tokenizer("whitespace")
        .set_fieldnorms(false)
        .set_index_option(IndexRecordOption::WithFreqs);
    let mut schema = Schema::builder();
    schema.add_text_field("words", TextOptions::default().set_indexing_options(indexing));
    let files = RamDirectory::create();
    let index = Index::builder().schema(schema.build()).settings(settings());
    let writer = index.single_segment_index_writer(files.clone(), WRITER_MEMORY_BYTES);
    Ok((writer.map_err(index_error)?, files))
}

impl Builder {
    /// Indexes a row's field value. A row without words is not stored.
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
            none => none.insert(new_writer()?),
        };
        let mut document = TantivyDocument::new();
        document.add_text(WORDS_FIELD, words);
        writer.add_document(document).map_err(index_error)?;
        self.rows.push((mark, length));
        Ok(())
    }

    /// Returns the segment, or `None` if it has no rows.
    pub fn finish(self) -> Result<Option<Segment>> {
        let Some((writer, files)) = self.writer else {
            return Ok(None);
        };
        writer.finalize().map_err(index_error)?;
        Segment::open(files, self.rows).map(Some)
    }
}

impl Segment {
    pub(crate) fn open(files: RamDirectory, mut rows: Vec<Row>) -> Result<Self> {
        let index = Index::open(files.clone()).map_err(index_error)?;
        let reader = SegmentReader::open(&single_segment(&index)?).map_err(index_error)?;
        if reader.max_doc() as usize != rows.len() {
            return Err(index_error("a segment's row count is inconsistent"));
        }
        rows.shrink_to_fit();
        Ok(Segment {
            words: reader.inverted_index(WORDS_FIELD).map_err(index_error)?,
            length: rows.iter().map(|(_, length)| u64::from(*length)).sum(),
            size: files.total_mem_usage() + size_of_val(&rows[..]) + SEGMENT_OVERHEAD_BYTES,
            files,
            rows,
            index,
        })
    }

    /// Merges the live rows of several segments. Returns `None` if there are none.
    pub(crate) fn merge(segments: &[Arc<Segment>], is_live: &impl Fn(&Mark) -> bool) -> Result<Option<Self>> {
        let (mut rows, mut parts, mut alive_sets) = (Vec::new(), Vec::new(), Vec::new());
        for segment in segments {
            let (before, mut live) = (rows.len(), BitSet::with_max_value(segment.rows.len() as u32));
            for (doc, row) in (0..).zip(&segment.rows).filter(|(_, (mark, _))| is_live(mark)) {
                live.insert(doc);
                rows.push(*row);
            }
            if rows.len() > before {
                let mut bytes = Vec::new();
                write_alive_bitset(&live, &mut bytes).map_err(index_error)?;
                alive_sets.push(Some(AliveBitSet::open(OwnedBytes::new(bytes))));
                parts.push(single_segment(&segment.index)?);
            }
        }
        if rows.is_empty() {
            return Ok(None);
        }
        let files = RamDirectory::create();
        merge_filtered_segments(&parts, settings(), alive_sets, files.clone()).map_err(index_error)?;
        Segment::open(files, rows).map(Some)
    }

    /// Approximate memory use in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Adds this segment's document frequencies to `statistics`. Dead rows are included.
    pub fn count(&self, words: &[String], statistics: &mut TermStatistics) -> Result<()> {
        statistics.rows += self.rows.len() as u64;
        statistics.length += self.length;
        for (word, rows) in words.iter().zip(&mut statistics.each) {
            *rows += u64::from(
                self.words
                    .doc_freq(&Term::from_field_text(WORDS_FIELD, word))
                    .map_err(index_error)?,
            );
        }
        Ok(())
    }

    /// Calls `emit` with each row that contains all the words, and its score.
    pub fn find(&self, words: &[String], weights: &Weights, mut emit: impl FnMut(Mark, u64)) -> Result<()> {
        let mut postings = Vec::with_capacity(words.len());
        for word in words {
            let term = Term::from_field_text(WORDS_FIELD, word);
            match self.words.read_postings(&term, IndexRecordOption::WithFreqs) {
                Ok(Some(list)) => postings.push(list),
                Ok(None) => return Ok(()),
                Err(error) => return Err(index_error(error)),
            }
        }
        let mut counts = vec![0; postings.len()];
        // Leapfrog intersection: no remaining match is below `doc`, so each posting list seeks to it.
        let mut doc = if postings.is_empty() { TERMINATED } else { 0 };
        while doc != TERMINATED {
            let candidate = doc;
            for list in &mut postings {
                doc = match list.doc() < doc && doc != TERMINATED {
                    true => list.seek(doc),
                    false => doc.max(list.doc()),
                };
            }
            if doc == candidate {
                counts
                    .iter_mut()
                    .zip(&postings)
                    .for_each(|(count, list)| *count = list.term_freq());
                let (mark, length) = self.rows[doc as usize];
                emit(mark, weights.score(length, &counts));
                doc += 1;
            }
        }
        Ok(())
    }
}

fn single_segment(index: &Index) -> Result<tantivy::Segment> {
    let mut segments = index.searchable_segments().map_err(index_error)?;
    segments.pop().ok_or_else(|| index_error("a segment is empty"))
}
