//! Parses and binds a query, and opens the tables that it references if the user may read them.
//!
//! A query is first bound to declared columns alone. If that fails, it gets sampled fields too, and then the inferred types of the
//! columns that it misuses: imports and views declare columns automatically, which must not break a query. For the same reason,
//! the registry's arrays, JSON, bytes and UUIDs get their types only if all of that fails.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use values::Session;

use crate::bind::{BindOutcome, BoundQuery, Table, TableName, Trace, bind};
use crate::catalog::Catalog;
use crate::execute::Runtime;
use crate::job::Job;
use crate::parse::{NamesAndLiterals, parse};
use crate::read::{Column, FieldType, Sampling, TopicSchema, TopicTable};
use crate::{Error, Fault, Result, Source, Topic};

const INFORMATION_SCHEMA: &str = "information_schema";

/// The tables of one query.
struct OpenTables<'j> {
    job: &'j Job,
    tables: HashMap<TableName, Table>,
    /// For each table, the declared fields that are read as if they were not declared.
    untyped: HashMap<TableName, HashSet<String>>,
    /// Whether the query was rejected with some of the registry's fields as text.
    uses_all_types: bool,
}

/// Whether other columns or types could make the query valid.
fn depends_on_columns(error: &Error) -> bool {
    matches!(
        error.fault,
        Fault::Syntax | Fault::Invalid | Fault::NoColumn | Fault::Unsupported | Fault::Data
    )
}

pub(crate) async fn prepare(job: &Job) -> Result<(BoundQuery, Arc<Runtime>)> {
    let (query, mut references) = parse(&job.query.tokens, &job.cancellation)?;
    let texts = job
        .query
        .parameters
        .iter()
        .filter_map(|parameter| str::from_utf8(parameter.bytes.as_ref()?).ok());
    references.literals.extend(texts.map(str::to_owned));
    let (runtime, catalog) = new_runtime(job);
    // Load the columns now, because functions cannot wait for I/O.
    if job.query.has_word("has_column_privilege") {
        catalog.columns(&references.literals).await?;
    }
    let mut open = OpenTables {
        job,
        tables: HashMap::new(),
        untyped: HashMap::new(),
        uses_all_types: false,
    };
    let mut first_error = None;
    loop {
        job.cancellation.check()?;
        let mut trace = Trace::default();
        match bind(&query, &job.query.parameters, &open.tables, &runtime, &mut trace) {
            Ok(BindOutcome::NeedsTable(name)) => open.open(name, &catalog, &references).await?,
            Ok(BindOutcome::Done(bound)) => {
                let hides_key = trace.names_key && open.has_key_field().await?;
                let is_sampled = (hides_key || trace.needs_all_fields || trace.has_uncertain_name)
                    && open.sample(Sampling::Cached, trace.has_uncertain_name).await?;
                if !is_sampled {
                    return Ok((bound, runtime));
                }
            }
            Err(error) if !depends_on_columns(&error) => return Err(error),
            Err(error) => {
                let is_sampled = open.sample(Sampling::Cached, true).await?
                    || (error.fault == Fault::NoColumn && open.sample(Sampling::Fresh, true).await?);
                if !is_sampled {
                    let first = first_error.get_or_insert(error);
                    let is_suspect = |table: &TableName, at, _: &Column| trace.suspects.contains(&(table.clone(), at));
                    if !open.ignore_types(is_suspect) && !open.ignore_types(|_, _, _| true) {
                        if !open.use_all_types() {
                            return Err(first.clone());
                        }
                        first_error = None;
                    }
                }
            }
        }
        open.update_columns(&references);
    }
}

/// Returns the context of one execution, and the catalog that it sees.
pub(crate) fn new_runtime(job: &Job) -> (Arc<Runtime>, Arc<Catalog>) {
    let now = now();
    let catalog = Catalog::new(job, now);
    let session = Session {
        zone: job.settings.zone(),
        now: job.settings.transaction_start.unwrap_or(now),
        max_value_bytes: job.shared.max_value_bytes,
        objects: catalog.clone(),
    };
    (Runtime::new(session, job), catalog)
}

/// The current time as a `timestamptz`.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_micros() as i64)
}

impl OpenTables<'_> {
    async fn open(&mut self, name: TableName, catalog: &Catalog, references: &NamesAndLiterals) -> Result<()> {
        let catalog_table = match name.schema.as_deref() {
            None if name.name.starts_with("pg_") => catalog.table(&name.name, &references.literals).await?,
            Some(INFORMATION_SCHEMA) => {
                catalog
                    .table(&format!("{INFORMATION_SCHEMA}.{}", name.name), &references.literals)
                    .await?
            }
            _ => None,
        };
        let table = match catalog_table {
            Some(table) => table,
            None => Table::Topic(self.open_topic(&name, references.relations > 1).await?),
        };
        self.tables.insert(name, table);
        Ok(())
    }

    async fn open_topic(&self, name: &TableName, may_be_joined: bool) -> Result<TopicTable> {
        let (source, schemas) = (self.job.source.clone(), self.job.shared.schemas.clone());
        let topic = find_topic(&*source, name).await?;
        Ok(TopicTable {
            fields: Arc::new(TopicSchema::load(&*source, &schemas, &topic, Sampling::None).await?),
            table_rows: match topic.is_table && may_be_joined {
                true => source.row_count(&topic).await,
                false => None,
            },
            source,
            schemas,
            topic: Arc::new(topic),
            columns: Arc::default(),
            top: None,
        })
    }

    /// Returns whether any topic lacked such a sample.
    async fn sample(&mut self, wanted: Sampling, includes_strict: bool) -> Result<bool> {
        let mut is_changed = false;
        for table in self.tables.values_mut() {
            if let Table::Topic(table) = table
                && table.fields.sampling < wanted
                && (includes_strict || !table.fields.is_strict())
            {
                table.fields = Arc::new(TopicSchema::load(&*table.source, &table.schemas, &table.topic, wanted).await?);
                is_changed = true;
            }
        }
        Ok(is_changed)
    }

    /// Whether a topic that was not sampled has a field `key`. Lookups by key are frequent, so this ignores the writes since the last
    /// sample.
    async fn has_key_field(&self) -> Result<bool> {
        for table in self.tables.values() {
            if let Table::Topic(table) = table
                && table.fields.sampling == Sampling::None
                && !table.fields.is_strict()
            {
                let mut schema = TopicSchema::cached(&*table.source, &table.schemas, &table.topic);
                if schema.sampling == Sampling::None {
                    schema = TopicSchema::load(&*table.source, &table.schemas, &table.topic, Sampling::Cached).await?;
                }
                if schema.has_undeclared_field("key") {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Ignores the declarations of the chosen columns, unless they are strict. Returns whether that changes anything.
    fn ignore_types(&mut self, is_chosen: impl Fn(&TableName, usize, &Column) -> bool) -> bool {
        let mut is_changed = false;
        for (name, table) in &self.tables {
            let Table::Topic(table) = table else { continue };
            for (at, column) in table.columns.iter().enumerate() {
                if let Some((field, FieldType::Declared(_))) = column.field()
                    && !table.fields.is_strict()
                    && is_chosen(name, at, column)
                {
                    is_changed |= self.untyped.entry(name.clone()).or_default().insert(field.to_owned());
                }
            }
        }
        is_changed
    }

    /// Starts over with all of the registry's types. Returns whether that can change anything.
    fn use_all_types(&mut self) -> bool {
        let is_registered = |table: &Table| matches!(table, Table::Topic(it) if it.fields.is_from_registry && it.fields.declared.is_some());
        self.untyped.clear();
        !std::mem::replace(&mut self.uses_all_types, true) && self.tables.values().any(is_registered)
    }

    fn update_columns(&mut self, references: &NamesAndLiterals) {
        for (name, table) in &mut self.tables {
            if let Table::Topic(table) = table {
                let untyped = self.untyped.entry(name.clone()).or_default();
                table.columns = table
                    .fields
                    .columns(&table.topic, &references.paths, untyped, self.uses_all_types)
                    .into();
            }
        }
    }
}

/// Finds a topic by exact name, or else by a unique case-insensitive match. An unauthorized user cannot learn whether
/// the topic exists.
async fn find_topic(source: &dyn Source, TableName { schema, name }: &TableName) -> Result<Topic> {
    let missing = || Fault::NoTopic.because(format!("table or topic '{name}' does not exist; see SHOW TABLES"));
    if schema.as_deref() == Some(INFORMATION_SCHEMA) {
        return Err(missing());
    }
    let topic = source.topic(name).await?.or_else(|| {
        let mut matches = source
            .topics()
            .into_iter()
            .filter(|it| it.name.eq_ignore_ascii_case(name));
        matches.next().filter(|_| matches.next().is_none())
    });
    source.may_read(topic.as_ref().map_or(name, |topic| &topic.name), true)?;
    topic.ok_or_else(missing)
}
