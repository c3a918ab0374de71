//! Parses and binds a query, and opens the tables that it references if the user may read them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use values::Session;

use crate::bind::{BindOutcome, BoundQuery, Dialect, Table, TableName, bind};
use crate::catalog::Catalog;
use crate::execute::Runtime;
use crate::job::Job;
use crate::parse::{NamesAndLiterals, parse};
use crate::read::{TopicTable, columns};
use crate::{Error, Fault, Result, Source, Topic};

const INFORMATION_SCHEMA: &str = "information_schema";

/// Tries the preferred dialect, then the other. If both reject the query, the error is from the one that got further.
pub(crate) async fn prepare(job: &Job, preferred: Dialect) -> Result<(BoundQuery, Arc<Runtime>)> {
    let (mut tables, mut progress) = (HashMap::new(), [0, 0]);
    let first = prepare_in_dialect(job, preferred, &mut tables, &mut progress[0]).await;
    let other = match (&first, preferred) {
        (Ok((bound, _)), Dialect::Postgres) if bound.overflows => Dialect::DataFusion,
        (Err(error), Dialect::Postgres) if depends_on_dialect(error) => Dialect::DataFusion,
        (Err(error), Dialect::DataFusion) if depends_on_dialect(error) => Dialect::Postgres,
        _ => return first,
    };
    match prepare_in_dialect(job, other, &mut tables, &mut progress[1]).await {
        Err(error) if depends_on_dialect(&error) && (progress[1] <= progress[0] || first.is_ok()) => first,
        second => second,
    }
}

fn depends_on_dialect(error: &Error) -> bool {
    matches!(
        error.fault,
        Fault::Syntax | Fault::Invalid | Fault::NoColumn | Fault::Unsupported | Fault::Data
    )
}

async fn prepare_in_dialect(
    job: &Job,
    dialect: Dialect,
    tables: &mut HashMap<TableName, Table>,
    progress: &mut usize,
) -> Result<(BoundQuery, Arc<Runtime>)> {
    let (query, mut references) = parse(&job.query.tokens, dialect, &job.cancellation)?;
    let texts = job
        .query
        .parameters
        .iter()
        .filter_map(|parameter| str::from_utf8(parameter.bytes.as_ref()?).ok());
    references.literals.extend(texts.map(str::to_owned));
    let now = now();
    let catalog = Catalog::new(job, now);
    // Load the columns now, because functions cannot wait for I/O.
    if job.query.has_word("has_column_privilege") {
        catalog.columns(&references.literals).await?;
    }
    let session = Session {
        zone: job.settings.zone(),
        now: job.settings.transaction_start.unwrap_or(now),
        max_value_bytes: job.shared.max_value_bytes,
        objects: catalog.clone(),
    };
    let runtime = Runtime::new(session, job);
    loop {
        match bind(&query, dialect, &job.query.parameters, tables, &runtime, progress)? {
            BindOutcome::Done(bound) => return Ok((bound, runtime)),
            BindOutcome::NeedsTable(name) => {
                let table = open_table(job, &catalog, &name, &references).await?;
                tables.insert(name, table);
            }
        }
    }
}

/// The current time as a `timestamptz`.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_micros() as i64)
}

async fn open_table(job: &Job, catalog: &Catalog, name: &TableName, references: &NamesAndLiterals) -> Result<Table> {
    let catalog_table = match name.schema.as_deref() {
        None if name.name.starts_with("pg_") => catalog.table(&name.name, &references.literals).await?,
        Some(INFORMATION_SCHEMA) => {
            catalog
                .table(&format!("{INFORMATION_SCHEMA}.{}", name.name), &references.literals)
                .await?
        }
        _ => None,
    };
    if let Some(table) = catalog_table {
        return Ok(table);
    }
    let topic = find_topic(&*job.source, name).await?;
    let (schema, offsets) = job.shared.schemas.sample(&*job.source, &topic).await?;
    let columns = columns(&topic, &schema, &references.paths);
    let types = columns
        .iter()
        .map(|column| (column.name.clone(), column.sql_type()))
        .collect();
    let relation = TopicTable {
        source: job.source.clone(),
        schemas: job.shared.schemas.clone(),
        topic,
        offsets,
        columns,
        top: None,
    };
    Ok(Table {
        provider: Arc::new(relation),
        columns: types,
    })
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
