//! From a query's tokens to its bound tree. Opens what the query names, if its user may read that.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use values::Session;

use crate::bind::{Binding, Bound, Dialect, Table, TableName, bind};
use crate::catalog::Catalog;
use crate::execute::Runtime;
use crate::job::Job;
use crate::parse::{Mentions, parse};
use crate::read::{Relation, columns};
use crate::{Error, Fault, Result, Source, Topic};

const INFORMATION_SCHEMA: &str = "information_schema";

/// Tries the preferred dialect, then the other. If both reject the query, the error is from the one that got further.
pub(crate) async fn prepare(job: &Job, preferred: Dialect) -> Result<(Bound, Arc<Runtime>)> {
    let (mut tables, mut progress) = (HashMap::new(), [0, 0]);
    let first = prepare_as(job, preferred, &mut tables, &mut progress[0]).await;
    let other = match (&first, preferred) {
        (Ok((bound, _)), Dialect::Postgres) if bound.overflows => Dialect::DataFusion,
        (Err(error), Dialect::Postgres) if depends_on_dialect(error) => Dialect::DataFusion,
        (Err(error), Dialect::DataFusion) if depends_on_dialect(error) => Dialect::Postgres,
        _ => return first,
    };
    match prepare_as(job, other, &mut tables, &mut progress[1]).await {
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

async fn prepare_as(
    job: &Job,
    dialect: Dialect,
    tables: &mut HashMap<TableName, Table>,
    progress: &mut usize,
) -> Result<(Bound, Arc<Runtime>)> {
    let (query, mut mentions) = parse(&job.query.tokens, dialect, &job.cancellation)?;
    let texts = job
        .query
        .parameters
        .iter()
        .filter_map(|parameter| str::from_utf8(parameter.bytes.as_ref()?).ok());
    mentions.literals.extend(texts.map(str::to_owned));
    let now = now();
    let catalog = Catalog::new(job, now);
    // Functions cannot wait for I/O.
    if job.query.has_word("has_column_privilege") {
        catalog.columns(&mentions.literals).await?;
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
            Binding::Done(bound) => return Ok((bound, runtime)),
            Binding::Needs(name) => {
                let table = open(job, &catalog, &name, &mentions).await?;
                tables.insert(name, table);
            }
        }
    }
}

/// The time, as a `timestamptz`.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_micros() as i64)
}

async fn open(job: &Job, catalog: &Catalog, name: &TableName, mentions: &Mentions) -> Result<Table> {
    let own = match name.schema.as_deref() {
        None if name.name.starts_with("pg_") => catalog.table(&name.name, &mentions.literals).await?,
        Some(INFORMATION_SCHEMA) => {
            catalog
                .table(&format!("{INFORMATION_SCHEMA}.{}", name.name), &mentions.literals)
                .await?
        }
        _ => None,
    };
    if let Some(table) = own {
        return Ok(table);
    }
    let topic = find_topic(&*job.source, name).await?;
    let (shape, held) = job.shared.shapes.sample(&*job.source, &topic).await?;
    let columns = columns(&topic, &shape, &mentions.paths);
    let types = columns
        .iter()
        .map(|column| (column.name.clone(), column.of()))
        .collect();
    let relation = Relation {
        source: job.source.clone(),
        shapes: job.shared.shapes.clone(),
        topic,
        held,
        columns,
        top: None,
    };
    Ok(Table {
        provider: Arc::new(relation),
        columns: types,
    })
}

/// The topic with this name, else the only one with it in any case. A user who may not read it does not learn whether it exists.
async fn find_topic(source: &dyn Source, TableName { schema, name }: &TableName) -> Result<Topic> {
    let missing = || Fault::NoTopic.because(format!("table or topic '{name}' does not exist; see SHOW TABLES"));
    if schema.as_deref() == Some(INFORMATION_SCHEMA) {
        return Err(missing());
    }
    let topic = source.topic(name).await?.or_else(|| {
        let mut alike = source
            .topics()
            .into_iter()
            .filter(|it| it.name.eq_ignore_ascii_case(name));
        alike.next().filter(|_| alike.next().is_none())
    });
    source.may_read(topic.as_ref().map_or(name, |topic| &topic.name), true)?;
    topic.ok_or_else(missing)
}
