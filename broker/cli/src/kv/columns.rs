//! `weir kv columns`: shows, suggests, checks and changes the column types of a table, view or topic.

use clap::{ArgGroup, Args};
use client::admin::{ConfigChange, Resource};
use model::columns::{Columns, SETTING, Suggestion};
use serde::{Serialize, Serializer};
use weir_view::{PRECONDITION_FAILED, PRECONDITION_PREFIX};

use super::TableArgs;
use super::existing_rows::ExistingRows;
use crate::cluster_args::{ClientArgs, ClusterArgs, topic_setting};
use crate::config::alter_after_confirmation;
use crate::confirm::warn;
use crate::error::{ToolError, bail};
use crate::http_client::{HttpClient, url_encode};
use crate::output::{Cell, Page, Report, Table};

/// How often an edit starts again because a view or another user has changed the columns first.
pub(super) const MAX_RETRIES: usize = 10;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").multiple(true).conflicts_with_all(["suggest", "check"]))]
pub(super) struct ColumnsArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Add or alter these columns, such as "total numeric(12,2), placed_at timestamptz"; others stay; may be repeated
    #[arg(long, value_name = "COLUMNS", group = "change")]
    set: Vec<Columns>,
    /// Remove a column from the declaration; rows keep the field; may be repeated
    #[arg(long, value_name = "NAME", group = "change")]
    drop: Vec<String>,
    /// Remove the whole declaration; with --set, replace it
    #[arg(long, group = "change")]
    clear: bool,
    /// The columns that form the key, separated by commas; an empty list removes the primary key
    #[arg(long, value_name = "NAMES", group = "change")]
    primary_key: Option<String>,
    /// Reject writes that do not fit, and make `select *` and database exports use only the declared columns and primary key
    #[arg(long, group = "change", conflicts_with = "no_strict")]
    strict: bool,
    /// Make the declaration lenient: accept writes that do not fit
    #[arg(long, group = "change")]
    no_strict: bool,
    /// Suggest types for the undeclared fields from a sample; changes nothing
    #[arg(long, conflicts_with = "check")]
    suggest: bool,
    /// Check the existing rows, and fail if any do not fit
    #[arg(long)]
    check: bool,
    /// Only validate the change and check the existing rows
    #[arg(long, requires = "change")]
    dry_run: bool,
    /// Do not ask for confirmation, even if existing rows do not fit
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

struct ColumnsReport {
    columns: Columns,
    origin: &'static str,
    summary: String,
}

pub(super) async fn run(args: &ColumnsArgs) -> Result<(), ToolError> {
    for _ in 0..MAX_RETRIES {
        match attempt(args).await {
            Err(problem) if problem.reason().contains(PRECONDITION_FAILED) => {}
            result => return result,
        }
    }
    attempt(args).await
}

async fn attempt(args: &ColumnsArgs) -> Result<(), ToolError> {
    let (name, cluster) = (&args.table.table, args.client.connect().await?);
    let rows = ExistingRows::of(&cluster, &args.client.cluster, name).await?;
    let Some(setting) = topic_setting(&cluster, name, SETTING).await? else {
        bail!("this cluster does not support tables: they are a Weir feature");
    };
    let (current, origin) = match setting.trim() {
        "" if !args.clear => (registry_columns(&args.client.cluster, name).await, "registry"),
        text => (text.parse().map_err(ToolError::failed)?, "setting"),
    };
    let show = |columns, origin, summary| {
        args.client.show(&ColumnsReport {
            columns,
            origin,
            summary,
        })
    };
    if args.suggest {
        let mut sample = Suggestion::default();
        rows.read(true, |id, is_key, row| sample.add(is_key.then_some(id), row))
            .await?;
        let columns = sample.columns(&current);
        let summary = match columns.to_string().replace('\'', r"'\''").as_str() {
            "" => format!("the sample of {name} has no undeclared field with a value"),
            text => format!("to declare them: weir kv columns {name} --set '{text}'"),
        };
        return show(columns, "sample", summary);
    }
    if args.check
        && let Some(mismatches) = rows.mismatches(&Columns::default(), &current).await?
    {
        bail!("{mismatches}");
    }
    let columns = args.edit(current.clone()).map_err(ToolError::failed)?;
    if args.strict && (columns.is_empty() || !rows.is_table()) {
        bail!("--strict needs a table with declared columns");
    }
    if columns == current {
        let summary = match origin {
            _ if columns.is_empty() => {
                format!("{name} has no declared columns: try `weir kv columns {name} --suggest`")
            }
            _ if args.check => "all checked rows fit".to_owned(),
            "registry" => format!("from the schema registry's subject {name}-value"),
            _ => format!("from the setting {SETTING}"),
        };
        return show(columns, origin, summary);
    }
    if origin == "registry" && !current.is_empty() {
        warn(&format!(
            "the columns of {name} will no longer follow its schemas; --clear undoes that"
        ));
    }
    let mut changes = vec![match columns.is_empty() {
        true => ConfigChange::Unset(SETTING.to_owned()),
        false => ConfigChange::Set(SETTING.to_owned(), columns.to_string()),
    }];
    changes.push(ConfigChange::Set(format!("{PRECONDITION_PREFIX}{SETTING}"), setting));
    alter_after_confirmation(
        &cluster,
        &args.client.cluster,
        &Resource::topic(name),
        &mut changes,
        args.dry_run,
        args.yes,
    )
    .await?;
    let verb = if args.dry_run { "would be changed" } else { "changed" };
    show(columns, "setting", format!("columns of {name} {verb}"))
}

impl ColumnsArgs {
    fn edit(&self, current: Columns) -> model::Result<Columns> {
        let mut columns = if self.clear { Columns::default() } else { current };
        self.drop.iter().try_for_each(|name| columns.remove(name))?;
        self.set.iter().try_for_each(|added| columns.set(added))?;
        if let Some(names) = &self.primary_key {
            columns.key = names.split_terminator(',').map(|name| name.trim().to_owned()).collect();
        }
        if self.strict || self.no_strict {
            (columns.is_strict, columns.is_lenient) = (self.strict, self.no_strict);
        }
        // Parsing validates the result.
        columns.to_string().parse()
    }
}

/// A failure is only a warning, because the HTTP gateway may be disabled.
async fn registry_columns(cluster: &ClusterArgs, topic: &str) -> Columns {
    let fetch = async {
        let path = format!("/columns/{}", url_encode(topic));
        let described: serde_json::Value = HttpClient::new(cluster)?.get(&path).await?.json()?;
        let text = described["declaration"]
            .as_str()
            .filter(|_| described["origin"] == "registry");
        text.unwrap_or_default().parse().map_err(ToolError::undecodable)
    };
    let report = |problem: &ToolError| warn(&format!("cannot look up the schemas of {topic}: {}", problem.reason()));
    fetch.await.inspect_err(report).unwrap_or_default()
}

impl Serialize for ColumnsReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.columns.describe(self.origin).serialize(serializer)
    }
}

impl Report for ColumnsReport {
    fn draw(&self, page: &mut Page) {
        let Columns {
            columns,
            key,
            is_strict,
            is_lenient,
        } = &self.columns;
        Table::of(columns)
            .column("column", |it| Cell::plain(&it.name))
            .column("type", |it| Cell::plain(it.ty))
            .column("constraint", |it| Cell::or_dash(it.is_required.then_some("not null")))
            .draw(page);
        if !key.is_empty() {
            page.line(Cell::plain(format!("primary key ({})", key.join(", "))));
        }
        if *is_strict {
            page.line(Cell::plain("strict: `select *` returns only these columns"));
        } else if *is_lenient {
            page.line(Cell::plain("lenient: a table accepts rows that do not fit"));
        }
        page.line(Cell::dim(&self.summary));
    }
}
