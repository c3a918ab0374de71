//! Replies, from answers that come line by line: rows in no order, and the events of a watch.

use tonic::{Code, Status};

use crate::Result;
use crate::failure::{self, failed};
use crate::frame::Messages;
use crate::proto::change::Kind;
use crate::proto::{Change, Row};
use crate::reply::parse;
use crate::row::{self, Told};

/// Makes messages of an answer's pieces, wherever these are cut.
#[derive(Debug)]
pub struct Lines {
    table: String,
    /// The beginning of a line.
    rest: Vec<u8>,
    /// Of a watch: what has come of the next event.
    event: Option<Event>,
}

#[derive(Debug, Default)]
struct Event {
    name: String,
    id: String,
}

impl Lines {
    pub(crate) fn of_rows(table: String) -> Self {
        Lines {
            table,
            rest: Vec::new(),
            event: None,
        }
    }

    pub(crate) fn of_changes(table: String) -> Self {
        Lines {
            event: Some(Event::default()),
            ..Lines::of_rows(table)
        }
    }

    /// The table that is read.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// The messages for the lines that a piece completes, and the error that ends the call behind them, if there is one.
    pub fn read(&mut self, piece: &[u8]) -> (Messages, Result<()>) {
        let mut messages = Messages::default();
        let Some(last) = piece.iter().rposition(|byte| *byte == b'\n') else {
            self.rest.extend_from_slice(piece);
            return (messages, Ok(()));
        };
        let mut whole = std::mem::replace(&mut self.rest, piece[last + 1..].to_vec());
        whole.extend_from_slice(&piece[..last]);
        let (text, mut rows) = (String::from_utf8_lossy(&whole), Vec::new());
        let read = text.lines().try_for_each(|line| match &mut self.event {
            Some(event) => event.read(line, &mut messages),
            None => row(line).map(|row| rows.push(row)),
        });
        if !rows.is_empty() {
            let last = row::push_all_but_last(rows, &mut messages);
            messages.push(&row::reply(last));
        }
        (messages, read)
    }

    /// How the call ends where the answer has.
    pub fn end(&self) -> Result<()> {
        match self.event.is_none() && self.rest.is_empty() {
            true => Ok(()),
            false => Err(self.broken()),
        }
    }

    /// How it ends where the answer is broken off.
    pub fn broken(&self) -> Status {
        let message = match self.event {
            Some(_) => "the watch has ended at this node: go on after the last place",
            None => "the rows could not be sent to their end: search again",
        };
        failed(Code::Unavailable, "unavailable", message)
    }
}

/// A line is a row, or the error that ends them.
fn row(line: &str) -> Result<Row> {
    match parse::<Told>(line) {
        Ok(told) => told.into_row(),
        Err(_) => Err(parse::<failure::Told>(line)?.into_failure(None).into()),
    }
}

impl Event {
    /// Its data comes last.
    fn read(&mut self, line: &str, messages: &mut Messages) -> Result<()> {
        match line.split_once(':') {
            Some(("event", name)) => self.name = name.trim().to_owned(),
            Some(("id", id)) => self.id = id.trim().to_owned(),
            Some(("data", data)) => messages.push(&self.change(data)?),
            _ => {}
        }
        Ok(())
    }

    fn change(&self, data: &str) -> Result<Change> {
        let told = matches!(&*self.name, "put" | "delete").then(|| parse::<Told>(data));
        let told = told.transpose()?;
        let kind = match &*self.name {
            "put" => Kind::Put,
            "delete" if told.as_ref().is_some_and(|told| told.expired) => Kind::Expire,
            "delete" => Kind::Delete,
            "restart" => Kind::Restart,
            _ => Kind::Place,
        };
        Ok(Change {
            kind: kind.into(),
            row: told.map(Told::into_row).transpose()?,
            place: self.id.clone(),
        })
    }
}
