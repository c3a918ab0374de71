//! `pg_catalog` and `information_schema` with PostgreSQL 15's columns, and the system information functions.
//!
//! Invariant: the catalog lists a topic only if the user may describe it, and its fields only if the user may read it.
//!
//! Each topic is a table in the schema `public`, without defaults or comments. Its only index is that of a declared primary key.

mod builtin;
mod functions;
mod keys;
mod objects;
mod privileges;
mod tables;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use model::KeyPartitioner;
use tokio::sync::OnceCell;
use values::{Type, Value};

use crate::bind::Table;
use crate::cancellation::Cancellation;
use crate::execute::arrays;
use crate::job::Job;
use crate::read::{Sampling, SchemaCache, TopicSchema};
use crate::settings::Settings;
use crate::{Result, Source, Topic};
use builtin::{Attribute, Row, TABLE_DEFS, TableDef};
use keys::PrimaryKey;

pub(crate) use functions::functions;
pub(crate) use objects::declared_type_name;

const PG_CATALOG: &str = "pg_catalog";
const PUBLIC: &str = "public";
/// The role that owns everything, and its OID.
const OWNER: &str = "weir";
const OWNER_OID: i64 = 10;
/// PostgreSQL reserves the OIDs below this one.
const FIRST_OID: i64 = 16_384;
const OID_COUNT: i32 = 1 << 29;
const USER_OID: i64 = FIRST_OID - 1;
const DATABASE_OID: i64 = 5;
/// Longer strings do not fit the type `name`.
const MAX_NAME_BYTES: usize = 63;
/// The timeout for sampling a topic that the query does not name, so that a leaderless topic does not block a listing
/// of all columns.
const SCHEMA_SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The catalog as one query sees it.
pub(crate) struct Catalog {
    source: Arc<dyn Source>,
    schemas: Arc<SchemaCache>,
    settings: Settings,
    options: values::Options,
    cancellation: Cancellation,
    /// When the query began, as a `timestamptz`.
    started: i64,
    classes: OnceLock<PgClasses>,
    keys: OnceLock<BTreeMap<i64, PrimaryKey>>,
    columns: OnceCell<ColumnsByClass>,
}

/// The columns of each class, in the order of [`PgClasses::all`].
pub(crate) struct ColumnsByClass(Vec<Vec<Attribute>>);

/// A row of `pg_class`.
struct PgClass {
    oid: i64,
    schema: &'static str,
    name: String,
    kind: ClassKind,
}

enum ClassKind {
    Builtin(&'static TableDef),
    Topic(Topic),
}

#[derive(Default)]
struct PgClasses {
    all: Vec<PgClass>,
    by_oid: HashMap<i64, usize>,
    by_name: HashMap<(&'static str, String), usize>,
}

impl Catalog {
    pub(crate) fn new(job: &Job, now: i64) -> Arc<Self> {
        let mut settings = Settings::clone(&job.settings);
        settings.user = job.source.user();
        Arc::new(Catalog {
            source: job.source.clone(),
            schemas: job.shared.schemas.clone(),
            cancellation: job.cancellation.clone(),
            options: settings.options(),
            settings,
            started: now,
            classes: OnceLock::new(),
            keys: OnceLock::new(),
            columns: OnceCell::new(),
        })
    }

    /// Builds a catalog table. `name` is qualified only for `information_schema`. `literals` are the query's literals,
    /// which show the topics that it names.
    pub(crate) async fn table(&self, name: &str, literals: &HashSet<String>) -> Result<Option<Table>> {
        let name = name.split_once('.').unwrap_or((PG_CATALOG, name));
        let Some(layout) = TABLE_DEFS.iter().find(|layout| (layout.schema, layout.name) == name) else {
            return Ok(None);
        };
        let columns = match tables::is_column_catalog(layout) {
            true => self.columns(literals).await?.0.as_slice(),
            false => &[],
        };
        let rows = tables::rows(layout, self, columns);
        let rows: Vec<_> = rows
            .into_iter()
            .map(|row| values_in_column_order(layout, row))
            .collect();
        // Topics and fields can have longer names than PostgreSQL's tables and columns.
        let is_long =
            |at: usize| (rows.iter()).any(|row| matches!(&row[at], Value::Text(it) if it.len() > MAX_NAME_BYTES));
        let columns = layout.columns.iter().enumerate().map(|(at, column)| match column.of {
            Type::Name if is_long(at) => (column.name.clone(), Type::Text),
            of => (column.name.clone(), of),
        });
        let columns: Vec<_> = columns.collect();
        Ok(Some(Table::Catalog(arrays::memory_table(&columns, &rows)?, columns)))
    }

    pub(crate) async fn columns(&self, literals: &HashSet<String>) -> Result<&ColumnsByClass> {
        self.columns.get_or_try_init(|| self.sample_columns(literals)).await
    }

    /// A topic's OID is a hash of its name, so that it is the same for every query, node and build.
    fn classes(&self) -> &PgClasses {
        self.classes.get_or_init(|| {
            let (mut classes, mut topics) = (PgClasses::default(), self.source.topics());
            for layout in TABLE_DEFS.iter() {
                classes.add(
                    layout.oid,
                    layout.schema,
                    layout.name.to_owned(),
                    ClassKind::Builtin(layout),
                );
            }
            topics.sort_by(|one, other| one.name.cmp(&other.name));
            for topic in topics {
                let oid = FIRST_OID + i64::from(KeyPartitioner::Murmur2.partition(topic.name.as_bytes(), OID_COUNT));
                classes.add(oid, PUBLIC, topic.name.clone(), ClassKind::Topic(topic));
            }
            classes
        })
    }

    fn may_read(&self, class: &PgClass) -> bool {
        class.schema != PUBLIC || self.source.may_read(&class.name, false).is_ok()
    }

    /// The OID and name of each role. The user sees no other users.
    fn roles(&self) -> impl Iterator<Item = (i64, &str)> {
        let user = Some((USER_OID, self.settings.user.as_str())).filter(|(_, name)| *name != OWNER);
        [(OWNER_OID, OWNER)].into_iter().chain(user)
    }

    /// Returns the columns of each class. Topics that the query does not name may have an outdated sample.
    async fn sample_columns(&self, literals: &HashSet<String>) -> Result<ColumnsByClass> {
        let mut all = Vec::new();
        for class in &self.classes().all {
            let topic = match &class.kind {
                ClassKind::Topic(topic) => topic,
                ClassKind::Builtin(layout) => {
                    all.push(layout.columns.clone());
                    continue;
                }
            };
            let is_named = literals.contains(&topic.name) || literals.contains(&class.oid.to_string());
            let cached = TopicSchema::cached(&*self.source, &self.schemas, topic);
            let load = TopicSchema::load(&*self.source, &self.schemas, topic, Sampling::Cached);
            let schema = match cached.sampling {
                _ if !self.may_read(class) => TopicSchema::EMPTY,
                _ if is_named => load.await?,
                Sampling::None if !cached.is_strict() => {
                    match tokio::time::timeout(SCHEMA_SAMPLE_TIMEOUT, load).await {
                        Ok(Ok(schema)) => schema,
                        Ok(Err(_)) | Err(_) => cached,
                    }
                }
                _ => cached,
            };
            let columns = schema.visible_columns(topic).into_iter().map(|column| Attribute {
                of: column.sql_type(),
                declared: column.declared_type(),
                name: column.name,
                is_not_null: column.is_not_null,
            });
            all.push(columns.collect());
        }
        Ok(ColumnsByClass(all))
    }
}

impl PgClasses {
    fn add(&mut self, mut oid: i64, schema: &'static str, name: String, kind: ClassKind) {
        while self.by_oid.contains_key(&oid) {
            oid += 1;
        }
        self.by_oid.insert(oid, self.all.len());
        self.by_name.insert((schema, name.clone()), self.all.len());
        self.all.push(PgClass {
            oid,
            schema,
            name,
            kind,
        });
    }

    fn find_by_oid(&self, oid: i64) -> Option<&PgClass> {
        self.by_oid.get(&oid).map(|at| &self.all[*at])
    }

    fn find_by_name(&self, schema: &'static str, name: &str) -> Option<&PgClass> {
        self.by_name.get(&(schema, name.to_owned())).map(|at| &self.all[*at])
    }

    /// Whether the class can be referenced without its schema.
    fn is_visible(&self, class: &PgClass) -> bool {
        class.schema == PG_CATALOG || (class.schema == PUBLIC && self.find_by_name(PG_CATALOG, &class.name).is_none())
    }
}

impl PgClass {
    fn is_view(&self) -> bool {
        matches!(self.kind, ClassKind::Builtin(layout) if layout.is_view)
    }
}

/// A row's values in the order of its table's columns.
fn values_in_column_order(layout: &TableDef, row: Row) -> Vec<Value> {
    let mut cells: Vec<_> = layout.columns.iter().map(Attribute::default).collect();
    for (name, value) in row.0 {
        let at = layout.columns.iter().position(|column| column.name == name);
        cells[at.expect("rows name only their table's columns")] = value;
    }
    cells
}
