//! Tables with `weir.schema.validation=true`: what is written by their own doors is checked as producers' records are.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use model::{Error, Result};

use crate::{Schemas, Table, Write};

/// Knows the schemas: the broker.
pub trait ValueCheck: Schemas + fmt::Debug + Send + Sync {
    /// An error where a value is none that this topic takes, or that cannot be told now.
    fn check_values<'w>(
        self: Arc<Self>,
        topic: Arc<str>,
        writes: &'w [Write],
    ) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'w>>;
}

impl Table {
    pub(crate) async fn check_values(&self, writes: &[Write]) -> Result<()> {
        self.check_encoded(writes)?;
        if !self.partition.settings().checks_schemas {
            return Ok(());
        }
        let topic = self.partition.topic.clone();
        match self.value_check.get() {
            Some(check) => check.clone().check_values(topic, writes).await,
            None => Err(Error::invalid(format!(
                "{topic} takes only values that fit a schema (weir.schema.validation), which only a broker can tell: write there"
            ))),
        }
    }
}
