//! Finds the stored rows that imported ones replace although their keys are spelled differently.

use files::{KeySpellings, Rows};

use super::log::Log;
use super::{run_blocking, schema_rows};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::HttpClient;

/// If all imported keys are canonical, and so are this many stored ones, the rest of the table is not read.
const SAMPLE_KEYS: u64 = 100_000;

/// What is known about a table's keys. An import that polls keeps it.
#[derive(Default)]
pub(in crate::kv) struct KeyMatcher {
    all_keys: Option<KeySpellings>,
    is_canonical: bool,
}

impl KeyMatcher {
    pub(in crate::kv) async fn respell(
        &mut self,
        mut rows: Rows,
        cluster: &ClusterArgs,
        table: Option<&Log>,
    ) -> Result<Rows, ToolError> {
        let Some(mut keys) = KeySpellings::for_rows(&rows) else {
            return Ok(rows);
        };
        let are_canonical = keys.are_canonical(&mut rows)?;
        match (self.all_keys.take().filter(|known| known.is_like(&keys)), table) {
            (Some(known), _) => keys = known,
            (None, Some(log)) if !(are_canonical && self.is_canonical) => {
                let (http, name, mut count) = (HttpClient::new(cluster)?, &log.topic.name, 0);
                let scanned = schema_rows::scan(&http, name, |row| {
                    str::from_utf8(row.key).into_iter().for_each(|key| keys.add(key));
                    count += 1;
                    Ok(count < SAMPLE_KEYS || !are_canonical || keys.has_variants())
                });
                match scanned.await {
                    Err(problem) if count > 0 => return Err(problem),
                    // Writing needs neither the Read permission nor HTTP.
                    Err(ToolError::Failed(problem)) if !are_canonical => eprintln!(
                        "weir: cannot read the keys of {name}: {problem}\n  keys are compared as text, so 1.0 does not replace 1"
                    ),
                    _ => {}
                }
            }
            (None, _) => {}
        }
        self.is_canonical = are_canonical && !keys.has_variants();
        if self.is_canonical {
            return Ok(rows);
        }
        let (rows, keys) = run_blocking(move || (keys.respell(rows, &std::env::temp_dir()), keys)).await;
        self.all_keys = Some(keys);
        Ok(rows?)
    }
}
