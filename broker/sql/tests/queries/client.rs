//! A client of the extended query protocol, and a source that records its calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use async_trait::async_trait;
use bytes::{Buf, BufMut, Bytes};
use futures_util::{FutureExt, TryStreamExt};
use model::columns::Columns;
use model::{Condition, Find, Index, Test, Value};
use parking_lot::Mutex;
use sql::{At, Chunks, Engine, PointReader, Record, Records, Result, Source, Topic, Wanted};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::Notify;
use values::Type;

use super::memory::{Memory, SECRET};
use super::protocol::message;

pub(super) struct Client {
    pub(super) stream: DuplexStream,
    pub(super) key: sql::postgres::Key,
}

impl Client {
    pub(super) async fn connect(engine: &Arc<Engine>, source: &Arc<Observed>) -> Self {
        let ((stream, server), engine, source) = (tokio::io::duplex(64 << 10), engine.clone(), source.clone());
        tokio::spawn(async move { sql::postgres::serve(&engine, server, source, &[], None).await });
        let mut client = Client { stream, key: [0; 8] };
        client.result().await.unwrap();
        client
    }

    pub(super) async fn run(&mut self, query: &str, parameters: &[&str]) -> std::result::Result<String, String> {
        self.send(query, parameters).await;
        self.result().await
    }

    /// The parameter `NULL` is sent as NULL.
    pub(super) async fn send(&mut self, query: &str, parameters: &[&str]) {
        let mut bind = vec![0; 4];
        bind.put_u16(parameters.len() as u16);
        for parameter in parameters {
            let text = Some(*parameter).filter(|it| *it != "NULL");
            bind.put_i32(text.map_or(-1, |it| it.len() as i32));
            bind.put_slice(text.unwrap_or_default().as_bytes());
        }
        bind.put_u16(0);
        let messages = [
            message(b'P', format!("\0{query}\0\0\0").as_bytes()),
            message(b'B', &bind),
            message(b'D', b"P\0"),
            message(b'E', &[0; 5]),
            message(b'S', b""),
        ];
        self.stream.write_all(&messages.concat()).await.unwrap();
    }

    /// Returns the column types and the rows, separated by semicolons, or a SQLSTATE.
    pub(super) async fn result(&mut self) -> std::result::Result<String, String> {
        let (mut lines, mut error) = (Vec::new(), None);
        loop {
            match self.message().await {
                (b'Z', _) => return error.map_or(Ok(lines.join(";")), Err),
                (b'K', mut body) => body.copy_to_slice(&mut self.key),
                (b'E', body) => error = body.split(|it| *it == 0).find_map(|it| it.strip_prefix(b"C")).map(text),
                (tag @ (b'T' | b'D'), mut body) => {
                    let read = if tag == b'T' { column_type } else { cell };
                    lines.push(Vec::from_iter((0..body.get_u16()).map(|_| read(&mut body))).join(","));
                }
                _ => {}
            }
        }
    }

    pub(super) async fn message(&mut self) -> (u8, Bytes) {
        let tag = self.stream.read_u8().await.unwrap();
        let mut body = vec![0; self.stream.read_u32().await.unwrap() as usize - 4];
        self.stream.read_exact(&mut body).await.unwrap();
        (tag, body.into())
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn column_type(body: &mut Bytes) -> String {
    while body.get_u8() != 0 {}
    Type::by_oid(body.split_to(18).slice(6..).get_u32())
        .unwrap()
        .short_name()
}

fn cell(body: &mut Bytes) -> String {
    usize::try_from(body.get_i32()).map_or("NULL".to_owned(), |length| text(&body.split_to(length)))
}

#[derive(Default)]
pub(super) struct Observed {
    pub(super) memory: Mutex<Arc<Memory>>,
    pub(super) is_denied: AtomicBool,
    pub(super) is_revoked: AtomicBool,
    /// If set, the next read notifies `stalled` and never returns.
    pub(super) is_stalled: AtomicBool,
    pub(super) stalled: Notify,
    calls: Mutex<Vec<String>>,
}

impl Observed {
    pub(super) fn new(memory: Memory) -> Arc<Self> {
        Arc::new(Observed {
            memory: Arc::new(memory).into(),
            ..Observed::default()
        })
    }

    /// The calls since the last time. Those on the engine's threads begin with `sql:`.
    pub(super) fn take_calls(&self) -> String {
        std::mem::take(&mut *self.calls.lock()).join(" ")
    }

    fn record(&self, call: &str) -> Arc<Memory> {
        let thread = if std::thread::current().name() == Some("sql") {
            "sql:"
        } else {
            ""
        };
        self.calls.lock().push(format!("{thread}{call}"));
        self.memory.lock().clone()
    }
}

#[async_trait]
impl Source for Observed {
    fn user(&self) -> String {
        self.memory.lock().user()
    }

    async fn admit(&self) -> Result<()> {
        if self.is_revoked.load(Relaxed) {
            return Err(sql::Fault::Unauthenticated.because("revoked"));
        }
        self.record("admit").admit().await
    }

    fn topics(&self) -> Vec<Topic> {
        self.record("topics").topics()
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        self.record("topic").topic(name).await
    }

    fn may_read(&self, name: &str, audits: bool) -> Result<()> {
        let name = if self.is_denied.load(Relaxed) { SECRET } else { name };
        self.record(if audits { "may_read" } else { "unaudited" })
            .may_read(name, audits)
    }

    async fn offsets(&self, topic: &Topic, at: At) -> Result<Vec<i64>> {
        self.record("offsets").offsets(topic, at).await
    }

    async fn read(&self, topic: &Topic, wanted: Wanted) -> Result<Chunks> {
        if self.is_stalled.swap(false, Relaxed) {
            self.stalled.notify_one();
            std::future::pending::<()>().await;
        }
        self.record("read").read(topic, wanted).await
    }

    fn point_reader(
        self: Arc<Self>,
        table: &Topic,
        columns: Option<Arc<Columns>>,
        index: Option<Index>,
    ) -> Option<Box<dyn PointReader>> {
        Some(Box::new(Reader {
            source: self,
            table: table.clone(),
            columns,
            index,
        }))
    }

    fn declared_columns(&self, topic: &Topic) -> Option<Arc<Columns>> {
        self.memory.lock().declared_columns(topic)
    }

    async fn version(&self, table: &Topic) -> Option<u64> {
        self.record("version").version(table).await
    }
}

struct Reader {
    source: Arc<Observed>,
    table: Topic,
    columns: Option<Arc<Columns>>,
    index: Option<Index>,
}

impl Reader {
    fn read(&self, find: Find) -> Option<Vec<Record>> {
        let memory = self.source.record("point");
        let table = memory.topics().into_iter().find(|it| it.is_same_table(&self.table))?;
        if self.source.is_stalled.load(Relaxed) || memory.declared_columns(&table) != self.columns {
            return None;
        }
        let chunks = memory.read(&table, Wanted::Rows(find.into())).now_or_never()?.ok()?;
        let records = chunks.map_ok(|chunk| match chunk {
            Records::Owned(records) => records,
            Records::Shared(_) => unreachable!("`Memory` owns its rows"),
        });
        records.try_concat().now_or_never()?.ok()
    }
}

impl PointReader for Reader {
    fn get(&mut self, key: &[u8]) -> Option<Vec<Record>> {
        self.read(Find {
            key: Some(key.to_vec()),
            ..Find::all(Condition::All)
        })
    }

    fn candidates(&mut self, values: &[Value]) -> Option<Vec<Record>> {
        let fields = self.index.as_ref()?.fields().iter().zip(values);
        let tests = fields.map(|(field, value)| Condition::test(field.clone(), Test::Eq(value.clone())));
        self.read(Find::all(tests.fold(Condition::All, |all, test| all & test)))
    }
}
