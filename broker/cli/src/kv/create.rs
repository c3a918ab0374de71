//! `weir kv create`: `weir topic create` with the settings of a table.

use clap::Args;
use model::columns::{self, Columns};
use model::{Index, KeyFormat};

use super::indexes;
use super::transfer::log::Log;
use crate::error::ToolError;
use crate::time::parse_seconds;
use crate::topic::create::{CreateOptions, create};

/// The settings of a table that is created by its first write. The broker adds `compression.type`.
const DEFAULT_TABLE_SETTINGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Table (topic) name
    #[arg(value_name = "TABLE")]
    table: String,
    /// Column types, such as "id bigint primary key, total numeric(12,2)"; the primary key determines the default key type
    #[arg(long)]
    columns: Option<Columns>,
    /// Make `select *` and database exports use only the declared columns and primary key
    #[arg(long, requires = "columns")]
    strict: bool,
    /// Key type: string, int, uuid, time, a composite such as string/int, integer or long (as Kafka's serializers write them), or
    /// bytes [default: bytes]
    #[arg(long, value_name = "TYPE")]
    key_type: Option<KeyFormat>,
    /// Value format: JSON objects, opaque bytes, or values with a registered schema [default: json]
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "bytes", "schema"])]
    value_format: Option<String>,
    /// Secondary index, such as city+age, email:unique or body:text; may be repeated
    #[arg(long = "index", value_name = "INDEX")]
    indexes: Vec<Index>,
    /// Expire each row this long after its last write: seconds, or 30m, 12h, 30d
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    ttl: Option<u64>,
    #[command(flatten)]
    options: CreateOptions,
}

pub(super) async fn run(args: &CreateArgs) -> Result<(), ToolError> {
    let settings = args.settings()?;
    let cluster = args.options.cluster.connect().await?;
    if args.options.if_not_exists {
        // Fails if the name is taken by a topic that is not a table.
        Log::find(&cluster, &args.table).await?;
    }
    create(&cluster, std::slice::from_ref(&args.table), settings, &args.options).await
}

impl CreateArgs {
    /// Returns the settings to apply in addition to `--config`.
    fn settings(&self) -> Result<Vec<(String, String)>, ToolError> {
        let is_given = |name: &str| self.options.configs.iter().any(|it| it.name == name);
        let indexes = Some(Index::text(&self.indexes)).filter(|text| !text.is_empty());
        let ttl_ms = self.ttl.map(|seconds| (u128::from(seconds) * 1000).to_string());
        let mut declared = self.columns.clone().unwrap_or_default();
        declared.is_strict |= self.strict;
        let key_type = self
            .key_type
            .clone()
            .or(declared.default_key_format().filter(|_| !is_given("kv.key")));
        let flags = [
            ("`weir kv create`", "kv.enable", Some("true".to_owned())),
            ("--key-type", "kv.key", key_type.as_ref().map(KeyFormat::to_string)),
            (
                "--columns",
                columns::SETTING,
                (!declared.is_empty()).then(|| declared.to_string()),
            ),
            ("--value-format", "kv.value", self.value_format.clone()),
            ("--index", indexes::INDEXES_SETTING, indexes),
            ("--ttl", "kv.ttl.ms", ttl_ms),
        ];
        let mut settings = Vec::new();
        for (flag, name, value) in flags {
            let Some(value) = value else { continue };
            if is_given(name) {
                return Err(ToolError::Usage(format!("{flag} sets {name}: omit --config {name}")));
            }
            settings.push((name.to_owned(), value));
        }
        let defaults = DEFAULT_TABLE_SETTINGS.into_iter().filter(|(name, _)| !is_given(name));
        settings.extend(defaults.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(settings)
    }
}
