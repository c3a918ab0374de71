//! From a query's tokens to its plan. Each query has a context of its own, in which there is nothing but what it names.

use std::sync::{Arc, Weak};

use datafusion::catalog::{MemorySchemaProvider, TableProvider};
use datafusion::common::TableReference;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement as Wrapped;
use datafusion::sql::resolve::resolve_table_references;
use datafusion::sql::sqlparser::ast::Statement;

use crate::arithmetic::NoWrapping;
use crate::catalog::{Catalog, functions};
use crate::job::Job;
use crate::read::{Relation, columns};
use crate::statement::Query;
use crate::{Fault, Result, Source, Topic, dialect, join_cancellation, memory, pushdown};

const DATABASE: &str = "weir";
const INFORMATION_SCHEMA: &str = "information_schema";

/// A query that is understood.
pub(crate) struct Plan {
    pub(crate) state: SessionState,
    pub(crate) logical: LogicalPlan,
}

impl Plan {
    /// Opens what a query names, if its user may read that.
    pub(crate) async fn of(query: &Query, job: &Job) -> Result<Self> {
        let (mut parsed, mentions) = dialect::parse(&query.tokens)?;
        let catalog = Catalog::new(job.source.clone(), job.shared.shapes.clone(), job.settings.clone());
        let context = context(job, &catalog)?;
        let named = Wrapped::Statement(Box::new(Statement::Query(parsed.clone())));
        let (nested, mut names) = (mentions.nested(), Vec::new());
        for reference in resolve_table_references(&named, true)?.0 {
            let (schema, name) = (reference.schema(), reference.table());
            if mentions.functions.contains(name) || context.table_exist(reference.clone())? {
                continue;
            }
            let own = match schema {
                None if name.starts_with("pg_") => catalog.table(name, &mentions.literals).await?,
                Some(INFORMATION_SCHEMA) => catalog.table(&reference.to_string(), &mentions.literals).await?,
                _ => None,
            };
            let provider: Arc<dyn TableProvider> = match own {
                Some(own) => own,
                None => {
                    let topic = open(&*job.source, &reference).await?;
                    let (shape, held) = job.shared.shapes.sample(&*job.source, &topic).await?;
                    let columns = columns(&topic, &shape, &nested);
                    names.extend(columns.iter().map(|column| column.name.clone()));
                    Arc::new(Relation {
                        source: job.source.clone(),
                        shapes: job.shared.shapes.clone(),
                        topic,
                        held,
                        columns,
                        zone: job.settings.zone().to_owned(),
                        top: None,
                    })
                }
            };
            context.register_table(reference, provider)?;
        }
        dialect::translate(&mut parsed, &mentions, names)?;
        let state = context.state();
        let statement = Wrapped::Statement(Box::new(Statement::Query(parsed)));
        let logical = state.statement_to_plan(statement).await?;
        let only_reads = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false);
        let checked = only_reads
            .with_allow_copy(false)
            .with_allow_statements(false)
            .verify_plan(&logical);
        checked.map_err(|_| Fault::ReadOnly.because("the query would write, but SQL is read-only"))?;
        Ok(Plan { state, logical })
    }

    /// The steps that answer it, as long as `awaited` is there.
    pub(crate) async fn steps(&self, awaited: &Weak<()>) -> Result<Arc<dyn ExecutionPlan>> {
        let optimized = pushdown::mark_tops(self.state.optimize(&self.logical)?)?;
        let optimized = join_cancellation::watch(optimized, awaited)?;
        let planner = self.state.query_planner();
        let steps = planner.create_physical_plan(&optimized, &self.state).await?;
        Ok(memory::windows::count(join_cancellation::pause(steps)?)?)
    }
}

fn context(job: &Job, catalog: &Arc<Catalog>) -> Result<SessionContext> {
    // Reading and decoding take the time, and use all threads. One stream behind them keeps a topic's order.
    let config = SessionConfig::new().with_target_partitions(1);
    let mut config = config.with_default_catalog_and_schema(DATABASE, "public");
    let options = config.options_mut();
    options.set("datafusion.execution.time_zone", job.settings.zone())?;
    options.sql_parser.map_string_types_to_utf8view = false;
    let context = SessionContext::new_with_config_rt(config, job.shared.environment.clone());
    if let Some(database) = context.catalog(DATABASE) {
        database.register_schema(INFORMATION_SCHEMA, Arc::new(MemorySchemaProvider::new()))?;
    }
    functions::all(catalog)
        .into_iter()
        .for_each(|it| context.register_udf(it));
    context.add_analyzer_rule(Arc::new(NoWrapping));
    memory::strings::count(&context);
    Ok(context)
}

/// The topic of a name: as it is written, else the only one in any case. Who may not read it is not told whether there is one.
async fn open(source: &dyn Source, reference: &TableReference) -> Result<Topic> {
    let name = reference.table();
    let missing = || Fault::NoTopic.because(format!("table or topic '{reference}' does not exist; see SHOW TABLES"));
    if reference.schema() == Some(INFORMATION_SCHEMA) {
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
