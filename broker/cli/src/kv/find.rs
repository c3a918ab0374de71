//! `weir kv find`: full-text search.

use clap::Args;
use model::{Condition, FieldPath, Index, Test, Words};

use super::scan::{self, ScanArgs};
use super::stats::Stats;
use crate::error::{ToolError, bail};

#[derive(Debug, Args)]
pub(super) struct FindArgs {
    #[command(flatten)]
    rows: ScanArgs,
    /// Words to search for; a row matches if one field contains all of them
    #[arg(required = true)]
    words: Vec<String>,
    /// Search this field instead of the fields with a text index; may be repeated
    #[arg(long = "in", value_name = "FIELD")]
    fields: Vec<FieldPath>,
}

pub(super) async fn run(args: &FindArgs) -> Result<(), ToolError> {
    let filter = args.rows.condition.parse::<Condition>();
    let filter = filter.map_err(|problem| ToolError::Failed(problem.to_string()))?;
    let fields = match args.fields.is_empty() {
        true => text_indexed_fields(&args.rows).await?,
        false => args.fields.clone(),
    };
    let words = Words::new(&args.words.join(" "));
    let has_words = |field| Condition::test(field, Test::Matches(words.clone()));
    let Some(in_any) = fields.into_iter().map(has_words).reduce(|one, other| one | other) else {
        bail!(
            "{0} has no text index\n  add one with `weir kv add-index {0} FIELD:text`, or select a field with --in",
            args.rows.table.table
        );
    };
    scan::scan_and_print(&args.rows, &(in_any & filter).to_string()).await
}

async fn text_indexed_fields(args: &ScanArgs) -> Result<Vec<FieldPath>, ToolError> {
    let stats = Stats::fetch(&args.table.table, &args.cluster).await?;
    let indexes = stats.indexes.iter().filter_map(|index| index.parse::<Index>().ok());
    let indexes = indexes.filter(Index::is_text);
    Ok(indexes.flat_map(|index| index.fields().to_vec()).collect())
}
