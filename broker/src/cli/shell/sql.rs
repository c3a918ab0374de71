//! A question in SQL, and its answer as a table.

use axum::http::{HeaderMap, HeaderValue, Method, header};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::cli::door::{Asked, Door};
use crate::cli::error::ToolError;
use crate::cli::output::{Cell, OutputArgs, Page, Report};

#[derive(Serialize, Deserialize)]
struct Answer {
    columns: Vec<Column>,
    rows: Vec<Vec<Box<RawValue>>>,
}

#[derive(Serialize, Deserialize)]
struct Column {
    name: String,
}

/// Asks, and prints the answer.
pub(super) async fn run(door: &Door, query: String) -> Result<(), ToolError> {
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    let asked = Asked {
        method: Method::POST,
        path: "/sql".to_owned(),
        headers: HeaderMap::from_iter([(header::CONTENT_TYPE, kind)]),
        body: query.into(),
    };
    let answer: Answer = super::carry_out::read(&door.ask(asked).await?.body)?;
    OutputArgs::default().show(&answer)
}

impl Report for Answer {
    fn draw(&self, page: &mut Page) {
        let cell = |value: &RawValue| match serde_json::from_str::<Option<String>>(value.get()) {
            Ok(text) => Cell::some(text),
            Err(_) => Cell::plain(value.get()),
        };
        let names: Vec<_> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let rows = self
            .rows
            .iter()
            .map(|row| row.iter().map(|value| cell(value)).collect());
        page.table(&names, rows.collect());
        page.line(Cell::dim(match self.rows.len() {
            1 => "1 row".to_owned(),
            count => format!("{count} rows"),
        }));
    }
}
