//! `pg_catalog` and `information_schema`: as much as tools ask to find tables and their columns.
//!
//! Invariant: they show only the topics that the user may describe, and the fields of only those that the user may read.

mod functions;
mod tables;

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::OnceCell;

use crate::bind::Table;
use crate::read::{Column, InferredSchema, SchemaCache, columns};
use crate::settings::Settings;
use crate::{Result, Source, Topic};

pub(crate) use functions::FUNCTIONS;

/// PostgreSQL keeps the numbers below for itself.
const FIRST_OID: i64 = 16_384;
/// So long the sample of a topic is waited for that the query does not name. One without a leader hides no others.
const SAMPLE_TIME: Duration = Duration::from_secs(5);

/// What one query is told.
pub(crate) struct Catalog {
    source: Arc<dyn Source>,
    shapes: Arc<SchemaCache>,
    settings: Settings,
    topics: OnceLock<Vec<(i64, Topic)>>,
    columns: OnceCell<Vec<Vec<Column>>>,
}

impl Catalog {
    pub(crate) fn new(source: Arc<dyn Source>, shapes: Arc<SchemaCache>, settings: Settings) -> Arc<Self> {
        Arc::new(Catalog {
            source,
            shapes,
            settings,
            topics: OnceLock::new(),
            columns: OnceCell::new(),
        })
    }

    /// One of its tables, if it has that, for a query with these literals.
    pub(crate) async fn table(&self, name: &str, literals: &HashSet<String>) -> Result<Option<Table>> {
        let columns = match tables::has_columns(name) {
            true => self.columns.get_or_try_init(|| self.sample(literals)).await?.as_slice(),
            false => &[],
        };
        tables::make(name, self, columns)
    }

    /// The topics by their numbers, which stay the same from query to query.
    fn topics(&self) -> &[(i64, Topic)] {
        self.topics.get_or_init(|| {
            let (mut topics, mut taken) = (self.source.topics(), HashSet::new());
            topics.sort_by(|one, other| one.name.cmp(&other.name));
            let numbered = topics.into_iter().map(|topic| {
                let mut hasher = DefaultHasher::new();
                topic.name.hash(&mut hasher);
                let mut oid = FIRST_OID + (hasher.finish() >> 34) as i64;
                while !taken.insert(oid) {
                    oid += 1;
                }
                (oid, topic)
            });
            numbered.collect()
        })
    }

    /// The topic of a number, or of a name as SQL has it.
    fn find(&self, name: &str) -> Option<&(i64, Topic)> {
        let (plain, number) = (name.replace('"', ""), name.parse::<i64>().ok());
        let names = [plain.as_str(), plain.trim_start_matches("public.")];
        let mut topics = self.topics().iter();
        topics.find(|(oid, topic)| Some(*oid) == number || names.contains(&topic.name.as_str()))
    }

    /// The columns of each topic. Those that the query names are looked at now.
    async fn sample(&self, literals: &HashSet<String>) -> Result<Vec<Vec<Column>>> {
        let mut all = Vec::new();
        for (oid, topic) in self.topics() {
            let is_named = literals.contains(&topic.name) || literals.contains(&oid.to_string());
            let sample = self.shapes.sample(&*self.source, topic);
            let shape = match self.shapes.recent(topic) {
                _ if self.source.may_read(&topic.name, false).is_err() => Arc::<InferredSchema>::default(),
                _ if is_named => sample.await?.0,
                Some(recent) => recent,
                None => match tokio::time::timeout(SAMPLE_TIME, sample).await {
                    Ok(Ok((shape, _))) => shape,
                    Ok(Err(_)) | Err(_) => Arc::default(),
                },
            };
            all.push(columns(topic, &shape, &HashSet::new()));
        }
        Ok(all)
    }
}
