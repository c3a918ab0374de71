//! Replies, from answers that are read whole.

use std::collections::HashSet;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::call::Call;
use crate::failure::{self, unreadable};
use crate::find::Pages;
use crate::frame::Messages;
use crate::proto::{
    CommitReply, CountReply, DefineReply, ExplainReply, GetReply, Row, SummarizeReply, WriteReply, Written,
};
use crate::{Result, row};

/// Bytes of the rows that a Get is answered, unless the first has more. Clients take 4 MiB unless they are told otherwise.
const GET_BYTES: usize = 3 << 20;

/// Makes messages of an answer.
#[derive(Debug)]
pub struct Reply(pub(crate) Kind);

/// What the answer is to.
#[derive(Debug)]
pub(crate) enum Kind {
    Get,
    Page(Box<Pages>),
    Count,
    Summarize,
    Explain,
    Write,
    Commit {
        /// The keys of rows that were read as absent.
        missed: HashSet<String>,
    },
    Define,
}

/// What the answers have, each some of it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Told<'t> {
    #[serde(borrow)]
    rows: Vec<Option<row::Told<'t>>>,
    count: u64,
    columns: Vec<String>,
    #[serde(borrow)]
    groups: Vec<&'t RawValue>,
    explain: String,
    #[serde(borrow)]
    results: Vec<&'t RawValue>,
    revisions: Vec<Option<String>>,
    values: String,
    indexes: Vec<String>,
}

impl Reply {
    /// The messages, and what has to be asked next if they are not all.
    pub fn read(self, answer: &[u8]) -> Result<(Messages, Option<Call>)> {
        // A text of a message has to be UTF-8, and a producer's may be broken.
        let text = String::from_utf8_lossy(answer);
        let told = || parse::<Told>(&text);
        let messages = match self.0 {
            Kind::Page(pages) => return pages.read(&text),
            Kind::Get => Messages::of(&got(told()?.rows)?),
            Kind::Count => Messages::of(&CountReply { count: told()?.count }),
            Kind::Explain => Messages::of(&ExplainReply { plan: told()?.explain }),
            Kind::Summarize => {
                let Told { columns, groups, .. } = told()?;
                let groups = groups.iter().map(|group| group.get().to_owned()).collect();
                Messages::of(&SummarizeReply { columns, groups })
            }
            Kind::Write => {
                let results = told()?.results.into_iter().map(written).collect::<Result<_>>()?;
                Messages::of(&WriteReply { results })
            }
            Kind::Commit { .. } => {
                let revisions = told()?.revisions.into_iter().map(Option::unwrap_or_default).collect();
                Messages::of(&CommitReply { revisions })
            }
            Kind::Define => {
                let Told { values, indexes, .. } = told()?;
                Messages::of(&DefineReply { values, indexes })
            }
        };
        Ok((messages, None))
    }
}

pub(crate) fn parse<'t, T: Deserialize<'t>>(text: &'t str) -> Result<T> {
    serde_json::from_str(text).map_err(unreadable)
}

fn got(told: Vec<Option<row::Told<'_>>>) -> Result<GetReply> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for row in told {
        let row = row.map_or_else(|| Ok(Row::default()), row::Told::into_row)?;
        bytes += row::bytes(&row);
        if bytes > GET_BYTES && !rows.is_empty() {
            break;
        }
        rows.push(row);
    }
    Ok(GetReply { rows })
}

fn written(result: &RawValue) -> Result<Written> {
    #[derive(Deserialize)]
    struct Done {
        revision: Option<String>,
        #[serde(default)]
        value: i64,
        error: Option<String>,
    }
    let done: Done = parse(result.get())?;
    let failure = done.error.map(|_| parse::<failure::Told>(result.get())).transpose()?;
    Ok(Written {
        revision: done.revision.unwrap_or_default(),
        number: done.value,
        failure: failure.map(|told| told.into_failure(None)),
    })
}
