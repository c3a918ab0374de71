//! A test fixture: table `t` in a temporary SQLite file, with an exporter and a separate connection.

use files::{Layout, Settings, Spool};
use tempfile::TempDir;

use super::sqlite::{Record, spooled};
use crate::session::{Access, Session};
use crate::value::{Cell, to_json};
use crate::{Address, Extent, Position, Result, Sink, TableAddress, WriteOptions, WriteResult, column_type::Kind};

pub(super) struct Target {
    folder: TempDir,
    address: TableAddress,
    session: Session,
    sink: Option<Sink>,
    /// The exported table's `kv.columns`.
    pub(super) columns: &'static str,
}

impl Target {
    pub(super) async fn new(schema: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let address = Address::named(&format!("sqlite:{}/test.db", folder.path().display()), None);
        let address = address.unwrap().unwrap().table(None, "t").unwrap();
        let mut session = Session::open(&address.address, Access::Write).await.unwrap();
        session
            .execute_batch(&format!("PRAGMA synchronous = OFF; {schema}"))
            .await
            .unwrap();
        Target {
            folder,
            address,
            session,
            sink: None,
            columns: "",
        }
    }

    pub(super) fn restart(&mut self) {
        self.sink = None;
    }

    /// Writes the snapshot if the table has no position yet, and otherwise a batch of changes.
    pub(super) async fn follow(&mut self, records: &[Record]) -> Result<WriteResult> {
        let mut sink = match self.sink.take() {
            Some(sink) => sink,
            None => Sink::open(&self.address).await?,
        };
        let before = sink.position().await?;
        let (spool, extent) = match before {
            Some(_) => (Spool::of_changes(self.folder.path(), 0), Extent::Changes),
            None => (Spool::new(self.folder.path(), 0), Extent::Rows),
        };
        let writing = WriteOptions {
            layout: Layout::of(&Settings::from([("kv.columns".into(), self.columns.into())]), 1).unwrap(),
            keys: Vec::new(),
            extent,
            allows_loss: false,
            before,
            after: Some(Position::new("t".into(), "id".into(), vec![0], 0)),
        };
        let written = sink.write(spooled(spool.unwrap(), records), writing).await?;
        self.sink = Some(sink);
        Ok(written)
    }

    pub(super) async fn put(&mut self, rows: &[(&str, &str)]) -> Result<WriteResult> {
        let records = rows
            .iter()
            .map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())));
        self.follow(&records.collect::<Vec<_>>()).await
    }

    pub(super) async fn run(&mut self, sql: &str) {
        self.session.execute_batch(sql).await.unwrap();
    }

    /// Each row as its cells with spaces between them.
    pub(super) async fn rows(&mut self, sql: &str) -> Vec<String> {
        let shown = |cell: &Cell| match cell {
            Cell::Text(text) => text.clone(),
            other => to_json(other, Kind::Any),
        };
        let rows = self.session.query(sql, &[]).await.unwrap();
        rows.iter()
            .map(|row| row.iter().map(shown).collect::<Vec<_>>().join(" "))
            .collect()
    }
}
